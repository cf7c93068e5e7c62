"""Nothing is written to a running system before its preflight check has passed and been shown. The systems are fakes on loopback."""

import asyncio
import contextlib
import io
import re
import socket
import sys
import time
from types import SimpleNamespace

import pytest

from splitbrain.harness.cli.commands import look_command, run_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.attached.run_data import remove_run_data
from splitbrain.harness.clusters.clients.url_relay import UrlRelay
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.clusters.survey import admission
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.url import session
from splitbrain.harness.core.errors import AccessError, Definite, SetupError, StartingError, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.cluster import Caps
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Container, Instance, Survey
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.settings.urls import Server
from splitbrain.harness.experiments import single_run
from splitbrain.harness.report.summary import describe_system
from splitbrain.harness.run import orchestrator as run_orchestrator
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preflight.url_runs import admit_series
from splitbrain.harness.run.preparation import consent, startup
from splitbrain.harness.run.preparation import survey as look
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.workers import attached_load
from splitbrain.harness.run.workers.attached_load import FailureWatch
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan, format_plan, plan_from_mapping
from splitbrain.harness.store.resolve import make_target
from splitbrain.targets.preflight_errors import diagnose_no_answer
from tests.harness.terminal import Terminal
from tests.nemeses.schedule_drivers import make_driver

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

REACH = Survey(reaches=("the replica db2",), hidden=("triggers, without the privilege TRIGGER",))
RISK = REACH._replace(risk="a subscriber may stop")


class AdmittedError(Exception):
    """Raised where a command would begin to write."""


@pytest.fixture
def system(tmp_path, monkeypatch):
    """A PostgreSQL whose surveys are the list `answers`, by URL and in a project. `run` returns whether a command would write."""
    fake = SimpleNamespace(answers=[], plans=[], started=0.0)
    postgres = find("targets", "postgres")

    async def survey(self, site):
        answer = fake.answers.pop(0) if len(fake.answers) > 1 else fake.answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer

    async def succeed(*_):
        return True

    def begin(*arguments, **_):
        fake.plans += [each for each in arguments if isinstance(each, Plan)]
        fake.decision = next((each for each in arguments if isinstance(each, Decision)), None)
        raise AdmittedError

    def open_project(attach):
        seen = {"n1": Container(name="db", processes=(("postgres",),), ports=(5432,), started=fake.started)}
        nodes = [Node("n1", 0, label="db")]
        site = SimpleNamespace(nodes=nodes)
        return contextlib.nullcontext(SimpleNamespace(seen=seen, nodes=nodes, left_out=(), site=lambda *_: succeed_with(site)))

    def run(*words):
        with contextlib.suppress(AdmittedError):
            assert main(["run", *words]) == 254
            return False
        return True

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(postgres, "survey", survey)
    monkeypatch.setattr(postgres, "keeps_idle_connection", succeed)
    monkeypatch.setattr(postgres, "list_statements", lambda self, prefix: [f"create schema {prefix}x"])
    monkeypatch.setattr(look, "open_project", open_project)
    monkeypatch.setattr(look, "inspect_application", lambda *_: succeed_with((None, None)))
    monkeypatch.setattr(look_command, "probe_possible_faults", lambda project, copy: None)
    monkeypatch.setattr(single_run, "create_run_folder", begin)
    monkeypatch.setattr(session, "create_record", begin)
    monkeypatch.setattr(run_command.Assessment, "play", lambda self: begin(self.make_plan()))
    monkeypatch.setattr("splitbrain.harness.clusters.docker.attached.session.open_project_session", begin)
    monkeypatch.setattr(
        run_command, "run_and_report", lambda plan, *more, real=run_command.run_and_report: (real if plan.urls else begin)(plan, *more)
    )
    monkeypatch.setattr("splitbrain.harness.core.util.user_code.report_unexpected_error", reraise)
    for module in (session, startup):
        monkeypatch.setattr(module, "STARTUP_POLL_S", 0.001)
    monkeypatch.setattr(session, "HANG_UP_S", 0.001)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"postgresql://app@127.0.0.1:{listener.getsockname()[1]}/shop"
        fake.run, fake.places = run, {"url": [url], "compose": ["--compose", "shop"], "named": ["postgres", "--compose", "shop"]}
        fake.url = url
        yield fake


async def succeed_with(value):
    return value


def reraise(error):
    raise error


everywhere = pytest.mark.parametrize("place", ["url", "compose", "named"])
every_command = pytest.mark.parametrize("mode", [[], ["--isolation-table"]], ids=["run", "table"])


