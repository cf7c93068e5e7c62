"""Tests detecting an application from recorded container facts, and probing HTTP ports on loopback. No Engine."""

import contextlib
import http.server
import json
import shlex
import socket
import threading
from types import SimpleNamespace

import pytest

from splitbrain.checkers.coverage import Coverage
from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.commands import look_command as command
from splitbrain.harness.cli.commands import run_command
from splitbrain.harness.cli.diagnostics.scenario_draft import draft_scenarios
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.services import find_links, list_application_services, map_services
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.history.history import History
from splitbrain.harness.report.text import format_verdict
from splitbrain.harness.run.preparation import application as probing
from splitbrain.harness.run.preparation.application import Api, ApplicationReport, format_application, inspect_application, probe_port
from splitbrain.harness.run.preparation.run_commands import list_other_options
from splitbrain.harness.run.preparation.survey import NodeRow, ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import combine_verdicts
from tests.checkers.coverage_runs import S, context, log_with_enough_ops
from tests.harness.prepared import prepare

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

DOCUMENT = {"openapi": "3.0.3", "paths": {}}
SETTINGS = {"DATABASE_URL": "postgresql://market:market-password@postgres/market", "REDIS_URL": "redis://redis"}


def container(service, *processes, number=1, ports=(), **env):
    seen = tuple(tuple(each.split()) for each in processes)
    return Container(name=f"market_{service}_{number}", service=service, command=seen[0], processes=seen, ports=ports, env=env)


MARKET = {  # examples/market
    "n1": container("api", "python3 api.py", ports=(8000,), **SETTINGS),
    "n2": container("api", "python3 api.py", number=2, ports=(8000,), **SETTINGS),
    "n3": container("nginx", "nginx: master process nginx -g daemon off;", "nginx: worker process", ports=(80,)),
    "n4": container("payments", "python3 payments.py", ports=(9000,)),
    "n5": container("postgres", "postgres", "postgres: checkpointer", ports=(5432,), POSTGRES_USER="market"),
    "n6": container("redis", "redis-server *:6379", ports=(6379,)),
    "n7": container("worker", "python3 worker.py", **SETTINGS),
}
CALLS = {"n3": {"n1", "n2"}, "n1": {"n5"}, "n7": {"n6"}}


def list_members(containers, calls=None):
    return list_application_services(*map_services(containers, detect_systems(containers), calls or {}))


async def inspect(containers, monkeypatch, send_requests=True):
    """Return the application, its API, and the ports that were probed."""
    probed = []

    async def locate_ports(name, ports, avoid):
        return {port: (name, port) for port in ports}, []

    def probe(address, service, openapi):
        probed.append(service)
        return Api(service, "/health") if "payments" in service else Api(service, "/health", DOCUMENT, "/openapi.json")

    monkeypatch.setattr(probing, "probe_port", probe)
    project = SimpleNamespace(seen=containers, read_calls=lambda: CALLS, locate_ports=locate_ports)
    return *await inspect_application(project, send_requests), sorted(probed)


async def test_services_entry_and_links_are_shown_with_their_evidence(monkeypatch):
    application, api, _ = await inspect(MARKET, monkeypatch)
    assert api.service == application.entry == "nginx:80"
    lines = list(format_application(application))
    assert lines[1:5] == [
        "api ×2    HTTP service (python3), port 8000, OpenAPI document at /openapi.json",
        "nginx     proxy (nginx), port 80, OpenAPI document at /openapi.json; probably the entry point",
        "payments  HTTP service (python3), port 9000",
        "worker    worker (python3)",
    ]
    assert lines[6:] == [
        "  api -> postgres     observed",
        "  api -> redis        inferred from REDIS_URL",
        "  nginx -> api        observed",
        "  worker -> postgres  inferred from DATABASE_URL",
        "  worker -> redis     observed",
    ]
    assert "market-password" not in repr(application)


