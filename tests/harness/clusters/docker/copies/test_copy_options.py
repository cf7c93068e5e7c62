"""What `--compose FILE` decides before Docker is involved: its files, its images' tags, which commands it refuses, and replays."""

import os
import shlex
import signal

import pytest

from splitbrain.harness.check.explanations.copies import add_copy_facts
from splitbrain.harness.cli.commands import run_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.cli.replay import Replay
from splitbrain.harness.clusters.docker.cleanup.marker import FOLDER_LABEL, remove_private_folder
from splitbrain.harness.clusters.docker.compose.labelled_files import find_compose_files
from splitbrain.harness.clusters.docker.copies.isolation.images import REPOSITORY, retag_builds
from splitbrain.harness.clusters.docker.copies.isolation.user_commands import Original, refuse_commands_on_original
from splitbrain.harness.clusters.docker.engine.engine import RUN
from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, WORKING_DIR
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import ComposeFiles
from splitbrain.harness.core.util.interrupts import defer_first_interrupt
from splitbrain.harness.store.plan import Plan, locate_compose_files, plan_from_mapping, write_plan
from splitbrain.harness.store.results import make_error_results
from splitbrain.harness.store.schedule_commands import read_command_lines

ORIGINAL = Original("shop", ("mongo1", "mongo2", "shop-web-1", "shop_data"), ("/srv/shop/compose.yaml",), ("27017",))


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("compose.yaml", "compose.override.yaml", "ci.yml", "db", "a,b.yaml"):
        (tmp_path / name).touch()


def read_option(value):
    plan = Plan("", compose=value)
    locate_compose_files(plan)
    return plan


@pytest.mark.parametrize(
    ("value", "names"),
    [
        ("compose.yaml", ["compose.yaml", "compose.override.yaml"]),
        ("compose.yaml,", ["compose.yaml"]),
        ("compose.yaml,ci.yml", ["compose.yaml", "ci.yml"]),
        ("ci.yml", ["ci.yml"]),
        ("./db", ["db"]),
        ("a,b.yaml", ["a,b.yaml"]),
        ("missing.YAML", ["missing.YAML"]),
    ],
)
def test_files_mean_a_copy_and_are_printed_with_the_same_meaning(value, names):
    plan = read_option(value)
    assert plan.compose_files == list(map(os.path.abspath, names))
    assert plan.attach and not plan.attach.compose and not plan.is_borrowed
    assert read_option(plan.compose_options["--compose"]).compose_files == plan.compose_files


@pytest.mark.parametrize("value", ["db", "My.Shop"])
def test_a_project_name_attaches_even_if_a_file_has_it(value):
    plan = read_option(value)
    assert (plan.attach.compose, plan.compose_files, plan.is_borrowed) == (value, [], True)


def test_a_plan_file_cannot_pass_a_running_project_off_as_a_copy():
    plan = plan_from_mapping({"target": "redis", "compose": "shop", "compose_files": ["ci.yml"], "copy": {"project": "shop"}}, "")
    assert plan.copy is None and plan.is_borrowed
    locate_compose_files(plan)
    assert plan.is_borrowed and not plan.attach.source


def test_repeated_files_add_up(monkeypatch):
    seen = {}
    monkeypatch.setattr(run_command, "run_command", lambda options, explicit: seen.update(options))
    main(["run", "--compose", "compose.yaml", "--compose=ci.yml"])
    assert seen["compose"] == "compose.yaml,ci.yml"


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("run --compose nosuch.yaml", "nosuch.yaml"),
        ("look --compose ci.yml,nosuch.yaml", "nosuch.yaml"),
        ("run --compose shop --set-up true", "--set-up"),
        ("run --compose ci.yml --nemesis kil", "kil"),
        ("run --compose ci.yml --label a=b", "--label"),
        ("run --compose ci.yml --record --allow pay.example", "--allow"),
    ],
)
def test_mistakes_are_refused_before_compose_runs(line, named, capsys, monkeypatch):
    monkeypatch.setenv("PATH", "")
    assert main(line.split()) == 254
    assert named in capsys.readouterr().err