@every_command
def test_a_run_by_url_needs_consent_and_is_as_gentle_on_loopback(system, capsys, mode):
    system.answers = [REACH]
    assert not system.run(system.url, *mode)
    shown, _, error = capsys.readouterr().err.partition("error: ")
    assert "also reached: the replica db2" in shown and "--yes" in error
    assert system.run(system.url, *mode, "--yes") and all(plan.rate == 50 for plan in system.plans)


@pytest.mark.costly_after(1)
@every_command
@pytest.mark.parametrize("words", ["--compose shop", "postgres --compose shop", "--label shop", "--containers shop"])
@pytest.mark.parametrize(("answer", "more", "writes"), [("y", [], True), ("", [], False), ("", ["--yes"], True), (None, [], True)])
@pytest.mark.promise(name="announced")
def test_an_attached_run_says_so_and_asks_at_a_terminal(system, monkeypatch, mode, words, answer, more, writes):
    system.answers = [Survey()]
    monkeypatch.setattr(sys, "stdin", io.StringIO() if answer is None else Terminal(f"{answer}\n"))
    monkeypatch.setattr(sys, "stderr", Terminal())
    assert system.run(*words.split(), *mode, *more) == writes
    shown = sys.stderr.getvalue()
    assert re.search(r"attached to the running .*shop", shown)
    assert shown.count("[y/N]") == (answer is not None and not more)


@pytest.mark.parametrize("place", ["compose", "named"])
@every_command
@pytest.mark.promise(name="preflight")
def test_reach_is_shown_and_only_a_risk_needs_consent_in_a_script(system, capsys, place, mode):
    words = [*system.places[place], *mode]
    for survey, more, writes in ((REACH, [], True), (RISK, [], False), (RISK, ["--yes"], True)):
        system.answers = [survey]
        assert system.run(*words, *more) == writes
        shown, _, error = capsys.readouterr().err.partition("error: ")
        assert "also reached: the replica db2" in shown and "not checked: triggers" in shown
        assert writes or ("a subscriber may stop" in error and "--yes" in error)


@everywhere
@every_command
@pytest.mark.promise(name="preflight")
def test_unsafe_system_is_refused_even_with_yes(system, capsys, place, mode):
    system.answers = [Survey(unsafe="the replica would stop", way_out="use another database")]
    assert not system.run(*system.places[place], *mode, "--yes")
    assert "the replica would stop" in capsys.readouterr().err


@pytest.mark.costly_after(1)
@everywhere
def test_application_keeps_its_share_of_the_connections(system, capsys, place):
    words, system.answers = [*system.places[place], "--yes"], [Survey(free_connections=6)]
    assert system.run(*words) and system.plans[-1].threads(1) == (3 if place == "url" else 2)
    assert place != "url" or ("3 clients instead of 6" in capsys.readouterr().err and system.plans[-1].admission.connections == 3)
    assert not system.run(*words, "--concurrency", "4") and "--concurrency 3" in capsys.readouterr().err
    system.answers = [Survey(free_connections=4)]
    assert not system.run(*words) and "--concurrency 1" in capsys.readouterr().err
    assert not system.run(*words, "--isolation-table") and "needs 4 connections" in capsys.readouterr().err


def test_no_number_of_free_connections_is_used_up(capsys):
    for free in range(120):
        for each in (1, 2):
            with contextlib.suppress(UsageError):
                clients = admission.fit_clients(Survey(free_connections=free, connections_per_client=each), 50, may_reduce=True)
                assert clients >= 2 and free - (clients + 1) * each >= max(2, free / 3)


@pytest.mark.costly_after(1)
@everywhere
def test_look_shows_the_statements_and_the_reach(system, capsys, place):
    system.answers = [RISK._replace(free_connections=9)]
    assert main(["look", *system.places[place]]) == 0
    shown = capsys.readouterr().out
    assert all(text in shown for text in ("db2", "TRIGGER", "risk: a subscriber", "leaves 3 free"))
    if place in ("compose", "named"):  # in a project, the statements would bury the command to run
        assert "--json" in shown and main(["look", *system.places[place], "--json"]) == 0
        shown = capsys.readouterr().out
    assert "create schema RUN_ID-x" in shown


@everywhere
def test_server_that_says_it_is_starting_is_waited_for(system, capsys, place):
    system.answers = [*[SetupError("db does not answer: the database system is starting up")] * 3, RISK]
    assert not system.run(*system.places[place])
    output = capsys.readouterr().err
    assert output.count("in case it is still starting") == 1 and "a subscriber may stop" in output


