"""Reading a system file: its mistakes, its defaults, how it is told from other TOML files, and when it needs consent."""

from pathlib import Path

import msgspec
import pytest

from splitbrain.harness.cli.diagnostics.starting_file import format_starting_file
from splitbrain.harness.cli.replay import Replay
from splitbrain.harness.cli.system_files import check_origin, is_system_file
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import Plan, write_plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.targets.system_file.file import read_system_file
from tests.targets.system_files import load_target, write_file

EXAMPLES = sorted((Path(__file__).parents[3] / "examples" / "systems").glob("*.toml"))
CAS = "{ http = 'PUT /kv/{key}?old={old} {value}', ok = 204, conflict = 409 }"


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.stem)
def test_the_examples_are_short_and_clean_up(path):
    assert len(path.read_text().splitlines()) <= 15
    assert is_system_file(str(path)) and read_system_file(path).cleanup


@pytest.mark.parametrize(
    ("changed", "says"),
    [
        ({"read": None}, "has no `read` step"),
        ({"port": None}, "has no `port`"),
        ({"port": "true"}, "has port = true"),
        ({"clean_up": "'x'"}, "the closest name is cleanup"),
        ({"write": "'PUT /kv/{key} {value}'"}, "does not declare which answer means a success"),
        ({"write": "7"}, "neither a string nor a table"),
        ({"write": "{ http = 'PUT /kv/{key} 1', ok = 204 }"}, "does not use {value}"),
        ({"write": "{ http = 'PUT /kv/{kye} {value}', ok = 204 }"}, "uses {kye}"),
        ({"write": "{ http = 'PUT http://db1/{key} {value}', ok = 204 }"}, "without a host"),
        ({"write": "{ http = 'PUT /{key} {value}', ok = [204, 307] }"}, "takes a redirect for a success"),
        ({"write": "{ http = 'PUT /{key} {value}', ok = 204, fail = 504 }"}, "a timeout can have that code too"),
        ({"write": "{ http = 'PUT /{key} {value}', ok = 204, on = 'primary' }"}, "has no `primary` step"),
        ({"write": "{ run = 'put {key} {value}', ok = 0, fail = 137 }"}, "if it is killed"),
        ({"write": "{ run = 'echo {value} | put {key}', ok = 0 }"}, "no shell runs the command"),
        ({"read": "{ run = 'get {key}', ok = 0 }"}, "a key that was never written"),
        ({"read": "{ run = 'get {key}', ok = 0, missing = 0 }"}, "the same answer"),
        ({"read": "{ run = 'get {key}', ok = 0, missing = 1 }"}, "a timeout can have that code too"),
        ({"read": "{ run = 'get {key}', ok = 0, missing = 2, value.regex = '(' }"}, "no regular expression"),
        ({"cas": "{ run = 'put {key} {value}', ok = 0, conflict = 2 }"}, "compares nothing"),
        ({"cleanup": "'DELETE /kv/?recurse'"}, "not limited to the run's data"),
        ({"ready": "'GET /{env.SPLITBRAIN_UNSET}'"}, "SPLITBRAIN_UNSET, which is not set"),
        ({"consistency": "'very'"}, "no consistency model"),
        ({"consistency": "''"}, "no consistency model"),
        ({"ready": '"ping\\u00a0{node}"'}, "no-break space"),
        ({"cleanup": "'DELETE /kv/?recurse'", "headers.X-Id": "'{run}'"}, "not limited to the run's data"),
        ({"ready": "'GET /q?q=SELECT 1'"}, "a space in its path"),
        ({"ready": '"ping \\u0000"'}, "zero byte"),
        ({"ready": "'GET /{op.env.HOME}'"}, "begins with op."),
        ({"failover_s": "nan"}, "not a valid duration"),
        ({"tls": "{ ca = 'none.pem' }"}, "cannot be loaded"),
        ({"ready": "'unclosed"}, "is not TOML"),
    ],
)
def test_a_mistake_gets_one_sentence_and_a_hint(tmp_path, changed, says):
    with pytest.raises(UsageError) as caught:
        load_target(tmp_path, **changed)
    message = str(caught.value)
    assert says in message and message.startswith("db.toml") and len(message.splitlines()) == 2
    assert is_system_file(str(tmp_path / "db.toml"))


