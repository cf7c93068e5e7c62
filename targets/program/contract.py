"""`splitbrain client-check`: tests a client program against the protocol, using a real node.

A false `ok`, or a `fail` that took effect, makes a verdict wrong, so protocol mistakes should be found before a run. The check needs a
running system at one address, where it writes under names that begin with `splitbrain-check-`. Network failures are simulated on loopback,
with a port where nothing listens and with a relay that drops the node's responses.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import time
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

from splitbrain.harness.clusters.survey.client_site import site_at_addresses
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError
from splitbrain.harness.core.protocols.capabilities import CAPABILITIES, Result, client_of
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.program.calls import CALLS, READ_BACKS, WRITE_METHODS, Call, CallContext, Expectation
from splitbrain.targets.program.client import READY, SET_UP, ProgramClient
from splitbrain.targets.program.lossy_relay import BREAK_DELAY_S, LossyRelay
from splitbrain.targets.program.status import ask_status

TIMEOUT_S, START_TIMEOUT_S = 5.0, 30.0  # a program in Java may be compiled at its start
RETRY_INTERVAL_S = 0.2
PREFIX = "splitbrain-check-"
NOT_CHECKED = (
    "not checked, because the write did not go to the address that the client was given. If the client follows addresses that servers "
    "advertise, faults on its connections miss it"
)
NO_EFFECT = (
    "not checked, because no write whose response was dropped could be read afterwards. The write may have gone to an address that the "
    "server advertises, or the reads may lag"
)
NEVER_DOWN = (
    "`open` succeeds without the node, so a run takes a node that is still starting for ready. Let `open` make one request, or declare "
    "`ready` and answer it by one"
)
MAX_EXCHANGES = 20  # of one write; a new connection with TLS, a login and a transaction needs about ten


class _Attempt(NamedTuple):
    """One write through the relay: the names that it used, the client's answer, and whether a response was dropped."""

    names: CallContext
    outcome: str
    is_lost: bool


class StepResult(NamedTuple):
    """What was tried, how the client broke the protocol, and what limits its use although it may be correct."""

    step: str
    problem: str = ""
    warning: str = ""


async def check_contract(cls: type[ProgramClient], address: str) -> AsyncIterator[StepResult]:
    """Run the checks in order, and yield the result of each."""
    capabilities = [each.__name__ for each in cls.capability_methods]  # type: ignore[attr-defined]
    yield StepResult(f"`describe` lists its capabilities: {', '.join(sorted(capabilities))}")
    yield await _check_refused_connection(cls, capabilities[0])
    client = _new_client(cls, address)
    outcome = await _describe_outcome(client.open(), START_TIMEOUT_S)
    yield StepResult(f"it connects to {address}", "" if outcome == "ok" else outcome)
    if outcome != "ok":
        return
    if cls.wants_set_up:
        yield StepResult(f"`{SET_UP}` succeeds, also a second time", await _check_set_up(client))
    for name in capabilities:
        async for step in check_capability(client, name):
            yield step
    for request in cls.status_requests:
        yield await _check_status(client, request)
    unknown_outcome = await _describe_outcome(client.ask("Nonsense.call", {}), TIMEOUT_S)
    yield StepResult("an unknown request returns fail", "" if unknown_outcome.startswith("fail") else f"it answered {unknown_outcome}")
    assert client.process is not None
    yield StepResult("it exits when stdin is closed", "" if await client.process.stop() else "it kept running and was killed")
    async for step in _check_lost_response(cls, address, capabilities):
        yield step


def _new_client(cls: type[ProgramClient], address: str) -> ProgramClient:
    site = site_at_addresses([address], {"port": int(address.rpartition(":")[2])})
    return cls(Access(site.nodes[0], site, site.options, TIMEOUT_S))


async def _describe_outcome(call: Any, limit_s: float) -> str:
    """Await a call, and return its outcome as a run would record it: `ok`, `fail: reason` or `info: reason`; or a timeout message."""
    try:
        await asyncio.wait_for(call, limit_s)
    except TimeoutError:
        return f"no answer within {limit_s:g} s"
    except Definite as error:
        return f"fail: {error}"
    except Indefinite as error:
        return f"info: {error}"
    return "ok"


