"""A store without rows, an absent member, or a row that the machine cannot play makes the verdict unknown, and its hint settles that."""

import re
import shlex
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest
from msgspec.structs import replace

from splitbrain import Container, Node
from splitbrain.harness.check.rules.gaps import doubt_gaps
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.protocols.cluster import ExcludedContainer
from splitbrain.harness.core.protocols.copies import NO_VOLUME, Copy
from splitbrain.harness.core.verdicts.rulings import decide
from splitbrain.harness.experiments import single_run
from splitbrain.harness.report.assessment.headline import write_headline
from splitbrain.harness.run.preparation import startup, survey
from splitbrain.harness.run.preparation.subject import record_subject
from splitbrain.harness.store.results import Results
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import ALONE, BROKEN, COPY, HEALTHY, LOSS, RUNNING, read_results
from tests.harness.gated_project import IN_MEMORY

project = imitated_assessment.project
ONE_ROW = ["--nemesis", "assess,primary-kill"]
LEDGER = {"processes": (("ledgerd",),), "ports": (7400,), "open_data_files": ("/var/lib/ledger/entries.wal",)}
STANDBY = {"processes": (("sleep", "1"),), "command": ("sh", "-c", "until fetch; do sleep 1; done; exec etcd")}


def add_service(project, name, facts):
    node = f"n{len(project.nodes) + 1}"
    project.seen[node] = Container(name=f"shop_{name}_1", service=name, **facts)
    project.nodes.append(Node(node, len(project.nodes), label=f"shop_{name}_1"))


def describe_copy(monkeypatch, **fields):
    monkeypatch.setattr(imitated_assessment, "Copy", lambda *given, **named: Copy(*given, **named | fields))


def read_headline():
    return write_headline(msgspec.convert(read_results(), Results))


def read_hints():
    return "\n".join(reason.get("hint", "") for reason in read_results()["reasons"])


@pytest.fixture
def run_gaps(project, monkeypatch):
    """Return a list that gets the decision on the gaps that each run would record."""
    decisions, complete_run = [], single_run.complete_run

    def record_and_complete(run):
        events = []
        record_subject(run.decision, "", SimpleNamespace(emit=events.append))
        decisions.append(decide(doubt_gaps(SimpleNamespace(events=Events(events)))))
        return complete_run(run)

    monkeypatch.setattr(single_run, "complete_run", record_and_complete)
    return decisions


@pytest.mark.costly
@pytest.mark.parametrize("selection", [COPY, RUNNING])
def test_a_store_without_rows_is_a_gap_until_a_line_accepts_it(project, selection):
    add_service(project, "ledger", LEDGER)
    assert main(["run", *selection, *ONE_ROW]) == 2
    assert [row["valid"] for row in read_results()["assessment"]] == [True]
    assert "ledger" in read_headline().partition(";")[0]
    Path("accept.toml").write_text(re.search(r'accept\.".*', Path("store/latest/report.md").read_text())[0])
    assert main(["run", *selection, *ONE_ROW, "--accept", "accept.toml"]) == 0
    assert not read_results()["assessed"].get("unused")


def test_a_line_accepts_only_its_own_gap_and_no_finding(project):
    add_service(project, "ledger", LEDGER)
    add_service(project, "search", {"processes": (("meilisearch",),)})
    Path("accept.toml").write_text('accept."not-tested: search" = "it is rebuilt"\naccept."not-tested: etcd" = "why not"')
    assert main(["run", *COPY, *ONE_ROW, "--accept", "accept.toml"]) == 2
    project.outcomes = {"primary-kill": LOSS}
    assert main(["run", *COPY, *ONE_ROW, "--accept", "accept.toml"]) == 1


@pytest.mark.costly
@pytest.mark.parametrize(("words", "code"), [([], 2), (["--without", "ledger"], 0), (["--service", "etcd"], 0), (["etcd"], 0)])
def test_a_store_that_the_copy_lacks_is_a_gap_unless_the_user_leaves_it_out(project, monkeypatch, words, code):
    describe_copy(monkeypatch, absent_stores={"ledger": "it is left out"})
    assert main(["run", *words, *COPY, *ONE_ROW]) == code


