"""What follows the decision returns new plans, which hold all that it has settled, and leaves the given one as it was."""

from copy import deepcopy
from xml.etree import ElementTree

import pytest

from splitbrain.harness.cli.commands.run_command import run_and_report
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.search.workloads import switch_workload
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.crashes import SweepSettings
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.sweeps.runs import SweepRun


@pytest.mark.parametrize(
    ("plan", "settled"),
    [
        (Plan("etcd", nemesis=["default"]), {"workload", "load_style"}),
        (Plan("s3"), {"workload", "workload_options"}),
        (Plan("etcd", max_loss="1s"), {"workload"}),
        (Plan("postgres", workload="list-append", seed=1, target_options={"sql": "random"}), {"target_options", "promised"}),
    ],
)
def test_set_up_settles_a_new_plan_once_and_for_all(plan, settled):
    given = deepcopy(plan)
    resolved = set_up(plan).plan
    assert plan == given
    assert settled <= {name for name in Plan.__struct_fields__ if getattr(resolved, name) != getattr(given, name)}
    assert set_up(resolved).plan == resolved  # as a replay does, and a child that is no fork


def test_another_workload_gets_its_own_options():
    plan = Plan("s3", workload="set")
    assert switch_workload(plan, "register").workload_options["cas"]
    assert plan == Plan("s3", workload="set")


def test_a_sweep_stores_its_runs_in_a_folder_of_its_own():
    plan = Plan("etcd", nodes=1, store="kept")
    assert SweepRun(plan, SweepSettings(("kill",), 1), "", [], True, print).setup.plan.store.startswith("kept/")
    assert plan == Plan("etcd", nodes=1, store="kept")


def test_the_name_of_a_test_in_ci_has_the_workload_that_was_left_open(tmp_path, monkeypatch):
    def refuse(run):
        raise SetupError("the cluster did not come up")

    monkeypatch.setattr(single_run, "complete_run", refuse)
    with pytest.raises(SetupError):
        run_and_report(Plan("etcd"), junit=tmp_path / "junit.xml")
    assert ElementTree.parse(tmp_path / "junit.xml").find(".//testcase").get("name") == "etcd register"