@pytest.mark.parametrize(("age_s", "error", "waits"), [(1, SetupError, True), (3600, SetupError, False), (1, AccessError, False)])
def test_only_a_new_container_that_is_silent_is_waited_for(system, capsys, age_s, error, waits):
    system.started, system.answers = time.time() - age_s, [error("db does not answer: connection refused"), Survey()]
    assert system.run("--compose", "shop") == waits and ("waiting up to" in capsys.readouterr().err) == waits


NO_STANDBY = Survey(unsafe="no standby is connected", may_be_starting=True)
in_containers = pytest.mark.parametrize("place", ["compose", "named"])


@in_containers
@every_command
@pytest.mark.parametrize(("age_s", "may_be_starting", "waits"), [(45, True, True), (61, True, False), (1, False, False)])
def test_refusal_is_put_off_only_if_its_cause_may_be_a_recent_start(system, place, mode, age_s, may_be_starting, waits):
    system.started, system.answers = time.time() - age_s, [NO_STANDBY._replace(may_be_starting=may_be_starting), Survey()]
    assert system.run(*system.places[place], *mode) == waits


@pytest.mark.costly
@in_containers
@every_command
@pytest.mark.parametrize("later", [NO_STANDBY, UsageError("the check failed")], ids=["same", "failed"])
def test_refusal_stands_unless_a_later_check_lifts_it(system, capsys, place, mode, later):
    system.started, system.answers = time.time(), [NO_STANDBY, later]
    assert not system.run(*system.places[place], *mode, "--yes", "-o", "ready_timeout=0.2")
    assert NO_STANDBY.unsafe in capsys.readouterr().err.partition("error: ")[2]


def test_new_system_is_waited_for_until_it_is_healthy_or_inspected_again_by_the_run(system):
    system.started, unhealthy = time.time(), Survey(trouble="its replica is not connected")
    system.answers = [unhealthy, unhealthy, Survey()]
    assert system.run("--compose", "shop") and system.plans[-1].admission.inspected
    system.answers = [unhealthy]
    assert system.run("postgres", "--compose", "shop", "--nemesis", "default") and not system.plans[-1].admission.inspected


@pytest.mark.parametrize("place", ["url", "compose"])
def test_wait_is_bounded_and_a_wrong_password_is_not_waited_for(system, capsys, place):
    system.answers = [SetupError("db is starting up")]
    assert not system.run(*system.places[place], "-o", "ready_timeout=0.05") and "error: " in capsys.readouterr().err
    system.answers = [AccessError("db rejects the login"), Survey()]
    assert not system.run(*system.places[place]) and "waiting" not in capsys.readouterr().err


def test_closed_port_is_tried_again(system, monkeypatch):
    failures, system.answers = [StartingError("it cannot be reached")] * 2, [Survey()]
    monkeypatch.setattr(session, "_check_reachable", lambda server: failures and reraise(failures.pop()))
    assert system.run(system.url, "--yes") and not failures


@pytest.mark.parametrize(
    ("created", "reason", "expected"), [(None, "ContainerCreating", True), (None, "CrashLoopBackOff", False), (0, "Pending", False)]
)
def test_pod_is_starting_only_if_it_is_new_and_has_not_failed(created, reason, expected):
    metadata = {"creationTimestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(created))}
    status = {"containerStatuses": [{"name": "db", "state": {"waiting": {"reason": reason}}}]}
    assert Pod({"metadata": metadata, "spec": {"containers": [{"name": "db"}]}, "status": status}).is_starting == expected


@pytest.mark.parametrize(
    ("answer", "needs_yes", "refused"),
    [(REACH, False, False), (RISK, True, False), (KeyError("x"), True, False), (Survey(unsafe="no"), True, True)],
)
async def test_runs_process_checks_a_system_that_the_command_could_not(answer, needs_yes, refused):
    for confirmed, fails in ((False, needs_yes), (True, refused)):
        written = await admit_in_runs_process(Plan("postgres", "docker", compose="shop", admission=Admission(confirmed=confirmed)), answer)
        assert bool(written) != fails


async def test_target_without_a_survey_is_not_taken_for_safe(capsys):
    assert await admit_in_runs_process(Plan("postgres", "docker", compose="shop"), None)
    assert "not checked: the target postgres has no `survey`" in capsys.readouterr().err


def test_consent_is_neither_stored_nor_read():
    assert "admission" not in format_plan(Plan("redis", admission=Admission(confirmed=True)))
    assert plan_from_mapping({"target": "redis", "admission": {"inspected": True}}, "plan").admission == Admission()


@pytest.mark.parametrize("error", [Definite("1142 DROP command denied to user 'dev'"), AccessError("no"), Definite("NOPERM no keys")])
async def test_denied_removal_is_not_retried(error):
    calls = []
    target = SimpleNamespace(tidy=lambda site, prefix: calls.append(prefix) or reraise(error))
    assert "more privileges" in (await remove_run_data(target, ClientSite([], {}, None), "a03cd7"))[1] and calls == ["a03cd7-"]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("42501 permission denied for function f", "refuses a query"),
        ("ERR unknown command 'INFO'", "answers the preflight check with an error"),
        ("not sent: Connection closed by server", "closes it without an answer"),
        ("not sent: timed out", "does not answer"),
    ],
)
async def test_refusal_is_told_from_no_answer(text, says, monkeypatch):
    monkeypatch.setattr("splitbrain.targets.preflight_errors.diagnose_tls", lambda *_: succeed_with(None))
    node, options = Node("n1", 0, instance=Instance("db")), {"server_name": "db"}
    access = Access(node, ClientSite([node], options, lambda *_: ("127.0.0.1", 1)), options, 1.0)
    assert says in (await diagnose_no_answer(access, 1, Definite(text))).seen