@pytest.mark.parametrize(("name", "facts"), [("ledger", LEDGER), ("standby", STANDBY)])
def test_a_run_with_a_schedule_has_the_same_gaps(project, run_gaps, name, facts):
    add_service(project, name, facts)
    main(["run", *COPY, "--schedule", "kill-all"])
    ((doubt,),) = [decision.doubts for decision in run_gaps]
    option, services = doubt.reason.hint.split()[-2:]
    assert name in doubt.reason.headline
    assert (option, services) == ("--service", "shop_n1,shop_n2,shop_n3")


def test_a_member_that_never_joined_leaves_the_rows_their_verdicts(project, run_gaps):
    add_service(project, "standby", STANDBY)
    assert main(["run", *COPY, *ONE_ROW]) == 2
    assert [decision.valid for decision in run_gaps] == [True]
    assert "standby" in read_headline().partition(";")[0]


def test_a_member_that_only_a_later_copy_lacks_is_a_gap_of_its_rows(project, run_gaps, monkeypatch):
    complete_run = single_run.complete_run

    def complete_and_break(run):
        end = complete_run(run)
        if len(run_gaps) == 1:
            add_service(project, "standby", STANDBY)
        return end

    monkeypatch.setattr(single_run, "complete_run", complete_and_break)
    project.outcomes = {"primary-stop": BROKEN}
    main(["run", *COPY, "--nemesis", "assess,primary-stop,primary-kill"])
    assert [decision.valid for decision in run_gaps] == [True, "unknown"]


@pytest.mark.parametrize("at_start", [{"standby": "repeats an error"}, {}])
def test_a_member_that_has_stalled_is_not_waited_for(project, monkeypatch, at_start):
    add_service(project, "standby", STANDBY | {"started": startup.clock.time()})
    describe_copy(monkeypatch, stalled=dict(at_start))
    monkeypatch.setattr("splitbrain.harness.clusters.docker.copies.start.stalls.await_stalls", lambda *_: {"standby": "repeats an error"})
    monkeypatch.setattr("splitbrain.harness.clusters.docker.engine.engine.Engine", Mock())
    monkeypatch.setattr(startup.StartupWait, "should_retry", lambda _, reason, limit_s: limit_s > 0 and pytest.fail(reason))
    assert main(["run", *COPY, *ONE_ROW]) == 2
    assert "repeats an error" in read_results()["reason"]


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("words", "code"), [([], 2), (["--without", "etcd4"], 0), (["--without", "web"], 2), (["--service", "etcd"], 0)])
def test_a_listed_member_without_a_container(project, words, code):
    project.fresh_survey = HEALTHY._replace(absent_members=("etcd4",))
    assert main(["run", *COPY, *ONE_ROW, *words]) == code


def test_a_reader_of_the_log_is_no_member(project):
    add_service(project, "capture", {"processes": (("java", "debezium"),), "image": "debezium", "ports": (8083,)})
    project.fresh_survey = HEALTHY._replace(absent_members=("capture",))
    assert main(["run", *COPY, *ONE_ROW]) == 0


@pytest.mark.parametrize(("owners", "code"), [(("standby",), 2), ((), 0)])
def test_a_server_that_has_exited_is_no_job(project, monkeypatch, owners, code):
    describe_copy(monkeypatch, jobs=("standby",), data_services=("standby",), folder_owners=owners)
    assert main(["run", *COPY, *ONE_ROW]) == code


@pytest.mark.costly
@pytest.mark.parametrize(("down_with", "code"), [(("etcd:3", "/data"), 2), (("etcd:3", "/scripts"), 0), (("web", "/data"), 0)])
def test_a_stopped_member_of_a_running_project(project, down_with, code):
    project.seen["n1"] = replace(project.seen["n1"], image="etcd:3", volumes=("/data", "/scripts"), data_folders=("/data",))
    with_stopped = survey.open_project(None).enter_result
    with_stopped.left_out = [ExcludedContainer("shop_n4", "down, exited with code 1", down_with=(down_with,))]
    assert main(["run", *RUNNING, *ONE_ROW]) == code


