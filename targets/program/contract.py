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
from typing import Any

from splitbrain.harness.capabilities import CAPABILITIES, Result, client_of
from splitbrain.harness.clusters.reach import at_addresses
from splitbrain.harness.errors import Definite, Indefinite
from splitbrain.harness.target import Access
from splitbrain.targets.program.calls import CALLS, WRITES, Around, Call, Right
from splitbrain.targets.program.client import ProgramClient, client_for
from splitbrain.targets.program.lossy import Lossy

TIMEOUT_S, START_S = 5.0, 30.0  # a program in Java may be compiled at its start
AGAIN_S = 0.2
Step = tuple[str, str]  # (what was tried, the problem or "")


async def contract(program: str, address: str) -> AsyncIterator[Step]:
    """Run the checks in order, and yield the result of each."""
    cls = client_for(program)
    names = [each.__name__ for each in cls.capability_methods]  # type: ignore[attr-defined]
    yield f"it describes itself: {', '.join(sorted(names))}", ""
    yield "where nothing answers, open is a fail", await _refused(cls)
    client = _client(cls, address)
    why = await _outcome(client.open(), START_S)
    yield f"it connects to {address}", "" if why == "ok" else why
    if why != "ok":
        return
    for name in names:
        async for step in tried(client, name):
            yield step
    unknown = await _outcome(client.ask("Nonsense.call", {}), TIMEOUT_S)
    yield "a request that it does not know is a fail", "" if unknown.startswith("fail") else f"it answered {unknown}"
    assert client.process is not None
    yield "it ends when its stdin ends", "" if await client.process.stop() else "it went on, and was killed"
    async for step in _lost(cls, address, names):
        yield step


def _client(cls: type[ProgramClient], address: str) -> ProgramClient:
    site = at_addresses([address], {"port": int(address.rpartition(":")[2])})
    return cls(Access(site.nodes[0], site, site.options, TIMEOUT_S))


async def _outcome(call: Any, limit_s: float) -> str:
    """Await a call, and return its outcome as a run would record it: `ok`, `fail: reason` or `info: reason`; or a timeout message."""
    try:
        await asyncio.wait_for(call, limit_s)
    except TimeoutError:
        return f"nothing within {limit_s:g} s"
    except Definite as error:
        return f"fail: {error}"
    except Indefinite as error:
        return f"info: {error}"
    return "ok"


async def _refused(cls: type[ProgramClient]) -> str:
    """Check that `open` is a `fail` on a port where nothing listens. Return the problem, or ""."""
    with socket.socket() as closed_port:  # bound, but nobody listens
        closed_port.bind(("127.0.0.1", 0))
        client = _client(cls, f"127.0.0.1:{closed_port.getsockname()[1]}")
        outcome = await _outcome(client.open(), START_S)
        await client.close()
    return "" if outcome.startswith("fail") else f"it answered {outcome}"


async def tried(client: ProgramClient, capability: str) -> AsyncIterator[Step]:
    """Make each call of a capability, and yield its result."""
    capability_client = client_of(client, CAPABILITIES[capability])
    name = f"splitbrain-check-{secrets.token_hex(4)}"
    context, ext = Around(name, f"{name}-2", None), dict[str, Any]()
    for call in CALLS[capability]:
        args = [*_filled(call.given, context), *([ext.get(call.token)] if call.token else [])]
        why, answer = await _answers(getattr(capability_client, call.method), args, call, context)
        yield f"{capability}.{call.method}({', '.join(map(str, args))})", why
        value, ext = (answer.value, answer.ext or {}) if isinstance(answer, Result) else (answer, {})
        context = context._replace(last=value)


async def _answers(method: Any, args: list[Any], call: Call, context: Around) -> tuple[str, Any]:
    """Make one call, and return (the problem with its answer or "", the answer)."""
    expectation = call.right if isinstance(call.right, Right) else None
    expected = None if expectation else _filled(call.right, context)
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            answer = await asyncio.wait_for(method(*args), TIMEOUT_S)
        except TimeoutError:
            return f"no answer within {TIMEOUT_S:g} s", None
        except (Definite, Indefinite) as error:
            return str(error), None
        value = answer.value if isinstance(answer, Result) else answer
        if _is_right(value, expectation, expected, context):
            return "", answer
        if expectation is None or not expectation.late or time.monotonic() > deadline:
            return f"answered {value!r}, not {expectation.words if expectation else repr(expected)}", answer
        await asyncio.sleep(AGAIN_S)


def _is_right(value: Any, expectation: Right | None, expected: Any, context: Around) -> bool:
    if expectation is None:
        return type(value) is type(expected) and bool(value == expected)
    try:
        return expectation.holds(value, context)
    except (AttributeError, IndexError, KeyError, TypeError, ValueError):  # the answer has the wrong shape
        return False


async def _lost(cls: type[ProgramClient], address: str, names: list[str]) -> AsyncIterator[Step]:
    """Check that a write which reaches the node, but whose response is lost, is reported neither as `ok` nor as `fail`."""
    step = "a write whose answer is lost is an info"
    found = next(((name, call) for name in names for call in CALLS[name] if call.method in WRITES), None)
    if found is None:
        return
    host, _, port = address.rpartition(":")
    async with Lossy(host.strip("[]"), int(port)) as relay:
        client = _client(cls, f"127.0.0.1:{relay.port}")
        outcome = await _outcome(client.open(), START_S)
        if outcome == "ok":
            relay.start_dropping()
            capability_client = client_of(client, CAPABILITIES[found[0]])
            name = f"splitbrain-check-{secrets.token_hex(4)}"
            outcome = await _outcome(
                getattr(capability_client, found[1].method)(*_filled(found[1].given, Around(name, f"{name}-2", None))), TIMEOUT_S
            )
        await client.close()
    if not relay.lost:
        yield f"{step}: not tried, since it does not talk to the address that it is given", ""
    else:
        yield step, f"it answered {outcome}" if outcome.startswith(("ok", "fail")) else ""


def _filled(value: Any, context: Around) -> Any:
    if isinstance(value, list):
        return [_filled(each, context) for each in value]
    if isinstance(value, dict):
        return {key: _filled(each, context) for key, each in value.items()}
    return {"{name}": context.name, "{other}": context.other}.get(value, value) if isinstance(value, str) else value
