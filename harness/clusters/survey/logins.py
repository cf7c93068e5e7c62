"""Chooses a system's login among those that its containers offer.

A container often shows several, and only the server knows which are valid: an image may ignore a variable, and a volume may be older than a
password. So they are tried in turn, each at a container that offers it. A server may lock an account after three wrong passwords. Therefore
a container offers at most two for one account (`targets/logins.py`), and a command remembers the rejected ones for all its runs.
A login without alternatives is not tried in advance. The survey uses it, and `remember_refusal` notes if that is refused.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.decisions.readiness import start_ready_timeout
from splitbrain.harness.core.decisions.target_loading import register_option_secrets
from splitbrain.harness.core.errors import AccessError, Definite, Indefinite, SplitbrainError
from splitbrain.harness.core.protocols.containers import Instance, OfferedLogin
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target import Target, get_declared_options
from splitbrain.harness.core.util.deadlines import scale_limit

CHECK_TIMEOUT_S, RETRY_INTERVAL_S = 3.0, 0.5


class Rejection(NamedTuple):
    """A login that a container has refused, or that one of several has."""

    container: str
    options: frozenset[tuple[str, str]]


Rejections = dict[Rejection, AccessError]
_rejections: Rejections = {}  # forked runs inherit them
_accepted: set[Rejection] = set()


def get_rejections() -> Rejections:
    """Return the logins that were refused so far, for a child process that does not inherit them."""
    return dict(_rejections)


def add_rejections(rejections: Rejections) -> None:
    """Do not try these logins again."""
    _rejections.update(rejections)


def adopt_logins(target: Target, instances: Mapping[str, Instance], given: Mapping[str, Any]) -> None:
    """Mask all offered logins, and give the target the likeliest one for each port. `given` has the options that the user has set.

    If there are several, and the user has given none, they are left in `target.run_facts.untried_logins` for `settle_logins`.
    """
    offers = [(node, login) for node, instance in instances.items() for login in instance.logins]
    offers.sort(key=lambda offer: offer[1].order)
    for _, login in offers:
        register_option_secrets(type(target), {**target.opt, **login.options})
    untried: list[OfferedLogin] = []
    for port in dict.fromkeys(login.port for _, login in offers):
        logins = _merge_offers(target, [(node, login) for node, login in offers if login.port == port])
        if credentials := _select_credentials(given, port):
            logins = [OfferedLogin(_complete_login(credentials, logins))]
        # Such options as the database may be given without a login.
        logins = [login._replace(options={name: given.get(name, value) for name, value in login.options.items()}) for login in logins]
        _use_login(target, logins[0].options)
        if len(logins) > 1:
            untried += logins
    target.run_facts = target.run_facts._replace(untried_logins=untried)


def _select_credentials(given: Mapping[str, Any], port: str) -> dict[str, Any]:
    """Return the user, password and token among these options. Those for another port than the clients' begin with its name."""
    prefix = "" if port == "client" else f"{port}_"
    names = [f"{prefix}{name}" for name in ("user", "password", "token")]
    return {name: given[name] for name in names if name in given}


def _merge_offers(target: Target, offers: Sequence[tuple[str, OfferedLogin]]) -> list[OfferedLogin]:
    """Return each login once, with its nodes. It gets a value for each option that any of them has, so that it inherits none."""
    declared = get_declared_options(type(target))
    unset = {name: declared[name].default for _, login in offers for name in login.options}
    merged: dict[tuple[str, ...], OfferedLogin] = {}
    for node, login in offers:
        options = {name: login.options.get(name) or default for name, default in unset.items()}
        known = merged.setdefault(tuple(options.values()), login._replace(options=options))
        merged[tuple(options.values())] = known._replace(nodes=(*known.nodes, node))
    return list(merged.values())


def _complete_login(credentials: Mapping[str, Any], logins: Sequence[OfferedLogin]) -> dict[str, Any]:
    """Return the user's login, with what it leaves open taken from the offer for the same account, or else from the likeliest one."""
    own = OfferedLogin(credentials)
    offered = next((login for login in logins if own.account and login.account == own.account), logins[0]).options
    if own.has_secret:
        offered = {name: "" if OfferedLogin.is_secret(name) else value for name, value in offered.items()}
    return {**offered, **credentials}