def test_load_is_hopeless_only_if_every_write_fails_from_before_the_first_fault():
    def watch(*ops):
        failures = FailureWatch({"read"})
        for process, type_, f, error in ops:
            failures.observe(Op(0, 0, process, type_, f, None, error))
        return failures.find_error()

    refused = [(0, "fail", "write", "Definite: READONLY no")] * 9
    assert watch(*refused).seen == "no operation succeeded, even before any fault: READONLY no"
    assert watch(*refused, (1, "ok", "read", None)).seen.startswith("no write succeeded")
    assert watch(*refused, (1, "ok", "write", None)) is None and watch(("nemesis:0", "invoke", "clients", None), *refused) is None
    assert watch(*[(0, "fail", "cas", None), (0, "fail", "dequeue", "empty")] * 9) is None


@pytest.mark.parametrize(
    ("more", "says"),
    [
        ({}, "default options"),
        ({"overrides": []}, "its existing configuration"),
        ({"overrides": ["w=majority"]}, "w=majority set by the run"),
    ],
)
def test_configuration_is_called_existing_only_if_the_run_attached_and_replaced_nothing(more, says):
    tested = {"target": "db", "workload": "set", "nodes": 1, "options": {}, **more}
    results = SimpleNamespace(tested=tested, versions={}, nodes={"n1": "host1"}, coverage={})
    assert describe_system(results).startswith(f"db with {says};")


def test_shipped_schedules_late_line_is_not_reported_by_its_number():
    def list_notes(time_limit_s, *lines):
        driver = make_driver(nemesis=[], schedule="by-url", interval_s=10, seed=1, failover_s=1, time_limit_s=time_limit_s, nodes=["n1"])
        return {each.says for each in driver.idle([Op(0, 0, "nemesis:0", "invoke", "f", {"line": line}) for line in lines])}

    assert list_notes(6, 0, 1, 2) == set() and list_notes(1, 0, 1) == {"the fault clients did not fit into --time-limit 1"}


@pytest.mark.parametrize("absence", ["closed", "hangs up"])
def test_server_that_answers_is_not_probed_again_while_another_is_waited_for(system, monkeypatch, absence):
    probes = []

    def probe(server):
        probes.append(server.port)
        return server.port == 2 and len(probes) < 40

    def check_reachable(server):
        if probe(server) and absence == "closed":
            raise StartingError("it cannot be reached")

    monkeypatch.setattr(session, "_check_reachable", check_reachable)
    monkeypatch.setattr(session, "_hangs_up", probe)
    system.answers = [*[SetupError("it closes the connection")] * 5 * (absence == "hangs up"), Survey()]
    assert system.run("postgresql://app@127.0.0.1:1,127.0.0.1:2/shop", "--yes") and probes.count(1) <= 2 < probes.count(2)


def test_table_with_yes_names_a_failed_check_and_refuses_a_silent_system(system, capsys):
    words = [*system.places["named"], "--isolation-table", "--yes"]
    system.answers = [SetupError("the query of the publications failed")]
    assert system.run(*words) and "risk: the preflight check failed" in capsys.readouterr().err
    assert not system.run(*words[:-1]) and "--yes" in capsys.readouterr().err
    system.answers = [SetupError("db does not answer")]
    assert not system.run(*words)