@pytest.mark.parametrize(
    "command",
    [
        """run = 'sh -c "put {run}"'""",
        """run = 'timeout 5 /bin/bash -euo pipefail -c -- "put {run}"'""",
        """run = ['su', 'db', '-c', 'put {run}']""",
        """run = ['su', '-s', '/bin/sh', 'db', '-c', 'put {run}']""",
        """run = 'eval put {run}'""",
        """run = 'sh', stdin = 'put {run}'""",
        """run = 'bash -s x', stdin = 'put {run}'""",
    ],
)
def test_no_value_is_spliced_into_a_script(tmp_path, command):
    with pytest.raises(UsageError, match="would splice"):
        load_target(tmp_path, setup=f"{{ {command} }}")


@pytest.mark.parametrize(
    ("changed", "workload", "model"),
    [
        ({}, "write-once", "eventual-consistency"),
        ({"cas": CAS}, "write-once", "eventual-consistency"),
        ({"consistency": "'linearizable'"}, "write-once", "linearizable"),
        ({"consistency": "'linearizable'", "cas": CAS}, "register", "linearizable"),
    ],
)
def test_a_run_expects_only_what_the_file_promises(tmp_path, changed, workload, model):
    setup = set_up(Plan(str(write_file(tmp_path, **changed)), "docker", compose="p"))
    assert (setup.plan.workload, setup.plan.expected or setup.workload.model) == (workload, model)
    assert setup.target.majority_outage_s is None


def test_times_reach_the_target(tmp_path):
    target = load_target(tmp_path, failover_s="'1500ms'", majority_outage_s="'4T'")
    assert (target.failover_s, target.majority_outage_s) == (1.5, 6)


@pytest.mark.parametrize(
    ("settings", "says"),
    [
        ({"schedule": "abandoned-primary"}, "db.toml has no `primary` step"),
        ({"workload": "set"}, "use --workload write-once"),
        ({"via": "proxy"}, "cannot go through --via"),
        ({"nemesis": ["clients"]}, "no link to cut"),
    ],
)
def test_a_run_that_the_file_cannot_serve_is_refused(tmp_path, settings, says):
    path = write_file(tmp_path, write="{ run = 'put {key} {value}', ok = 0 }")
    with pytest.raises(UsageError, match=says):
        set_up(Plan(str(path), "docker", compose="p", **settings))


@pytest.mark.parametrize("text", ['target = "etcd"', "ready = 'GET /'\n[write]\ndo.a = 'POST /a'", "[[line]]\nfault = 'kill'"])
def test_other_files_are_not_system_files(tmp_path, text):
    (tmp_path / "other.toml").write_text(text)
    assert not is_system_file(str(tmp_path / "other.toml"))


@pytest.fixture
def run_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    folder = tmp_path / "store" / "run"
    folder.mkdir(parents=True)
    (folder / "history.jsonl").touch()
    return folder


def test_the_file_of_a_foreign_run_needs_consent(run_folder, capsys):
    path = write_file(run_folder)
    write_plan(Plan("./db.toml"), run_folder / "plan.toml")
    with pytest.raises(UsageError, match="consent"):
        Replay(run_folder / "plan.toml").confirm(allow_code=False)
    assert f"execute the commands and requests in {path}" in capsys.readouterr().err
    Replay(run_folder / "plan.toml").confirm(allow_code=True)
    with pytest.raises(UsageError, match="came with a run folder"):
        check_origin(str(path), allow_code=False)
    assert not is_system_file(str(path.replace(run_folder / "plan.toml")))


