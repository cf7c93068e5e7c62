"""The steps around any use of servers by URL: the preflight check, the user's confirmation, and the removal of what was written.

Any URL may be that of a production database: a tunnel or a proxy has a loopback address too. So nothing is written before the preflight
check has passed, and the user has seen its result and agreed.
"""

from __future__ import annotations

import asyncio
import contextlib
import shlex
import sys
from collections.abc import AsyncIterator, Sequence

from splitbrain.harness.clusters.attached.lasting_data import can_remove_data
from splitbrain.harness.clusters.attached.records import Record, create_record, delete_record
from splitbrain.harness.clusters.clients.unix_sockets import connect
from splitbrain.harness.clusters.survey.admission import (
    CONSENT_HINT,
    NOTHING_WRITTEN,
    STARTING,
    STARTUP_LIMIT_S,
    STARTUP_POLL_S,
    StartupWait,
    check_connections,
    describe_reach,
    is_agreed,
    note_missing_survey,
    print_notices,
)
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.decisions.retries import compute_retry_wait_s
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import AccessError, SetupError, SplitbrainError, StartingError, UsageError, is_denied
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.isolation import TABLE_CONNECTIONS
from splitbrain.harness.core.protocols.target import Target, get_declared_options
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.settings.urls import Server
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.user_code import call_hook, call_in_thread, to_user_error

NO_ANSWER_HINT = "check the URL's scheme, host, port and TLS parameters"
CONTAINER_HINTS = {  # words of a target's hint that only fits containers -> its replacement
    "select one with --service": "give only the URLs of one system",
    "docker logs": f"{NO_ANSWER_HINT}, and the server's log",
}
PLACE_OPTIONS = ("database", "vhost", "bucket", "folder")  # those that select a part of a server
CONNECT_TIMEOUT_S, INSPECT_TIMEOUT_S = 5.0, 30.0
CLOSED_PORT_LIMIT_S = 5.0  # enough for a server that was started a moment ago, and short for a wrong port
HANG_UP_S = 0.3
IDLE_S = 2.5  # clients pause for longer than this during a fault, and before the final reads


def confirm(target: Target, intro: str, lines: Sequence[str], confirmed: bool, risk: str = "", survey: Survey | None = None) -> None:
    """Print what is about to happen and what the preflight check found, and raise UsageError if the user does not agree."""
    survey = survey or Survey()
    lines = [*lines, *describe_unapplied(target), *describe_reach(survey), *(f"warning: {text}" for text in survey.warnings)]
    print_notices([intro, *(f"  {line}" for line in lines)])
    reason = risk or survey.risk or f"{', '.join(server.label for server in target.run_facts.servers)} may be a production system"
    if not confirmed and not is_agreed(f"{reason}. Continue?"):
        raise UsageError(f"{reason}, and this was not confirmed", NOTHING_WRITTEN, CONSENT_HINT)


def describe_unapplied(target: Target) -> list[str]:
    """Return a line that names the URLs' parameters that a run does not apply, if there are any."""
    names = ", ".join(dict.fromkeys(name for server in target.run_facts.servers for name in server.unapplied))
    return [f"not applied, since a run's clients have their own settings: {names}"] if names else []


def confirm_writes(
    target: Target, run_id: str, confirmed: bool, keep: bool = False, more: Sequence[str] = (), survey: Survey | None = None
) -> None:
    """List what a run will write, and then the lines in `more`. Ask for the confirmation."""
    servers = ", ".join(server.label for server in target.run_facts.servers)
    intro = f"this run writes to {servers}, and {'keeps' if keep or not can_remove_data(target) else 'then removes'} what it wrote:"
    confirm(target, intro, [*target.list_writes(f"{run_id}-"), *more], confirmed, survey=survey)


async def inspect_servers(target: Target, unreached: list[Server] | None = None) -> Survey:
    """Return the target's survey of its servers, which changes nothing. Raise SplitbrainError if a server cannot be used.

    Only the ports of the `unreached` servers are tried first, by default all. Those that are open are removed from that list.
    """
    site, unreached = UrlSite(target), list(target.run_facts.servers) if unreached is None else unreached
    try:
        while unreached:
            await call_in_thread(_check_reachable, unreached[0])
            del unreached[0]
        return await asyncio.wait_for(call_hook(target.survey, site), scale_limit(INSPECT_TIMEOUT_S))
    except SplitbrainError as error:
        error.seen, error.left = mask(error.seen), NOTHING_WRITTEN
        error.way_out = next((hint for words, hint in CONTAINER_HINTS.items() if words in error.way_out), error.way_out)
        raise
    except Exception as error:  # a client library may fail in any way, especially if another kind of server answers
        servers = ", ".join(server.label for server in target.run_facts.servers)
        if is_denied(error):
            message = f"{servers} refuses a query of the preflight check: {explain_error(error)}"
            raise AccessError(message, NOTHING_WRITTEN, "grant the privilege that the server names, or use another user") from error
        raise to_user_error(error) or SetupError(
            f"{servers} gave no usable answer: {explain_error(error)}", NOTHING_WRITTEN, NO_ANSWER_HINT
        ) from error


