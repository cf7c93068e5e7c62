"""Keeps a run's clients working after an override has replaced its servers, and notices if one has lost its password.

An application that is deployed with the change gets the new login. So the clients change theirs too, if the server accepts it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, cast

from splitbrain.harness.clusters.survey.detection import adopt_instance_options, detect_instances
from splitbrain.harness.clusters.survey.logins import CHECK_TIMEOUT_S, RETRY_INTERVAL_S, await_logins
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes, make_target_site
from splitbrain.harness.core.decisions.readiness import start_ready_timeout
from splitbrain.harness.core.errors import AccessError, Definite, Indefinite, SplitbrainError
from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.projects import AppliedChange, ChangeDoubt, LoginRemoved
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.containers import Instance, OfferedLogin
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit
from splitbrain.harness.run.recovery.second_set_up import SecondSetUp
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import has_database, make_database, make_target

MAX_START_S = 30.0  # for a server to answer a login; the run's own wait judges it afterwards
OLD_LOGIN_REMAINS = "the servers refuse the login that the override gives them, and still take the old one, which they keep with their data"


class Offer(NamedTuple):
    """What the containers say about the system: a target with the options that follow from them, and each node's instance."""

    target: Target
    instances: Mapping[str, Instance]


class ChangedSystem:
    """The `ChangeFollower` of a run. `forget_sessions` makes the clients begin anew."""

    def __init__(self, plan: Plan, system: Running, events: EventSink, set_up: SecondSetUp, forget_sessions: Callable[[], None]) -> None:
        self._plan, self._system, self._events, self._set_up, self._forget_sessions = plan, system, events, set_up, forget_sessions
        self._before: Offer | None = None
        self._guarded: list[str] = []  # the nodes that refused a client without a login

    async def prepare(self) -> None:
        """Note the old containers' settings, and which servers demand a login."""
        self._before = await self._read_offer()
        if (anonymous := self._remove_secrets()) != self._system.target.opt:
            self._guarded = [node for node in self._list_servers() if await self._try_login(node, anonymous) is False]

    async def follow(self, change: AppliedChange) -> None:
        """Adopt the new login, set an emptied system up again, and report the servers that have lost their password."""
        roles = self._system.roles
        replaced = [node for node in self._list_servers() if roles[node] in change.recreated]
        if not replaced or self._before is None:
            return
        await self._adopt_offer(self._before, replaced)
        is_total = all(roles[node] in change.emptied for node in self._list_servers())
        if is_total:
            self._forget_sessions()
        if change.emptied:
            await self._set_up.restore(f"applying {change.file}", is_total)
        for node in self._guarded:
            if node in replaced and await self._await_answer(node, self._remove_secrets()):
                self._events.emit(LoginRemoved(node))

    def _list_servers(self) -> list[str]:
        return list_serving_nodes(self._system.target, self._system.cluster)

    def _remove_secrets(self) -> dict[str, Any]:
        return {name: "" if OfferedLogin.is_secret(name) and value else value for name, value in self._system.target.opt.items()}

    async def _read_offer(self) -> Offer:
        target = make_database(self._plan) if has_database(self._plan) else make_target(self._plan)
        instances = detect_instances(target, await self._system.cluster.read_containers())
        adopt_instance_options(target, instances)
        return Offer(target, instances)

    async def _adopt_offer(self, before: Offer, replaced: list[str]) -> None:
        now = await self._read_offer()
        for node in replaced:
            old, new = before.instances.get(node), now.instances.get(node)
            if old and new and old.ports != new.ports and await self._system.serves(node, MAX_START_S):  # it returns why not
                self._events.emit(ChangeDoubt("it gives a server another port, to which the run's clients cannot follow"))
                return
        if not now.instances or _list_logins(now) == _list_logins(before):
            return
        try:
            await await_logins(now.target, make_target_site(self._system.cluster), is_copy=True)
        except AccessError:  # its likeliest login is tried once more, and explained below
            pass
        own = self._system.target.opt
        names = {name for login in (*_list_logins(before), *_list_logins(now)) for name in login}
        changed = {**own, **{name: now.target.opt[name] for name in names}}
        if changed == own:
            return
        if await self._await_answer(replaced[0], changed) is not False:
            cast(dict[str, Any], own).update(changed)  # in place, since the watchers and routes hold these options too
        elif await self._try_login(replaced[0], own):
            self._events.emit(Untested(says=OLD_LOGIN_REMAINS))

    async def _await_answer(self, node: str, options: Mapping[str, Any]) -> bool | None:
        deadline = Deadline(min(MAX_START_S, start_ready_timeout(self._system.target).limit_s))
        while (answer := await self._try_login(node, options)) is None and deadline.left():
            await asyncio.sleep(RETRY_INTERVAL_S)
        return answer

    async def _try_login(self, node: str, options: Mapping[str, Any]) -> bool | None:
        """Return whether the server accepts these options, or None if it does not answer."""
        access = self._system.access(node)._replace(options=options, timeout_s=scale_limit(CHECK_TIMEOUT_S))
        try:
            await self._system.target.check_login(access, "client")
        except AccessError:
            return False
        except (SplitbrainError, Definite, Indefinite, OSError):
            return None
        return True


def _list_logins(offer: Offer) -> list[Mapping[str, Any]]:
    """Return all options that the containers offer for a connection."""
    return [options for instance in offer.instances.values() for options in (instance.options, *(each.options for each in instance.logins))]
