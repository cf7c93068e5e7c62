"""Client programs: the examples pass `client-check`, and a misbehaving program gives a clear error or an indefinite outcome."""

import asyncio
import inspect
import random
import re
import subprocess
import sys
import time
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from splitbrain.__main__ import guarded
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.capabilities import CAPABILITIES, Counter, Set, client_of, methods, missing
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.nemeses.agent.processes.process import identify_process
from splitbrain.targets.program import contract
from splitbrain.targets.program.calls import CALLS, READ_BACKS, WRITE_METHODS
from splitbrain.targets.program.client import UNSUPPORTED_CAPABILITIES, build_client_class
from splitbrain.targets.program.contract import check_capability
from testkit.programs import require_program
from testkit.twins import logs, objects, queues, registers, transactions
from testkit.twins.play import Twin
from tests.harness.runs import wait_until_false
from tests.targets.programs import find_processes, open_client, write_program

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

TOP = Path(__file__).parents[3]
CLIENTS = TOP / "examples" / "clients"
IF_ADD_REQUEST = "if 'add' in request['do']:"


async def test_capabilities_may_share_method_names(tmp_path):
    client = await open_client(
        write_program(tmp_path, "if 'add' in request['do']: answer = {'id': request['id'], 'ok': request['do'], 'ext': {'of': request}}")
    )
    assert not missing(type(client), Set) and not missing(type(client), Counter)
    value, ext = await client_of(client, Set).add("s", 5)
    assert value == "Set.add" and ext["of"]["element"] == 5 and ext["of"]["name"] == "s"
    assert (await client_of(client, Counter).add("c", amount=2)).value == "Counter.add"
    await client.close()
    assert client.process.process.returncode is not None


@pytest.mark.parametrize(
    ("more", "error", "says"),
    [
        ("answer = {'id': request['id'], 'fail': 'full'}", Definite, "full"),
        ("answer = {'id': request['id'], 'info': 'timeout'}", Indefinite, "timeout"),
        ("answer = {'id': 99, 'ok': 1}", Indefinite, "answered request 99"),
        ("print('connected!', flush=True)", Indefinite, "did not answer with a JSON object .connected!."),
        (
            "print('no \\x1b[31mmemory', file=sys.stderr, flush=True); os._exit(3)",
            Indefinite,
            r"last output: no \\x1b\[31mmemory",
        ),
    ],
)
async def test_answers_are_classified_as_definite_or_indefinite(tmp_path, more, error, says):
    client = await open_client(write_program(tmp_path, f"{IF_ADD_REQUEST} {more}"))
    with pytest.raises(error, match=says):
        await client_of(client, Set).add("s", 5)
    await client.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("#!/bin/sh\necho hello; echo 'no config' >&2", "did not answer with a JSON object .hello.*last output: no config"),
        ('#!/bin/sh\necho \'{"id":1,"ok":["Sett"]}\'', "unknown capability 'Sett'"),
        ('#!/bin/sh\necho \'{"id":1,"ok":[{}]}\'', "unknown capability {}"),
        ('#!/bin/sh\necho \'{"id":1,"ok":[]}\'', "no list of capabilities"),
        ("#!/bin/sh\nyes", "did not answer with a JSON object .y."),
        ("#!/bin/sh\nyes | tr -d '\\n'", "did not answer with a JSON object .yyy"),
        ("#!/bin/sh\necho starting >&2; sleep 60; true", "did not answer `describe` within 1 s; last output: starting"),
        ("print(1)", "cannot be started.*shebang line"),
        ("#!/no/such/thing\n", "cannot be started"),
    ],
)
def test_program_that_is_not_a_client_gives_usage_error(tmp_path, text, says, monkeypatch):
    monkeypatch.setattr("splitbrain.targets.program.client.DESCRIBE_TIMEOUT_S", 1.0)
    start = time.monotonic()
    with pytest.raises(UsageError, match=f"(?s){says}"):
        build_client_class(write_program(tmp_path, text=text))
    assert time.monotonic() - start < 3 and not [*find_processes(str(tmp_path))]
    with pytest.raises(UsageError, match="cannot be started"):
        build_client_class(str(tmp_path / "missing"))