@pytest.mark.parametrize(
    "command",
    [
        "docker exec mongo1 mongosh",
        "sleep 1 && sudo /usr/bin/docker exec -it \\\n 'mongo2' true",
        "docker cp dump mongo1:/tmp",
        "docker restart shop_web_2",
        "docker run -v shop_data:/data image",
        "for node in mongo1 mongo2; do docker restart $node; done",
        "for i in 1 2; do docker restart mongo$i; done",
        "docker compose -p shop down",
        "docker-compose --project-name=shop down",
        "docker compose -pshop down",
        "docker compose -p $NAME down",
        "docker --context default compose -p shop down",
        "docker compose --profile a -f ../shop/compose.yaml up -d",
        "COMPOSE_PROJECT_NAME=shop docker compose down",
        "docker kill $(docker ps -qf label=com.docker.compose.project=shop)",
        "mongosh mongodb://localhost:27017/",
        "mongosh --port 27017",
    ],
)
def test_a_command_or_script_that_names_the_original_is_refused(command, tmp_path):
    (tmp_path / "form.sh").write_text(f"#!/bin/sh\n{command}\n")
    for text in (command, "sh ./form.sh"):
        with pytest.raises(UsageError):
            refuse_commands_on_original([text], ORIGINAL)


@pytest.mark.parametrize(
    "command",
    [
        "docker compose exec -T mongo1 mongosh shop --host mongo2 -p shop localhost:27017",
        """docker compose exec -T mongo1 mongosh --eval 'rs.initiate({members: [{host: "localhost:27017"}]})'""",
        "for node in mongo1 mongo2; do docker compose restart $node; done",
        'docker compose -p "$COMPOSE_PROJECT_NAME" -f "$COMPOSE_FILE" up -d',
        "docker exec $SPLITBRAIN_NAME ping mongo2",
        "mongosh --host $SPLITBRAIN_ADDRESS --port 27017 shop",
        "# docker exec mongo1 true\ncurl localhost:9",
    ],
)
def test_a_command_on_the_copy_is_allowed(command):
    refuse_commands_on_original([command], ORIGINAL)


def test_commands_are_found_in_episodes_too(tmp_path):
    (tmp_path / "s.toml").write_text('line = [{fault = "command", run = "a"}]\n[[episode]]\nline = [{fault = "command", run = "b"}]')
    assert [line["run"] for line in read_command_lines("s.toml")] == ["a", "b"]


def test_builds_never_use_a_tag_of_the_user():
    services = {
        "a": {"build": {"context": "/x", "tags": ["mine:2"], "cache_to": ["x"]}, "image": "mine"},
        "b": {"build": {"context": "/x"}},
        "c": {"image": "mine:latest"},
        "d": {"build": {"context": "/x", "args": {"V": "2"}}},
        "e": {"image": "other"},
    }
    first, second = retag_builds(services)
    assert [service["image"] for service in services.values()] == [first, first, first, second, "other"]
    assert first.startswith(REPOSITORY) and services["a"]["build"] == {"context": "/x"}


@pytest.mark.parametrize(("set_up", "own_file", "is_refused"), [("", "", True), ("true", "ci.yml", True), ("", "ci.yml", False)])
def test_the_copy_of_someone_elses_run_needs_consent(tmp_path, set_up, own_file, is_refused):
    write_plan(Plan("redis", compose_files=["./compose.yaml"], set_up=set_up), tmp_path / "plan.toml")
    replay = Replay(tmp_path / "plan.toml", of_run=True)
    replay.plan.compose = own_file
    if is_refused:
        with pytest.raises(UsageError, match="--allow-code"):
            replay.confirm(allow_code=False)
    replay.confirm(allow_code=is_refused)


@pytest.mark.parametrize("withheld", ["it has data", ""])
def test_a_withheld_fault_leads_to_the_command_for_a_copy(tmp_path, withheld):
    files = find_compose_files({CONFIG_FILES: f"elsewhere/compose.yaml,{tmp_path}/ci.yml", WORKING_DIR: str(tmp_path)})
    results = make_error_results("", "")
    results.coverage = {"faults": {"kill": {"withheld": withheld}}}
    plan = Plan("redis", compose="shop", nemesis=["pause"], chosen_faults=["pause", "kill"], via="proxy")
    add_copy_facts(results, plan, Events([ComposeFiles(files)]))
    expected = "splitbrain run redis --compose compose.yaml,ci.yml --via proxy --nemesis default" if withheld else ""
    assert shlex.split(results.tested.get("copy_command", "")) == expected.split()


def test_heal_removes_no_other_folder_that_a_label_names(tmp_path):
    assert remove_private_folder("abc123", [{RUN: "abc123", FOLDER_LABEL: str(tmp_path)}, {RUN: "abc123"}]) == []
    assert (tmp_path / "ci.yml").exists()


@pytest.mark.parametrize(("presses", "finishes"), [(1, True), (2, False)])
def test_only_a_second_interrupt_abandons_the_removal(presses, finishes, request):
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, previous))
    finished = []

    def clean_up():
        for _ in range(presses):
            signal.raise_signal(signal.SIGINT)
        finished.append(True)

    with pytest.raises(KeyboardInterrupt), defer_first_interrupt():
        clean_up()
    assert bool(finished) == finishes
