"""`look FILE` and `run FILE` use the `survey` of a user's target. The containers are faked, so Docker is not needed."""

import contextlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.cli.commands import look_command
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.run.preparation import survey as look
from splitbrain.harness.store.plan import Plan
from tests.harness.prepared import prepare

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

TARGET = """
import splitbrain as sb
from splitbrain.harness.core.protocols.containers import Instance, Survey

class Ledger(sb.Target):
    name, workloads, ports = "ledger", ("set",), {{"client": 4100}}

    def client_class(self):
        return object

    {recognise}

    {survey}
"""
RECOGNISE = 'recognise = classmethod(lambda cls, container: Instance("Ledger") if container.process("ledgerd") else None)'
SURVEY = 'async def survey(self, site): return Survey(failover_s=9.0, losing={"kill": "fsync is off"}, warnings=("the disk is 95 % full",))'


@pytest.fixture
def plan_for(tmp_path, monkeypatch):
    """A function that builds the plan for a target file, on a project with two ledgers and a web server."""

    def make(survey=SURVEY, recognise=RECOGNISE, nemesis=(), **facts):
        seen = {f"n{i}": Container(name=f"ledger-{i}", processes=(("ledgerd",),), ports=(4100,), **facts) for i in (1, 2)}
        seen["n3"] = Container(name="web", processes=(("nginx",),), ports=(80,))
        nodes = [Node(name, 0, label=each.name) for name, each in seen.items()]

        async def site(*_):
            return SimpleNamespace(nodes=nodes)

        there = SimpleNamespace(seen=seen, nodes=nodes, left_out=(), site=site)
        monkeypatch.setattr(look, "open_project", lambda attach: contextlib.nullcontext(there))
        monkeypatch.setattr(look_command, "probe_possible_faults", lambda looked, copy: None)
        file = tmp_path / f"{tmp_path.name}.py"
        file.write_text(TARGET.format(recognise=recognise, survey=survey))
        return Plan(target=str(file), compose="bank", nemesis=list(nemesis))

    return make


def judge(plan):
    return judge_faults(load_faults(), plan.admission.hazards, plan.nemesis)


@pytest.mark.parametrize("recognise", [RECOGNISE, ""], ids=["recognised", "by port"])
def test_run_uses_the_detected_failover_time_and_excludes_harmful_faults(plan_for, capsys, recognise):
    plan = plan_for(recognise=recognise, nemesis=["default"])
    plan = prepare(plan)
    assert plan.target_options == {"T": 9.0} and judge(plan).withheld["kill"] == judge(plan).withheld["rolling"] == "fsync is off"
    said = capsys.readouterr().err
    assert "warning: the disk is 95 % full" in said


def test_a_named_fault_is_injected_with_a_warning(plan_for, capsys):
    plan = plan_for(SURVEY.removeprefix("async "), nemesis=["kill"])
    plan.target_options["T"] = 2.0
    plan = prepare(plan)
    assert plan.nemesis == ["kill"] and plan.target_options == {"T": 2.0}
    assert judge(plan).dangerous == {"kill": "fsync is off"}


def test_no_run_begins_if_its_writes_would_destroy_data(plan_for):
    with pytest.raises(SetupError, match="old entries would be evicted"):
        prepare(plan_for('def survey(self, site): return Survey(unsafe="old entries would be evicted")'))


@pytest.mark.parametrize(("body", "says"), [("return {}['x']", "in survey: KeyError"), ("pass", "returned NoneType")])
def test_a_survey_that_fails_is_reported(plan_for, capsys, body, says):
    prepare(plan_for(f"async def survey(self, site): {body}", nemesis=["pause"]))
    assert says in capsys.readouterr().err


def test_look_shows_a_users_target(plan_for, capsys):
    plan = plan_for(on_restart=("a restart changes its host port",))
    assert look_command.look_command(plan, False, details=True) == 0
    shown = capsys.readouterr().out
    assert "failover time: about 9 s" in shown and "stop: fsync is off" in shown and "warning: a restart changes its host port" in shown
    assert f"splitbrain run {plan.target} --compose bank --workload set --nemesis default -o T=9" in shown
    assert "--nemesis partition,pause\n" in shown


def test_fault_mix_does_not_kill_containers_that_cannot_restart(plan_for, capsys):
    plan = plan_for("def survey(self, site): return Survey()", nemesis=["default"], no_restart="it was started with --rm")
    plan = prepare(plan)
    assert "it was started with --rm" in judge(plan).withheld["kill"] and "partition" in judge(plan).permitted