async def test_a_program_that_starts_slowly_serves_a_later_operation(tmp_path):
    path = write_program(tmp_path, "if request['do'] == 'open': __import__('time').sleep(0.7)")
    cls, tries = build_client_class(path), 0
    while tries < 9:
        tries += 1
        try:
            client = await asyncio.wait_for(open_client(path, cls), 0.2)
            break
        except TimeoutError:
            continue
    assert 2 < tries < 9 and len(list(find_processes(path))) == 2  # it and its watcher
    await client.close()


HANGING_SCRIPT = """#!/bin/sh
sleep 600 &
echo $$ $! >{place}
echo '{{"id":1,"ok":["Set"]}}'
trap '' TERM HUP PIPE
while true; do sleep 1; done
"""


@pytest.mark.slow
async def test_closing_hung_program_kills_its_children(tmp_path):
    client = await open_client(write_program(tmp_path, text=HANGING_SCRIPT.format(place=tmp_path / "pids")))
    pids = (tmp_path / "pids").read_text().split()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(client_of(client, Set).add("s", 5), 0.2)
    await client.close()
    assert wait_until_false(lambda: any(is_alive(pid) for pid in pids), 2)


HARNESS_SCRIPT = """
import asyncio, sys
from tests.targets.programs import open_client
async def main():
    await open_client(sys.argv[1])
    print("open", flush=True)
    await asyncio.sleep(60)
asyncio.run(main())
"""


async def test_program_is_killed_when_harness_is_killed(tmp_path):
    path = write_program(tmp_path, text=HANGING_SCRIPT.format(place=tmp_path / "pids"))
    harness = start_harness(path)
    assert harness.stdout.readline() == b"open\n"
    pids = (tmp_path / "pids").read_text().split()
    assert all(is_alive(pid) for pid in pids)
    harness.kill()
    harness.wait()
    assert wait_until_false(lambda: any(is_alive(pid) for pid in pids), 2)


def start_harness(path):
    return subprocess.Popen([sys.executable, "-c", HARNESS_SCRIPT, path], stdout=subprocess.PIPE, cwd=TOP)


def is_alive(pid):
    return identify_process(int(pid)) is not None


@pytest.fixture(scope="module")
def redis(tmp_path_factory):
    """The port of a server on loopback."""
    require_program("redis-server")
    port = 7392
    server = subprocess.Popen(
        ["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", ""],
        cwd=tmp_path_factory.mktemp("redis"),
        stdout=subprocess.PIPE,
    )
    while b"Ready to accept" not in server.stdout.readline():
        assert server.poll() is None
    yield port
    server.kill()
    server.wait()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "needs"),
    [("redis.js", "node"), ("redis.go", "go"), ("redis-java", "java"), ("redis.py", "python3"), ("redis.toml", "python3")],
)
def test_example_clients_pass_client_check(redis, tmp_path, file, needs, capsys):
    require_program(needs)
    path = CLIENTS / file
    if needs == "go":
        path = tmp_path / "client"
        subprocess.run(["go", "build", "-o", path, CLIENTS / file], check=True)
    start = time.monotonic()
    assert guarded(["client-check", "--yes", str(path), f"127.0.0.1:{redis}"]) == 0, capsys.readouterr().out
    assert capsys.readouterr().out.count("ok     ") >= 6 and time.monotonic() - start < 60


def test_client_check_reports_each_violation(redis, tmp_path, capsys):
    assert guarded(["client-check", "--yes", write_program(tmp_path), f"127.0.0.1:{redis}"]) == 1
    out = capsys.readouterr().out
    assert "WRONG  no request succeeds if nothing is listening: it answered ok" in out and "answered None, not [5]" in out


FALSE_FAILURE_CLIENT = """#!{python}
import json, socket, sys
for line in sys.stdin:
    request = json.loads(line)
    answer = {{"id": request["id"], "ok": ["Counter"]}}
    try:
        if request["do"] == "open": redis = socket.create_connection((request["host"], request["port"]))
        if request["do"] == "Counter.add":
            redis.sendall(f"INCRBY {{request['name']}} {{request['amount']}}\\r\\n".encode())
            if not redis.recv(99): raise OSError("closed")
        if request["do"] == "Counter.value":
            redis.sendall(f"INCRBY {{request['name']}} 0\\r\\n".encode())
            answer["ok"] = int(redis.recv(99)[1:])
    except OSError as error:
        answer = {{"id": request["id"], "fail": str(error)}}
    print(json.dumps(answer), flush=True)
"""