async def test_no_http_goes_to_databases_tools_or_database_ports(monkeypatch):
    more = {
        "n8": container("documents", "mongod --bind_ip_all", ports=(27018,)),
        "n9": container("pool", "pgbouncer /etc/pgbouncer.ini", ports=(6543,)),
        "n10": container("metrics", "/redis_exporter", ports=(9121,)),
        "n11": container("tunnel", "socat TCP-LISTEN:5432 TCP:postgres:5432", ports=(5432,)),
        "n12": container("balancer", "haproxy -f /etc/haproxy.cfg", ports=(5000,)),
    }
    assert (await inspect(MARKET | more, monkeypatch))[2] == ["api:8000", "nginx:80", "payments:9000"]
    application, _, probed = await inspect(MARKET, monkeypatch, send_requests=False)
    assert probed == [] and application.members == ["api", "nginx", "payments", "worker"]


@pytest.mark.parametrize(
    ("process", "env", "places"),
    [
        ("app", {"CACHE": "redis://:p@ss@redis:6379/0"}, ["CACHE"]),
        ("app", {"CACHE_HOST": "redis", "PEERS": "other:1234,redis:6379"}, ["CACHE_HOST", "PEERS"]),
        ("app", {"DSN": "user=a host=market_redis_1"}, ["DSN"]),
        ("celery -b redis://redis/0 worker", {}, ["its command"]),
        ("app --host redis", {}, ["its command"]),
        ("app redis", {"CACHE_KIND": "redis", "CACHE_URL": "redis://redis.example.com", "ALLOWED_HOSTS": "redis"}, None),
        ("app", {"URL": "amqp://redis:1234@elsewhere"}, None),
    ],
)
def test_only_a_name_in_the_position_of_a_host_is_a_link(process, env, places):
    links = find_links({"n1": container("app", process, **env), "n6": MARKET["n6"]}, {})
    assert [(each.to, each.observed, each.named_in) for each in links] == ([("redis", False, places)] if places else [])


def test_exporters_idle_shells_and_unknown_clusters_are_no_application():
    exporter = container("metrics", "/redis_exporter", ports=(9121,), REDIS_ADDR="redis:6379")
    shell = container("tools", "sleep infinity", REDIS_HOST="redis")
    assert list_members({"n1": exporter, "n2": shell, "n6": MARKET["n6"]}, {"n1": {"n6"}}) == []
    peers = {f"n{i}": container(f"db{i}", "mydb", ports=(7000,), PEERS="db1:7000,db2:7000") for i in (1, 2)}
    assert list_members(peers) == []
    assert list_members({"n1": container("web", "node web.js", ports=(80,), DB_HOST="db1"), "n2": peers["n1"]}) == ["web", "db1"]


@contextlib.contextmanager
def serve(answers, host=""):
    """Serve path -> (status, body, Location) on loopback. Yield the address and the requests that arrived."""
    requests = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            status, body, location = answers.get(self.path, (404, b"", ""))
            self.send_response(status if host in ("", self.headers["Host"]) else 400)
            self.send_header("Location", location)
            self.end_headers()
            self.wfile.write(body)

        def log_request(self, code="-", size="-"):
            requests.append((self.command, self.path))

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server.server_address, requests
        server.shutdown()


def test_probe_sends_only_get_skips_other_bodies_and_follows_no_redirect():
    body = json.dumps(DOCUMENT).encode()
    with serve({"/": (200, body, "")}) as (elsewhere, followed):
        answers = {
            "/healthz": (200, b"", ""),
            "/openapi.json": (302, b"", f"http://127.0.0.1:{elsewhere[1]}/"),
            "/swagger.json": (200, b"<html>", ""),
            "/v3/api-docs": (200, b"[" * 100_000, ""),
            "/v2/api-docs": (200, b'{"paths": {}}', ""),
            "/v1/__api__": (200, body, ""),
        }
        with serve(answers) as (address, requests):
            assert probe_port(address, "api:80") == Api("api:80", "/healthz", DOCUMENT, "/v1/__api__")
    assert followed == [] and {method for method, _ in requests} == {"GET"}


