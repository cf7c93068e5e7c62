"""`client-check` judges clients that connect for each request, or that need several exchanges for one write."""

import asyncio
import sys

import pytest

from splitbrain.targets.program.calls import CALLS, READ_BACKS, WRITE_METHODS
from splitbrain.targets.program.client import build_client_class
from splitbrain.targets.program.contract import check_contract
from tests.targets.programs import write_program

# Each request has a connection of its own, on which the lines of `before` and `after` surround it.
CLIENT = """#!{python} -S
import json, socket, sys
def exchange(line):
    global error
    error = "fail"
    with socket.create_connection(address) as connection, connection.makefile("rw") as stream:
        for each in [*{before}, line, *{after}]:
            error = {lost!r} if each == line else "ok" if each in {after} else error
            print(each, file=stream, flush=True)
            if not (response := stream.readline()): raise OSError("closed")
            if each == line: value = json.loads(response)
    return value
for line in sys.stdin:
    request = json.loads(line)
    do, answer = request["do"], {{"fail": "unknown"}}
    try:
        if do == "describe": answer = {{"ok": ["Register", *{extras}]}}
        if do == "open": address, answer = (request["host"], request["port"]), {{"ok": None}}
        if do == "open" and not {is_lazy}: exchange("get x")
        if do == "ready": answer = {{"ok": {ready}}}
        if do == "Register.read": answer = {{"ok": exchange("get " + request["key"])}}
        if do == "Register.write": answer = {{"ok": exchange("put " + request["key"])}}
    except OSError as problem:
        answer = {{error: None if error == "ok" else str(problem)}}
    print(json.dumps({{"id": request["id"], **answer}}), flush=True)
"""
DEFAULTS = {"before": [], "after": [], "lost": "info", "is_lazy": False, "extras": [], "ready": "True"}


async def check(tmp_path, **traits):
    """Return the steps with a problem, and those with a warning."""
    written = set()

    async def serve(reader, writer):
        while line := (await reader.readline()).decode():
            verb, _, key = line.partition(" ")
            if verb == "put":
                written.add(key)
            writer.write(b"5\n" if key in written else b"null\n")
        writer.close()

    program = write_program(tmp_path, text=CLIENT.format(python=sys.executable, **DEFAULTS | traits))
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        steps = [step async for step in check_contract(build_client_class(program), f"127.0.0.1:{server.sockets[0].getsockname()[1]}")]
    return [step.step for step in steps if step.problem], [step.step for step in steps if step.warning]


@pytest.mark.parametrize("exchanges", [{}, {"before": ["hello", "login"], "after": ["quit"]}])
@pytest.mark.parametrize(("lost", "is_wrong"), [("info", False), ("fail", True), ("ok", True)])
async def test_only_the_answer_to_a_write_that_took_effect_is_judged(tmp_path, exchanges, lost, is_wrong):
    problems, warnings = await check(tmp_path, lost=lost, **exchanges)
    assert (["response is lost" in step for step in problems], warnings) == ([True] * is_wrong, [])


@pytest.mark.parametrize(
    ("traits", "counts"),
    [({}, (0, 1)), ({"extras": ["ready"], "ready": "exchange('get x') is None"}, (0, 0)), ({"extras": ["ready"]}, (1, 0))],
)
async def test_open_may_connect_lazily_but_a_node_that_is_down_must_not_look_ready(tmp_path, traits, counts):
    problems, warnings = await check(tmp_path, is_lazy=True, **traits)
    assert (len(problems), len(warnings)) == counts
    assert all("nothing is listening" in step for step in (*problems, *warnings))


def test_each_first_write_can_be_read_back():
    assert READ_BACKS.keys() == {name for name, calls in CALLS.items() if any(call.method in WRITE_METHODS for call in calls)}