def test_client_check_catches_lost_answer_reported_as_failure(redis, tmp_path, capsys):
    path = write_program(tmp_path, text=FALSE_FAILURE_CLIENT.format(python=sys.executable))
    assert guarded(["client-check", "--yes", path, f"127.0.0.1:{redis}"]) == 1
    out = capsys.readouterr().out
    assert "ok     `open` returns fail if nothing is listening" in out
    assert "WRONG  a write whose response is lost returns info: it answered fail: closed" in out


class EchoClient(Twin):
    async def echo(self, value, ext=None):
        return value


CORRECT_CLIENTS = {
    "Register CasRegister Set Replica ReplicatedRegister": registers.Copies,
    "RemovableSet ElementSet": registers.Elements,
    "Transactions RegisterTransactions": transactions.Optimistic,
    "Bank": objects.Bank,
    "PredicateInserts": objects.Rows,
    "Queue Stack PriorityQueue": queues.Containers,
    "AckQueue": queues.Deliveries,
    "Counter": objects.Sum,
    "Increments": objects.Number,
    "Lock": objects.Fences,
    "LeasedLock GuardedLock": objects.Leases,
    "Log TransactionalLog": logs.Logs,
    "UniqueIds": objects.Ids,
    "Orders": objects.Shop,
    "Echo": EchoClient,
}


@pytest.mark.parametrize(("capability", "twin"), [(name, twin) for names, twin in CORRECT_CLIENTS.items() for name in names.split()])
async def test_correct_client_passes_client_check(capability, twin):
    class Right(twin):
        refused = lost = 0.0

    client = Right({}, "n1", random.Random(7), False, set())
    steps = [step async for step in check_capability(client, capability)]
    assert len(steps) == len(CALLS[capability]) and not [step for step in steps if step[1]]


@pytest.mark.parametrize("is_written", [False, True])
@pytest.mark.parametrize(
    ("capability", "twin"), [(name, twin) for names, twin in CORRECT_CLIENTS.items() for name in names.split() if name in READ_BACKS]
)
async def test_a_read_back_tells_whether_the_write_took_effect(monkeypatch, capability, twin, is_written):
    class Right(twin):
        refused = lost = 0.0
        open = close = AsyncMock()

    client, names = Right({}, "n1", random.Random(7), False, set()), contract._make_names()
    monkeypatch.setattr(contract, "_new_client", lambda *_: client)
    monkeypatch.setattr(contract, "TIMEOUT_S", 0.1)
    if is_written:
        await contract._make_call(client, capability, next(call for call in CALLS[capability] if call.method in WRITE_METHODS), names)
    assert await contract._has_taken_effect(None, "", capability, names) is is_written


def test_client_check_covers_every_supported_method():
    assert (
        CALLS.keys()
        == {name for name in CAPABILITIES if name not in UNSUPPORTED_CAPABILITIES}
        == {name for names in CORRECT_CLIENTS for name in names.split()}
    )
    for name in CALLS:
        bases = [base for base in CALLS if issubclass(CAPABILITIES[name], CAPABILITIES[base])]
        assert {call.method for base in bases for call in CALLS[base]} >= set(methods(CAPABILITIES[name])), name


def test_docs_list_every_method_and_its_workloads():
    lines = (TOP / "docs" / "guides/any-system.md").read_text().splitlines()
    rows = [re.split(r" *\| *", line)[1:-1] for line in lines if line.startswith("| `")]
    page = {row[0].strip("`"): row for row in rows if len(row) == 4}
    assert page.keys() == CALLS.keys()
    for name, (_, workloads, bases, documented_methods) in page.items():
        capability = CAPABILITIES[name]
        inherited = {base for base in CALLS if base != name and issubclass(capability, CAPABILITIES[base])}
        assert set(re.findall(r"`(\w+)`", bases)) <= inherited
        for method in vars(capability).keys() & set(methods(capability)):
            fields = [each for each in inspect.signature(getattr(capability, method)).parameters if each not in ("self", "ext")]
            assert f"`{method} {{{', '.join(fields)}}}`" in documented_methods
        needing = {each for each in list_registered("workloads") if find("workloads", each).needs({}).__name__ == name}
        assert needing <= set(re.findall(r"`([\w-]+)`", workloads)), name