async def _check_refused_connection(cls: type[ProgramClient], capability: str) -> StepResult:
    """Check that nothing succeeds on a port where nothing listens. `open` may, if the client connects only when it has a request."""
    with socket.socket() as closed_port:  # bound, but nobody listens
        closed_port.bind(("127.0.0.1", 0))
        client = _new_client(cls, f"127.0.0.1:{closed_port.getsockname()[1]}")
        try:
            outcome = await _describe_outcome(client.open(), START_TIMEOUT_S)
            if outcome == "ok":
                return await _check_lazy_client(client, capability)
        finally:
            await client.close()
    return StepResult("`open` returns fail if nothing is listening", "" if outcome.startswith("fail") else f"it answered {outcome}")


async def _check_lazy_client(client: ProgramClient, capability: str) -> StepResult:
    """Check a client whose `open` has succeeded although its node is down."""
    step = "no request succeeds if nothing is listening"
    call = next((call for call in CALLS[capability] if call.method in WRITE_METHODS), CALLS[capability][0])
    if await _describe_outcome(_make_call(client, capability, call, _make_names()), TIMEOUT_S) == "ok":
        return StepResult(step, f"it answered ok to {capability}.{call.method}")
    if READY not in client.status_requests:
        return StepResult(step, warning=NEVER_DOWN)
    is_ready = not (await _check_status(client, READY)).problem
    return StepResult(step, f"it answered true to `{READY}`" if is_ready else "")


async def _check_set_up(client: ProgramClient) -> str:
    """Send `setup` twice, since a run may repeat it. Return the problem, or ""."""
    for occasion in ("at first", "the second time"):
        outcome = await _describe_outcome(client.ask(SET_UP, {"prefix": PREFIX}), START_TIMEOUT_S)
        if outcome != "ok":
            return f"{occasion} it answered {outcome}"
    return ""


async def _check_status(client: ProgramClient, request: str) -> StepResult:
    """Check `primary` or `ready`. The node has just served the other calls, so it must be ready, but it need not be primary."""
    step = f"`{request}` returns {'true' if request == READY else 'true or false'}"
    try:
        answer = await asyncio.wait_for(ask_status(client, request), TIMEOUT_S)
    except TimeoutError:
        return StepResult(step, f"no answer within {TIMEOUT_S:g} s")
    except SetupError as error:
        return StepResult(step, error.seen)
    except (Definite, Indefinite) as error:
        return StepResult(step, str(error) or "it answered fail or info")
    return StepResult(step, "it answered false" if request == READY and not answer else "")


async def check_capability(client: ProgramClient, capability: str) -> AsyncIterator[StepResult]:
    """Make each call of a capability, and yield its result."""
    capability_client = client_of(client, CAPABILITIES[capability])
    context, ext = _make_names(), dict[str, Any]()
    for call in CALLS[capability]:
        args = [*_fill_placeholders(call.given, context), *([ext.get(call.token)] if call.token else [])]
        step = f"{capability}.{call.method}({', '.join(map(str, args))})"
        try:
            problem, answer = await _check_call(getattr(capability_client, call.method), args, call, context)
        except Definite as error:
            if call.only_for:
                yield StepResult(step, warning=f"it answered fail ({error}), so the client cannot run with {call.only_for}")
                continue
            problem, answer = str(error) or "it answered fail", None
        yield StepResult(step, problem)
        value, ext = (answer.value, answer.ext or {}) if isinstance(answer, Result) else (answer, {})
        context = context._replace(last=value)


async def _check_call(method: Any, args: list[Any], call: Call, context: CallContext) -> tuple[str, Any]:
    """Make one call, and return (the problem with its answer or "", the answer). Raise Definite if it answers fail."""
    expectation = call.right if isinstance(call.right, Expectation) else None
    expected = None if expectation else _fill_placeholders(call.right, context)
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            answer = await asyncio.wait_for(method(*args), TIMEOUT_S)
        except TimeoutError:
            return f"no answer within {TIMEOUT_S:g} s", None
        except Indefinite as error:
            return str(error) or "it answered info", None
        value = answer.value if isinstance(answer, Result) else answer
        if _is_expected(value, expectation, expected, context):
            return "", answer
        if expectation is None or not expectation.late or time.monotonic() > deadline:
            return f"answered {value!r}, not {expectation.words if expectation else repr(expected)}", answer
        await asyncio.sleep(RETRY_INTERVAL_S)