async def admit_in_runs_process(plan, answer, decision=None, inspect=lambda plan: None):
    """Bring up a plan's attached system as its run does, and return the steps that wrote to it. Without an answer, it has no survey.

    `inspect` gets the plan that the run goes on with.
    """
    written = []

    def survey(self, site):
        return answer if isinstance(answer, Survey) else reraise(answer)

    async def run_with_deadline(limit_s, step, what):
        return await step

    orchestrator, setup = object.__new__(run_orchestrator._Orchestrator), set_up(plan)
    containers = {"n1": Container(name="db", no_restart="--rm")}
    cluster = SimpleNamespace(needs_tidying=True, nodes=[Node("n1", 0)], apart={}, read_containers=lambda: succeed_with(containers))
    vars(orchestrator).update(view=SimpleNamespace(), target=setup.target, cluster=cluster, folder=None, setup=setup, decision=decision)
    orchestrator._run_with_deadline = run_with_deadline
    orchestrator.running, orchestrator.events = SimpleNamespace(), SimpleNamespace()
    with pytest.MonkeyPatch.context() as patch, contextlib.suppress(UsageError, SetupError):
        patch.setattr(type(setup.target), "survey", Target.survey if answer is None else survey)
        patch.setattr(type(setup.target), "preflight", Target.preflight)
        patch.setattr(run_orchestrator, "await_ready", lambda *_: succeed_with(None))
        patch.setattr(run_orchestrator, "announce_lasting_data", lambda *_: None)
        patch.setattr(run_orchestrator, "retry_hook", lambda target, hook, *_: succeed_with(written.append(hook)))
        await orchestrator._bring_target_up(["n1"])
    inspect(orchestrator.plan)
    return written + ["tidy"] * cluster.needs_tidying


@pytest.mark.parametrize(("survey", "written"), [(REACH, ["set_up", "tidy"]), (RISK, []), (Survey(unsafe="no"), [])])
async def test_run_writes_nothing_before_its_own_check_has_passed(survey, written):
    assert await admit_in_runs_process(Plan("postgres", "docker", compose="shop"), survey) == written


async def test_a_late_check_tells_the_gate_of_the_data_and_keeps_what_the_containers_showed():
    survey, plans = Survey(endangered_by={Consequence.ISOLATES_NODE: "sessions expire"}), []
    await admit_in_runs_process(Plan("postgres", "docker", compose="shop"), survey, inspect=plans.append)
    (plan,) = plans
    assert Consequence.ISOLATES_NODE in plan.admission.hazards.by_consequence and plan.admission.hazards.no_restart == "--rm"


def test_answer_at_the_terminal_accepts_only_the_risk_that_was_shown(system, monkeypatch):
    monkeypatch.setattr(consent, "is_agreed", lambda question: True)
    system.answers = [RISK._replace(trouble="its replica is not connected")]
    assert system.run(*system.places["named"], "--nemesis", "default")
    assert asyncio.run(admit_in_runs_process(system.decision.make_plan(), RISK, system.decision))
    assert not asyncio.run(admit_in_runs_process(system.decision.make_plan(), Survey(risk="a filter may stop it"), system.decision))


def test_series_by_url_needs_consent_to_a_risk(system):
    plan, system.answers = Plan("postgres", urls=system.places["url"]), [RISK]
    with pytest.raises(UsageError, match="a subscriber may stop"):
        admit_series(plan, make_target(plan), "1m", confirmed=False)


async def test_load_that_was_ended_as_hopeless_stays_an_error_if_a_last_write_succeeds(monkeypatch):
    monkeypatch.setattr(attached_load, "HOPELESS_AFTER_S", 0.001)
    failures, stop_load = FailureWatch({"read"}), asyncio.Event()
    for _ in range(9):
        failures.observe(Op(0, 0, 0, "fail", "write", None, "Definite: no leader"))
    await failures.stop_if_hopeless(stop_load)
    failures.observe(Op(0, 0, 1, "ok", "write", None))
    assert stop_load.is_set() and "no leader" in failures.find_error().seen


async def test_relay_keeps_to_the_share_of_each_server():
    async def greet(reader, writer):
        writer.write(b"hello")
        await reader.read()
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as listener:
        server = Server(*listener.sockets[0].getsockname())
        relay, greetings, writers = UrlRelay({"n1": server, "n2": server}, Caps(per_server=2)), [], []
        await relay.open()
        for node in ("n1", "n1", "n1", "n2"):
            reader, writer = await asyncio.open_connection(*relay.addresses[node, node])
            writers.append(writer)
            greetings += await asyncio.gather(reader.read(5), return_exceptions=True)
        for writer in writers:
            writer.close()
        await relay.close()
    assert [each == b"hello" for each in greetings] == [True, True, False, True] and relay.refused == 1