@pytest.mark.costly
@pytest.mark.parametrize("selection", [[], ["--service", "etcd,standby"]])
@pytest.mark.parametrize("down_with", [(), (("etcd:3", "/data"),)])
def test_a_selected_member_that_is_down_in_a_copy_is_one_gap_named_by_its_service(project, monkeypatch, selection, down_with):
    project.seen["n1"] = replace(project.seen["n1"], image="etcd:3", volumes=("/data",), data_folders=("/data",))
    describe_copy(monkeypatch, data_services=("standby",))
    stopped = ExcludedContainer("sb-1_standby_1", "it is in a restart loop", ("standby",), down_with, "down")
    survey.open_project(None).enter_result.left_out = [stopped]
    assert main(["run", *COPY, *ONE_ROW, *selection]) == 2
    Path("accept.toml").write_text('accept."not-tested: standby" = "it is being repaired"')
    assert main(["run", *COPY, *ONE_ROW, *selection, "--accept", "accept.toml"]) == 0


def test_a_stopped_container_of_a_scaled_service_is_left_out_by_naming_the_others(project):
    project.seen["n1"] = replace(project.seen["n1"], service="etcd", image="etcd:3", volumes=("/data",), data_folders=("/data",))
    stopped = ExcludedContainer("shop_n4", "down, exited with code 1", ("etcd",), (("etcd:3", "/data"),), "down")
    survey.open_project(None).enter_result.left_out = [stopped]
    assert main(["run", *RUNNING, *ONE_ROW]) == 2
    assert "--containers shop_n1,shop_n2,shop_n3" in read_hints()


@pytest.mark.parametrize(("owners", "code"), [((), 0), (("etcd-init",), 2)])
def test_a_job_may_end_after_the_start_of_the_copy(project, monkeypatch, owners, code):
    describe_copy(monkeypatch, data_services=("etcd-init",), folder_owners=owners)
    ended = ExcludedContainer("sb-1_etcd-init_1", "exited with code 0", ("etcd-init",), state="finished")
    survey.open_project(None).enter_result.left_out = [ended]
    assert main(["run", *COPY, *ONE_ROW]) == code


@pytest.mark.costly
@pytest.mark.parametrize(
    "nemesis",
    [
        [],
        pytest.param(ALONE, marks=pytest.mark.costly),
        pytest.param(["--nemesis", "-primary-stop"], marks=pytest.mark.costly),
        ["--nemesis", "assess,primary-kill,power-cut"],
    ],
)
@pytest.mark.parametrize("is_known_early", [True, False])
def test_a_row_that_the_machine_cannot_play_is_a_gap_until_it_is_left_out(project, nemesis, is_known_early):
    if is_known_early:
        project.disks = {"works": False, "why": "no loop device", "mend": "load the module"}
    lacking = {"faults": {"power": {"possible": False, "lacking": True, "why": "no loop device"}}}
    project.outcomes = {"power-cut": {"valid": "unknown", "coverage": lacking}}
    assert main(["run", *COPY, *nemesis]) == 2
    assert "power-cut" in read_headline().partition(";")[0]
    played = imitated_assessment.list_played(project)
    project.setups.clear()
    assert main(["run", *COPY, *shlex.split(re.search("--nemesis .*", read_hints())[0])]) == 0
    assert imitated_assessment.list_played(project) == [name for name in played if name != "power-cut"]


@pytest.mark.costly
@pytest.mark.parametrize(("data_folders", "code"), [({}, 0), ({"n1": ("/data",)}, 2)])
def test_a_system_without_files_needs_no_disks(project, data_folders, code):
    project.fresh_survey = HEALTHY._replace(data_folders=data_folders)
    project.disks = {"works": False, "why": NO_VOLUME, "mend": "add one"}
    assert main(["run", *COPY, *ALONE]) == code


@pytest.mark.parametrize(("rows", "code"), [("assess", 0), ("assess,primary-kill,power-cut", 2)])
def test_a_row_that_is_withheld_from_a_running_project_is_a_gap_only_if_it_is_named(project, rows, code):
    assert main(["run", *RUNNING, "--nemesis", rows]) == code
    assert "power-cut" not in imitated_assessment.list_played(project)


def test_a_running_project_whose_rows_are_all_withheld_is_not_valid(project):
    project.fresh_survey = IN_MEMORY._replace(roles=HEALTHY.roles)
    assert main(["run", *RUNNING, "--nemesis", "assess,-primary-isolation"]) == 2
    assert not project.setups
