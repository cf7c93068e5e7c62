"""A run that knows no system in a project writes a draft of its system file, and names the next command. The project is imitated."""

import re
import shlex
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from splitbrain import Container
from splitbrain.harness.cli.commands import run_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.experiments.assessment import parts
from splitbrain.harness.run.preparation import database, survey
from splitbrain.harness.run.preparation.selection import explain_no_system
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.system_file.file import read_system_file
from tests.harness.gated_project import NODES, imitate_project
from tests.targets.programs import write_program

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

RUN = ["run", "--compose", "shop", "--offline", "--max-outage", "9s"]


@pytest.fixture
def assessments(tmp_path, monkeypatch):
    """Make the project one of an unknown system. Return a list that gets each assessment."""
    project, assessed = imitate_project(tmp_path, monkeypatch), []
    for node in NODES:
        project.seen[node] = Container(name=f"shop_{node}", service=f"db-{node}", processes=(("/bin/mydb",),), ports=(7000,))
    monkeypatch.setattr(database, "open_project", survey.open_project)
    for hook in ("preflight", "primaries"):
        monkeypatch.setattr(f"splitbrain.targets.system_file.described.DescribedSystem.{hook}", AsyncMock(return_value=[]))
    monkeypatch.setattr("splitbrain.harness.clusters.docker.engine.images.require_helper_image", lambda: None)
    monkeypatch.setattr(run_command, "_assess_and_report", lambda assessment, *_: assessed.append(assessment) or 0)
    return assessed


def find_command(output):
    return shlex.split(re.search(r"splitbrain (run \S+\.toml [^;\n]*?)\.?$", output, re.MULTILINE)[1])


def test_the_next_command_assesses_the_draft_with_the_users_options(assessments, capsys):
    assert main(RUN) == 254
    command = find_command(capsys.readouterr().err)
    draft = read_system_file(Path("mydb.toml"))
    assert (draft.services, draft.port) == (["db-n1", "db-n2", "db-n3"], 7000)
    assert sorted(command) == sorted([*RUN, "mydb.toml"])
    assert main(command) == 0 and len(assessments) == 1


def test_look_suggests_the_same_command_before_and_after_the_file_exists(assessments, capsys):
    assert main(["look", "--compose", "shop"]) == 254
    before = find_command(capsys.readouterr().out)
    assert not Path("mydb.toml").exists()
    main(RUN)
    assert main(["look", "mydb.toml", "--compose", "shop"]) == 0
    assert before == find_command(capsys.readouterr().out) == ["run", "mydb.toml", "--compose", "shop"]


def test_a_system_file_that_is_there_is_named_and_kept(assessments, capsys):
    Path("mydb.toml").write_text(text := 'port = 7000\nclient = "./client"\n')
    assert main(RUN) == 254
    assert find_command(capsys.readouterr().err)[1] == "mydb.toml"
    assert [path.read_text() for path in Path().glob("*.toml")] == [text]


def test_other_files_of_that_name_are_kept(assessments, capsys):
    Path("mydb.toml").write_text("cache_mb = 64\n")
    Path("mydb-2.toml").symlink_to("elsewhere")
    assert main(RUN) == 254
    assert find_command(capsys.readouterr().err)[1] == "mydb-3.toml"
    assert Path("mydb.toml").read_text() == "cache_mb = 64\n" and not Path("elsewhere").exists()


def test_rows_count_lost_writes_through_a_program_whose_default_workload_cannot(assessments, tmp_path, monkeypatch):
    workloads, set_up = set(), parts.set_up
    monkeypatch.setattr(parts, "set_up", lambda plan: workloads.add((bool(plan.failure), plan.workload)) or set_up(plan))
    write_program(tmp_path)
    Path("mydb.toml").write_text('port = 7000\nclient = "./client"\nworkload = "counter"\n')
    assert main(["run", "mydb.toml", "--compose", "shop"]) == 0
    assert len(assessments) == 1 and {workload for is_row, workload in workloads if is_row} == {"set"}


def test_the_unknown_containers_of_a_copy_are_named_as_in_the_users_file():
    unknown = [Container(name=f"sb-3fa2b1_{service}_1", service=service) for service in ("kv1", "kv2")]
    project = survey.ProjectReport([], {each.name: "it runs mydb" for each in unknown}, unknown=unknown)
    plan = Plan("", compose_files=["compose.yaml"], copy=Copy("3fa2b1", "sb-3fa2b1", "copy.yaml"))
    assert explain_no_system(plan, project).seen.endswith("detected: kv1, kv2 (it runs mydb)")