@pytest.mark.parametrize("openapi", ["", "/spec", "file"])
def test_the_prefix_of_a_document_is_checked_with_a_request(openapi, tmp_path):
    document = {
        "openapi": "3.1.0",
        "paths": {"/health": {"get": {}}, "/flows/": {"post": {}}, "/flows/{id}": {"patch": {}}},
    }  # as Prefect's
    (tmp_path / "api.json").write_text(json.dumps(document))
    answers = {openapi or "/openapi.json": (200, json.dumps(document).encode(), ""), "/api/health": (200, b"true", "")}
    with serve(answers, host="localhost") as (address, _):
        api = probe_port(address, "api:80", probing.read_openapi_option(str(tmp_path / "api.json") if openapi == "file" else openapi))
    assert "given.flow = 'POST /api/flows/'" in draft_scenarios(api, "").text


@pytest.mark.parametrize(
    ("openapi", "content", "message"),
    [
        ("http://web/spec", None, "neither a file nor a path"),
        ("/spec", None, "/spec is no file, and nginx:80 serves no OpenAPI document as JSON there"),
        ("api.yaml", "openapi: 3", "api.yaml is not JSON"),
        ("api.json", "{}", "api.json is not an OpenAPI or Swagger document"),
    ],
)
def test_a_document_that_cannot_be_used_is_refused(openapi, content, message, detected, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    if content:
        (tmp_path / openapi).write_text(content)
    with pytest.raises(UsageError, match=message):
        command.look_command(Plan("", compose="market"), False, "shop.toml", openapi)
    assert not (tmp_path / "shop.toml").exists()


def test_oversized_document_and_silent_port_are_not_used(monkeypatch):
    monkeypatch.setattr(probing, "MAX_DOCUMENT_BYTES", 10)
    with serve({"/openapi.json": (200, json.dumps(DOCUMENT).encode(), "")}) as (address, _):
        assert probe_port(address, "api:80") == Api("api:80")
    monkeypatch.setattr(probing, "FIRST_ANSWER_TIMEOUT_S", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert probe_port(silent.getsockname(), "api:80") is None


@pytest.fixture
def detected(monkeypatch):
    """Make the commands detect MARKET, with Redis as its only system."""
    services, links = map_services(MARKET, detect_systems(MARKET), CALLS)
    system = SystemReport("redis", "Redis", [NodeRow("n6", "market_redis_1", "primary")], workload="set", faults=["pause", "kill"])
    report = ProjectReport([system], {"market_api_1": "runs python3", "market_job_1": "finished"})
    report.application = ApplicationReport(list_application_services(services, links), services, links)
    monkeypatch.setattr(command, "probe_project", lambda attach, options, openapi: (report, Api("nginx:80", "/health")))
    monkeypatch.setattr("splitbrain.harness.run.preparation.facts.inspect_project", lambda attach, options, target: report)
    monkeypatch.setattr(command, "probe_possible_faults", lambda project, copy: None)
    return report


def test_look_says_that_the_database_is_not_the_application(detected, capsys):
    assert command.look_command(Plan("", compose="market"), as_json=False, details=True) == 0
    out = capsys.readouterr().out
    assert out.startswith("Application\n")
    assert out.index("splitbrain look --compose market --write market.toml\n") < out.index("Testing Redis does not test this application")
    assert "--nemesis pause,kill --service api,nginx,payments,postgres,redis,worker " in out
    assert "ignored: market_job_1 (finished)\n" in out
    detected.systems = []
    assert command.look_command(Plan("", compose="market"), as_json=True) == 0
    assert json.loads(capsys.readouterr().out)["beside"]["market_api_1"] == "runs python3"


def test_run_without_a_target_says_so_in_one_line(detected, capsys):
    plan = Plan("", compose="market")
    plan = prepare(plan)
    assert plan.target == "redis" and plan.service == []
    assert capsys.readouterr().err.splitlines()[0] == (
        "note: testing a database does not test the application (api, nginx, payments, worker); "
        "to draft scenarios for it: splitbrain look --compose market --write market.toml"
    )


def test_a_series_is_offered_no_run_command_but_the_guide_for_its_application(detected, capsys):
    prepare(Plan("", compose="market"), is_series=True)
    notes = capsys.readouterr().err
    assert "splitbrain run" not in notes and "applications.md" in notes


def test_look_leaves_the_statements_to_its_json(detected, capsys):
    detected.systems[0].statements = ["create table x"]
    for as_json in (False, True):
        command.look_command(Plan("", compose="market"), as_json)
        assert ("create table x" in capsys.readouterr().out) == as_json


def test_write_without_a_document_gives_a_skeleton_and_never_overwrites(detected, capsys, tmp_path):
    path = tmp_path / "shop.toml"
    assert command.look_command(Plan("", compose="market"), False, str(path)) == 0
    assert "only a commented skeleton, because nginx:80 serves no OpenAPI document" in capsys.readouterr().out
    assert 'service = "nginx:80"\nready = "GET /health"' in path.read_text()
    path.write_text("mine")
    with pytest.raises(UsageError, match="already exists"):
        command.look_command(Plan("", compose="market"), False, str(path))
    assert path.read_text() == "mine"


def test_verdict_says_that_the_application_was_not_tested():
    events = [{"time": 0, "event": "application", "services": ["api", "worker"]}]
    history = History(log_with_enough_ops().fault("partition", 14 * S, 16 * S).ops)
    verdict = Coverage().check(history, context(events=events, faults={"partition": {"possible": True}}))
    results = combine_verdicts("store/run", {"coverage": verdict}, "linearizable", [])
    assert results.valid is True and results.coverage["application"] == ["api", "worker"]
    assert "the application (api, worker) got no requests and was not tested" in " ".join(format_verdict(results).split())


@pytest.mark.parametrize(
    ("on_target", "valid", "line"),
    [
        (None, True, "none on the target, and kill ×1 on other services"),
        (True, True, "kill ×1 on the target, and kill ×1 on other services"),
        (False, "unknown", "kill was injected once, but no effect on the nodes was measured"),
    ],
)
def test_faults_on_other_services_are_counted_apart(on_target, valid, line):
    log = log_with_enough_ops().fault("kill", 12 * S, 13 * S)
    log.ops[-3].value["nodes"] = ["n9"]
    if on_target is not None:
        log.fault("kill", 14 * S, 16 * S, exercised=on_target)
    events = [{"time": 0, "event": "apart", "nodes": {"n9": "runs python3"}}]
    verdict = Coverage().check(History(log.ops), context(events=events, faults={"kill": {"possible": True}}))
    results = combine_verdicts("store/run", {"coverage": verdict}, "linearizable", [])
    assert results.valid == valid and line in " ".join(format_verdict(results).split())


def test_the_equivalent_command_has_the_same_plan(detected, capsys, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    plans = []
    monkeypatch.setattr(run_command, "run_and_report", lambda plan, *rest: plans.append((plan, rest[:-2])) or 0)  # no decision or copy
    typed = "--seed 7 --rate 50 --concurrency 4 --op-timeout 3 --healthy 0 --final-wait 30 -w reads=0.1 -w removes=0.2 --interval 3"
    typed += " --consistency sequential --timeout 9 --memory 999 --store 'my runs' --keep-data --stop-on-anomaly --junit j.xml --no-html"
    assert main(shlex.split(f"run --compose market --time-limit 10 {typed}")) == 0
    printed = capsys.readouterr().err.split("equivalent command: splitbrain ")[1].splitlines()[0]
    assert main(shlex.split(printed)) == 0
    assert plans[0] == plans[1]


@pytest.mark.parametrize("value", ["root:hunter2@tcp(db)/x", "password=hunter2 host=db", "postgres://me:hunter2@db"])
def test_the_equivalent_command_hides_the_password_of_a_workload_option(value):
    _, word = list_other_options({"workload_option": [f"dsn={value}"]}, {"workload_option"})
    assert word.startswith("dsn=") and "hunter2" not in word


def test_the_equivalent_command_has_no_ssh_password():
    assert "hunter2" not in " ".join(list_other_options({"ssh_password": "hunter2"}, {"ssh_password"}))


def test_a_proxy_with_a_program_that_writes_its_settings_is_no_application():
    proxy = Container(name="front", processes=(("dumb-init", "confd"), ("confd",), ("haproxy", "-D")), ports=(5000,))
    seen = {"n1": proxy, "n2": Container(name="store", processes=(("etcd",),), ports=(2379,))}
    services, links = map_services(seen, detect_systems(seen), {"n1": ["n2"]})
    assert (services[0].kind, services[0].runs) == ("proxy", "haproxy") and not list_application_services(services, links)