def _is_expected(value: Any, expectation: Expectation | None, expected: Any, context: CallContext) -> bool:
    if expectation is None:
        return type(value) is type(expected) and bool(value == expected)
    try:
        return expectation.holds(value, context)
    except (AttributeError, IndexError, KeyError, TypeError, ValueError):  # the answer has the wrong shape
        return False


async def _check_lost_response(cls: type[ProgramClient], address: str, capabilities: list[str]) -> AsyncIterator[StepResult]:
    """Check that a write which reaches the node, but whose response is lost, is reported neither as `ok` nor as `fail`.

    A write may take several exchanges, such as a handshake, BEGIN and COMMIT, and `fail` is right if an early one is lost. So each
    is lost in turn, and only the attempts whose write can then be read are judged. `capabilities` are the names that the program declares.
    """
    step = "a write whose response is lost returns info"
    first_write = next(((name, call) for name in capabilities for call in CALLS[name] if call.method in WRITE_METHODS), None)
    if first_write is None:
        return
    capability, write = first_write
    attempts: list[_Attempt] = []
    for exchange in range(1, MAX_EXCHANGES + 1):
        attempt = await _write_and_lose(cls, address, capability, write, exchange)
        attempts += [attempt] if attempt.is_lost else []
        if not attempt.is_lost or attempt.outcome == "ok":
            break
    if not attempts:
        yield StepResult(step, warning=NOT_CHECKED)
        return
    outcomes = [attempt.outcome for attempt in attempts if await _has_taken_effect(cls, address, capability, attempt.names)]
    if not outcomes:
        yield StepResult(step, warning=NO_EFFECT)
        return
    # After the write's own response, an `ok` is right even if a further one is lost, such as that to QUIT.
    wrong = ["ok"] if outcomes[0] == "ok" else [outcome for outcome in outcomes if outcome.startswith("fail")]
    yield StepResult(step, f"it answered {wrong[0]}" if wrong else "")


async def _write_and_lose(cls: type[ProgramClient], address: str, capability: str, write: Call, exchange: int) -> _Attempt:
    """Make the write with a new client, and drop the response of this one of its exchanges, counted from 1."""
    host, _, port = address.rpartition(":")
    names = _make_names()
    async with LossyRelay(host.strip("[]"), int(port)) as relay:
        client = _new_client(cls, f"127.0.0.1:{relay.port}")
        outcome = await _describe_outcome(client.open(), START_TIMEOUT_S)
        if outcome == "ok":
            relay.drop_response(exchange)
            outcome = await _describe_outcome(_make_call(client, capability, write, names), TIMEOUT_S)
            await asyncio.sleep(BREAK_DELAY_S)  # a client that awaits no response may answer before the relay has seen its request
        attempt = _Attempt(names, outcome, relay.lost)
        await client.close()
    return attempt


async def _has_taken_effect(cls: type[ProgramClient], address: str, capability: str, names: CallContext) -> bool:
    """Return whether a new client, which connects directly, sees the capability's first write under these names."""
    client = _new_client(cls, address)
    try:
        if await _describe_outcome(client.open(), START_TIMEOUT_S) != "ok":
            return False
        capability_client = client_of(client, CAPABILITIES[capability])
        for call in READ_BACKS[capability]:
            problem, _ = await _check_call(getattr(capability_client, call.method), _fill_placeholders(call.given, names), call, names)
            if problem:
                return False
    except Definite:
        return False
    finally:
        await client.close()
    return True


def _make_names() -> CallContext:
    """Return two names under which the system has no data yet."""
    name = f"{PREFIX}{secrets.token_hex(4)}"
    return CallContext(name, f"{name}-2", None)


def _make_call(client: ProgramClient, capability: str, call: Call, names: CallContext) -> Any:
    return getattr(client_of(client, CAPABILITIES[capability]), call.method)(*_fill_placeholders(call.given, names))


def _fill_placeholders(value: Any, context: CallContext) -> Any:
    if isinstance(value, list):
        return [_fill_placeholders(each, context) for each in value]
    if isinstance(value, dict):
        return {key: _fill_placeholders(each, context) for key, each in value.items()}
    return {"{name}": context.name, "{other}": context.other}.get(value, value) if isinstance(value, str) else value