def _check_reachable(server: Server) -> None:
    try:
        connect(server, scale_limit(CONNECT_TIMEOUT_S)).close()
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or ("no answer" if isinstance(error, TimeoutError) else "not a valid host name")
        hint = "check the URL's host and port, and that the server is running and accepts connections from this machine"
        if server.socket:
            reason = getattr(error, "strerror", None) or str(error)
            hint = "check the socket's path and permissions, and that the server is running"
        kind = StartingError if isinstance(error, ConnectionRefusedError | FileNotFoundError) else SetupError
        raise kind(f"{server.label} cannot be reached: {reason}", way_out=hint) from error


def _hangs_up(server: Server) -> bool:
    """Return whether a connection is closed before anything was sent, as by a published port or a tunnel with no server behind it."""
    try:
        with connect(server, scale_limit(CONNECT_TIMEOUT_S)) as connection:
            connection.settimeout(HANG_UP_S)
            return not connection.recv(1)
    except OSError as error:
        return isinstance(error, ConnectionError)


async def _await_startup(target: Target) -> Survey:
    """Inspect the servers, again and again while one of them seems to be starting.

    A server that is up is not probed again: MySQL blocks a host after `max_connect_errors` connections without a login.
    """
    unreached, hanging_up = list(target.run_facts.servers), list(target.run_facts.servers)
    chosen_s = target.opt["ready_timeout"]
    wait = StartupWait(None if chosen_s == get_declared_options(type(target))["ready_timeout"].default else float(chosen_s))
    while True:
        try:
            survey = await inspect_servers(target, unreached)
            limit_s = scale_limit(STARTUP_LIMIT_S) if STARTING.search(survey.trouble) else 0.0
            if not wait.should_retry(survey.trouble, compute_retry_wait_s(survey.retry_s) if survey.is_retrying else limit_s):
                return survey
        except SplitbrainError as error:
            if isinstance(error, StartingError):
                limit_s = CLOSED_PORT_LIMIT_S
            elif STARTING.search(error.seen) or (
                not isinstance(error, AccessError)
                and (hanging_up := [server for server in hanging_up if await call_in_thread(_hangs_up, server)])
            ):
                limit_s = scale_limit(STARTUP_LIMIT_S)
            else:
                raise
            if not wait.should_retry(error.seen, limit_s):
                raise
        await asyncio.sleep(STARTUP_POLL_S)


async def run_preflight(target: Target) -> Survey:
    """Inspect the servers. Raise SplitbrainError if a run must not begin."""
    survey = note_missing_survey(type(target), await _await_startup(target))
    if problem := survey.unsafe or survey.trouble:
        hint = survey.way_out or "give the URL of a working primary, and after it those of its replicas"
        raise SetupError(problem, NOTHING_WRITTEN, hint)
    site = UrlSite(target)
    probes = (
        call_hook(target.keeps_idle_connection, target.access(node, site, scale_limit(CONNECT_TIMEOUT_S)), IDLE_S) for node in site.nodes
    )
    for node, keeps in zip(site.nodes, await asyncio.gather(*probes, return_exceptions=True), strict=True):
        if keeps is False:
            message = f"{node.label} closes connections that are idle for {IDLE_S:g} s, which would look like a fault that was not injected"
            raise SetupError(message, NOTHING_WRITTEN, "raise the idle timeout of the server or pooler to at least 10 s, for this user")
    return survey


def list_places(target: Target) -> list[str]:
    """Return a name for each place that the target's data goes to, by which `heal` recognizes the records of its runs."""
    return [
        f"{server.label}/" + "/".join(str(server.options[name]) for name in PLACE_OPTIONS if server.options.get(name))
        for server in target.run_facts.servers
    ]


def format_heal_command(arguments: Sequence[str]) -> str:
    """Return the command that removes what killed runs left, given a target's `url_arguments`."""
    return shlex.join(["splitbrain", "heal", *arguments])


def describe_dead_run(record: Record, where: str) -> str:
    """Return a line that says how to remove the data of a killed run."""
    return f"run {record.run_id} may have left data {where}; to remove it: {format_heal_command(record.arguments)}"


async def remove_data(target: Target, run_id: str) -> tuple[int, str]:
    """Remove a run's data and then its record. Return how many items were removed, and why some may be left ("" if none are)."""
    from splitbrain.harness.clusters.attached.run_data import remove_run_data

    removed, problem = await remove_run_data(target, UrlSite(target, run_id), run_id)
    if not problem:
        delete_record(run_id)
    return removed, mask(problem)


async def remove_data_or_warn(target: Target, run_id: str) -> None:
    """Remove a run's data. If that fails, print the command that tries again."""
    if problem := (await remove_data(target, run_id))[1]:
        print(escape_line(f"warning: {problem}; run `{format_heal_command(target.run_facts.url_arguments)}`"), file=sys.stderr, flush=True)


@contextlib.asynccontextmanager
async def open_session(target: Target, run_id: str, confirmed: bool) -> AsyncIterator[UrlSite]:
    """Yield the site for writing to the servers outside a run."""
    survey = await run_preflight(target)
    check_connections(survey, TABLE_CONNECTIONS, "the isolation table")
    confirm_writes(target, run_id, confirmed, survey=survey)
    with create_record(run_id, target.run_facts.url_arguments, list_places(target)) or contextlib.nullcontext():
        try:
            yield UrlSite(target, run_id)
        finally:
            await remove_data_or_warn(target, run_id)