def _use_login(target: Target, options: Mapping[str, Any]) -> None:
    target.opt = {**target.opt, **options}


async def settle_logins(target: Target, site: Site, is_copy: bool = False) -> None:
    """Give the target the first of its `untried_logins` that a server accepts. They stay untried if the server does not answer.

    If all are refused, raise the AccessError for the likeliest. Only a copy, where a locked account harms nobody, is asked again later.
    """
    for port in dict.fromkeys(login.port for login in target.run_facts.untried_logins):
        if await _settle_port(target, site, [login for login in target.run_facts.untried_logins if login.port == port], is_copy):
            target.run_facts = target.run_facts._replace(
                untried_logins=[login for login in target.run_facts.untried_logins if login.port != port]
            )
        if isinstance(site, ClientSite):
            site.options = target.opt
    if not is_copy and (earlier := _rejections.get(_describe_use(target, site))):
        raise earlier


@contextlib.contextmanager
def remember_refusal(target: Target, site: Site) -> Iterator[None]:
    """If the block raises AccessError, have `settle_logins` raise it from now on, instead of letting the same password be sent again.

    That does not apply to a login that has worked before: the refusal may pass, and the clean-up needs that login.
    """
    use = _describe_use(target, site)
    try:
        yield
    except AccessError as refusal:
        if use not in _accepted and any(OfferedLogin.is_secret(name) for name, _ in use.options):
            _rejections[use] = refusal
        raise
    _accepted.add(use)


def _describe_use(target: Target, site: Site) -> Rejection:
    """A refusal does not say which node it came from, nor whether it was for another option, such as the database."""
    options = frozenset((name, value) for name, value in target.opt.items() if value and isinstance(value, str))
    return Rejection(" ".join(sorted(node.label for node in site.nodes)), options)


async def await_logins(target: Target, site: Site, is_copy: bool = False) -> None:
    """Settle the logins, and wait up to the target's `ready_timeout` for servers that are still starting."""
    deadline = start_ready_timeout(target)
    await settle_logins(target, site, is_copy)
    while target.run_facts.untried_logins and deadline.left():
        await asyncio.sleep(RETRY_INTERVAL_S)
        await settle_logins(target, site, is_copy)


async def _settle_port(target: Target, site: Site, logins: Sequence[OfferedLogin], is_copy: bool) -> bool:
    """Try the logins for one port, and return False if that must be repeated."""
    refusals: list[AccessError] = []
    for login in logins:
        nodes = [node for node in site.nodes if node.name in login.nodes]
        if earlier := _find_earlier_refusal(nodes, login):
            if not is_copy:
                refusals.append(earlier)
            continue
        _use_login(target, login.options)
        try:
            return await _try_login(target, site, nodes, login)
        except AccessError as refusal:
            refusals.append(refusal)
    _use_login(target, logins[0].options)
    if len(refusals) == len(logins):
        raise refusals[0]
    return True  # a set-up script may since have created the likeliest account; if not, the caller's own attempt explains that


async def _try_login(target: Target, site: Site, nodes: Sequence[Node], login: OfferedLogin) -> bool:
    """Ask the first of these nodes that answers. Return True if it accepts the login, and False if none answers; else raise AccessError."""
    for node in nodes:
        try:
            await target.check_login(Access(node, site, target.opt, scale_limit(CHECK_TIMEOUT_S)), login.port)
        except AccessError as refusal:
            _rejections[_describe_rejection(node, login)] = refusal
            raise
        except (SplitbrainError, Definite, Indefinite, OSError):  # the preflight check reports it
            continue
        return True
    return False


def _find_earlier_refusal(nodes: Sequence[Node], login: OfferedLogin) -> AccessError | None:
    return next(filter(None, (_rejections.get(_describe_rejection(node, login)) for node in nodes)), None)


def _describe_rejection(node: Node, login: OfferedLogin) -> Rejection:
    return Rejection(node.label, frozenset((name, value) for name, value in login.options.items() if value))
