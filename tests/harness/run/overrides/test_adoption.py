"""The steps start the fixed project only once the owner's usual command has the fix. Compose is real, but its `up` is only noted."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.core.verdicts.fixes import Change
from splitbrain.harness.run.overrides.writing import write_override
from splitbrain.harness.store.plan import Plan
from testkit.harness.copies import COMPOSE_VERSIONS, use_compose, write_compose
from tests.harness.run.overrides.made_up_parts import install, make_part

pytestmark = pytest.mark.external
DB = {"db": {"image": "postgres", "volumes": ["./data:/data"]}}
LABELLED = {"db": {"labels": {"owner": "us"}}}
STORED = {"event": "subject", "with_data": ["db"], "data_folders": {"db": ["/data"]}}
SYNC = Change("postgres", ("full_page_writes=on",))
RESTART = Change("restart", ("db=always",))


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_compose(Path(), DB)


@pytest.fixture
def compose(request, monkeypatch):
    use_compose(getattr(request, "param", "current"), monkeypatch)
    program = Compose().program[0]
    install(monkeypatch, program, f'case " $* " in *" up "*) touch started ;; *) exec {shutil.which(program)} "$@" ;; esac')


with_any_compose = pytest.mark.parametrize("compose", COMPOSE_VERSIONS, indirect=True)


def write(*files, change=SYNC, folder="run", is_listed=False):
    part = make_part(change, {"entrypoint": [], "command": ["postgres"], "mounts": {"/data": False}}, ["db"], folder, [STORED])
    plan = Plan("", compose_files=list(map(os.path.abspath, files)), named_path="" if is_listed else os.getcwd())
    return write_override(Path(folder), plan, [part])


def read_files():
    return {file: file.read_bytes() for file in Path().rglob("*") if file.is_file()}


def follow(override):
    """Run the steps, which must start the project, and change no file."""
    before = read_files()
    subprocess.run(["sh", "-c", override.steps_command], check=True, timeout=60)
    Path("started").unlink()
    assert before.items() <= read_files().items()


def be_refused(override):
    """Run the steps, which must fail without a trace. Return the commands that they advise."""
    before = read_files()
    done = subprocess.run(["sh", "-c", override.steps_command], stdout=subprocess.PIPE, text=True, timeout=60)
    assert done.returncode and read_files() == before
    return [line for line in done.stdout.splitlines() if line.startswith("  ")]


def follow_advice(override):
    (command,) = be_refused(override)
    subprocess.run(["sh", "-c", command], check=True, timeout=20)
    follow(override)


def resolve(*options, folder="."):
    done = subprocess.run([*Compose().program, *options, "config"], cwd=folder, check=True, stdout=subprocess.PIPE, timeout=60)
    return yaml.safe_load(done.stdout)["services"]["db"]


@with_any_compose
@pytest.mark.parametrize("file", ["compose.yaml", "deploy/docker-compose.yml"])
@pytest.mark.promise(name="usual-up")
def test_a_project_without_an_override_file_gets_one_that_outlasts_the_run_folder(compose, file):
    Path(file).parent.mkdir(exist_ok=True)
    Path("compose.yaml").rename(file)
    follow(write(file))
    shutil.rmtree("run")
    assert "full_page_writes=on" in str(resolve(folder=Path(file).parent)["command"])


@pytest.mark.parametrize(
    ("last", "variables", "options"),
    [
        ("compose.override.yaml", "", []),
        ("docker-compose.override.yml", "", []),
        ("prod.yaml", "COMPOSE_FILE=compose.yaml:prod.yaml", []),
        ("compose.yaml", "COMPOSE_FILE=compose.yaml", []),
        ("prod.yaml", "", ["-f", "compose.yaml", "-f", "prod.yaml"]),
        ("compose.yaml", "", ["-f", "compose.yaml"]),
    ],
)
@pytest.mark.promise(name="usual-up")
def test_any_other_project_is_left_alone_until_its_owner_has_added_the_fix(compose, last, variables, options):
    Path(".env").write_text(variables)
    write_compose(Path(), {"db": DB["db"] | LABELLED["db"]} if last == "compose.yaml" else LABELLED, last)
    follow_advice(write(*dict.fromkeys(["compose.yaml", last]), is_listed=bool(options)))
    service = resolve(*options)
    assert "full_page_writes=on" in service["command"] and service["labels"] == {"owner": "us"}


@pytest.mark.parametrize("is_in_owners_shell", [False, True])
def test_the_variable_of_the_owners_shell_counts_and_not_that_of_a_copy(compose, monkeypatch, is_in_owners_shell):
    with monkeypatch.context() as during_the_run:
        during_the_run.setenv("COMPOSE_FILE", "/copy/compose.json")
        override = write("compose.yaml")
    if is_in_owners_shell:
        monkeypatch.setenv("COMPOSE_FILE", "compose.yaml")
    (follow_advice if is_in_owners_shell else follow)(override)
    assert "full_page_writes=on" in resolve()["command"]


@pytest.mark.parametrize("compose", ["legacy"], indirect=True)
def test_compose_1_needs_the_fix_merged_into_the_file(compose):
    write_compose(Path(), LABELLED, "docker-compose.override.yml")
    override = write("compose.yaml", "docker-compose.override.yml")
    assert be_refused(override) == []
    fixed = yaml.safe_load(Path("run/fix.yaml").read_text())["services"]["db"]
    write_compose(Path(), {"db": LABELLED["db"] | fixed}, "docker-compose.override.yml")
    follow(override)


@pytest.mark.parametrize(
    ("name", "text"), [("docker-compose.override.yml", "services: {db: {user: us}}"), (".env", "COMPOSE_FILE=compose.yaml")]
)
def test_no_override_file_is_left_that_would_hide_a_later_one_or_be_ignored(compose, name, text):
    override = write("compose.yaml")
    Path(name).write_text(text)
    assert be_refused(override) == []


@pytest.mark.parametrize("first_file", ["compose.override.yaml", "run/fix.yaml"], ids=["found-later", "found-with-apply"])
def test_a_second_fix_joins_the_first(compose, first_file):
    follow(write("compose.yaml"))
    follow_advice(write("compose.yaml", first_file, change=RESTART, folder="second", is_listed=first_file.startswith("run")))
    service = resolve()
    assert "full_page_writes=on" in service["command"] and service["restart"] == "always"


def test_a_second_fix_is_not_applied_before_the_one_that_it_was_tested_with(compose):
    write("compose.yaml")
    assert be_refused(write("compose.yaml", "run/fix.yaml", change=RESTART, folder="second", is_listed=True)) == []