def test_an_own_run_needs_consent_only_if_its_file_has_moved(run_folder, tmp_path):
    path = write_file(tmp_path)
    store_plan(Plan(str(path), compose="p"), run_folder / "plan.toml")
    Replay(run_folder / "plan.toml").confirm(allow_code=False)
    path.rename(run_folder / path.name)
    with pytest.raises(UsageError, match="consent"):
        Replay(run_folder / "plan.toml").confirm(allow_code=False)


REQUEST = Request(Plan("", compose="p"))


def test_the_starting_file_is_a_system_file(tmp_path):
    nodes = [Container(name=f"p_{name}_1", service=name, processes=(("tini",), ("/bin/mydb",)), ports=(7001, 7000)) for name in "ab"]
    proxy = Container(name="lb", processes=(("haproxy",),), ports=(7000,))
    lines = format_starting_file([proxy, *nodes], REQUEST)
    (tmp_path / "mydb.toml").write_text("\n".join(line for line in lines if line.startswith("  ")))
    file = read_system_file(tmp_path / "mydb.toml")
    assert (file.services, file.port) == (["a", "b"], 7000)
    assert "Then run: splitbrain run mydb.toml --compose p" in lines
    assert load_target(tmp_path, port=7000).recognise(proxy) is None


@pytest.mark.parametrize(
    ("ports", "facts", "expected"),
    [
        ([(4321, 8000)] * 2, {"called_ports": {"db0": (4321,)}}, {8000}),
        ([(4321, 8000), (4321, 8001)], {"called_ports": {"db0": (4321,)}}, {8000, 8001}),
        ([(4321, 8000)] * 2, {"called_ports": {"web": (4321,)}}, {4321}),
        ([(4321,)] * 2, {"called_ports": {"db0": (4321,)}}, {4321}),
        ([(4321, 8000)], {"health_command": ("curl", "localhost:8000/status")}, {8000}),
    ],
)
def test_the_starting_file_names_the_port_of_clients_and_not_of_peers(tmp_path, ports, facts, expected):
    nodes = [Container(name=f"db{n}", processes=(("mydb",),), ports=each) for n, each in enumerate(ports)]
    nodes[-1] = msgspec.structs.replace(nodes[-1], **facts)
    (tmp_path / "mydb.toml").write_text("\n".join(line for line in format_starting_file(nodes, REQUEST) if line.startswith("  ")))
    assert set(read_system_file(tmp_path / "mydb.toml").ports.values()) == expected


@pytest.mark.parametrize("ports", [(5984, 5984), (8001, 8002)])
def test_the_starting_file_names_neither_a_runtime_nor_its_port(tmp_path, ports):
    nodes = [Container(name=f"couch{n}", processes=(("/erts/beam.smp",),), ports=(4369, port)) for n, port in enumerate(ports)]
    lines = format_starting_file(nodes, REQUEST)
    assert "couch.toml" in lines[0]
    (tmp_path / "couch.toml").write_text("\n".join(line for line in lines if line.startswith("  ")))
    assert set(read_system_file(tmp_path / "couch.toml").ports.values()) == set(ports)


@pytest.mark.parametrize(
    ("argv", "ports", "advice"),
    [
        (("java", "org.apache.cassandra.service.CassandraDaemon"), (7000, 9042), "9042"),
        (("/cockroach/cockroach", "start"), (8080, 26257), "26257"),
        (("memcached",), (11211,), "11211"),
        (("/opt/redpanda/bin/redpanda",), (8081, 9092), "advertise"),
    ],
)
def test_a_known_server_without_http_gets_no_http_template(tmp_path, argv, ports, advice):
    lines = format_starting_file([Container(name="db", processes=(argv,), ports=ports)], REQUEST)
    assert not any("http =" in line for line in lines)
    assert any(advice in line for line in lines)
    (tmp_path / "db.toml").write_text("\n".join(line for line in lines if line.startswith("  ")))
    assert read_system_file(tmp_path / "db.toml").port == ports[-1]
