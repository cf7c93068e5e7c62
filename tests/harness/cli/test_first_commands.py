"""`run`, `look` and `search` understand a Compose project in the same ways, and a near miss leads to a command that works."""

import os
import re
import shlex
from pathlib import Path

import pytest
import typer

from splitbrain.harness.check.explanations.copies import add_copy_facts
from splitbrain.harness.cli.app import app, main
from splitbrain.harness.cli.commands import look_command, run_command, search_command
from splitbrain.harness.cli.option_groups import ContainerOptions, LimitOptions, ProjectOptions
from splitbrain.harness.cli.plan_options import plan_from_options
from splitbrain.harness.clusters.docker.attached.attach import _in_project
from splitbrain.harness.clusters.docker.compose.labelled_files import describe_origin
from splitbrain.harness.clusters.docker.engine.engine import RUN
from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, ENV_FILES, PROJECT, WORKING_DIR
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.settings.set_up_values import open_set_up
from splitbrain.harness.run.preparation.project_selection import select_project
from splitbrain.harness.run.preparation.run_commands import format_look_command, list_project_options
from splitbrain.harness.store.plan import Plan, read_plan, write_plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.harness.store.results import make_error_results
from splitbrain.harness.testing import calls, scenarios

COMMANDS = ("run", "look", "search")
PLAIN = ["compose.yaml", "compose.override.yaml"]
SHARED = [name for group in (ProjectOptions, ContainerOptions, LimitOptions) for name in group.__struct_fields__]


@pytest.fixture(autouse=True)
def parse(tmp_path, monkeypatch):
    """Create a project, and return a function that gives the plan of a command line, or None if it is refused."""
    for name in (*PLAIN, "ci.yml", "ci.env", "db/docker-compose.yml", "db/ci.env", "etcd/compose.yaml", "odd/stack.yml", "src/main.py"):
        path = tmp_path / "shop" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("services:\n")
    monkeypatch.chdir(tmp_path / "shop")
    plans = []
    monkeypatch.setattr(run_command, "run_command", lambda *given: plans.append(plan_from_options(*given)))
    monkeypatch.setattr(look_command, "look_command", lambda plan, *_: plans.append(plan))
    monkeypatch.setattr(search_command, "search_command", lambda *given: plans.append(search_command._build_plan(*given)))
    return lambda line: None if main(shlex.split(line)) == 254 else plans.pop()


def list_files(plan):
    return list(map(os.path.relpath, plan.compose_files))


def find_command(text):
    return re.search(r"`splitbrain (.*?)`", text.partition("hint:")[2])[1]


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize(
    ("words", "files"),
    [
        *((words, PLAIN) for words in ("", ".", "compose.yaml", "--compose .", "--compose ../shop", "redis compose.yaml")),
        *((words, ["db/docker-compose.yml"]) for words in ("db", "db/", "--compose ./db", "--compose db/", "--compose db//")),
        ("./etcd", ["etcd/compose.yaml"]),
        ("-f compose.yaml", ["compose.yaml"]),
        ("-f compose.yaml --file ci.yml", ["compose.yaml", "ci.yml"]),
        ("--compose compose.yaml --compose ci.yml", ["compose.yaml", "ci.yml"]),
    ],
)
def test_a_file_or_folder_means_a_copy(parse, command, words, files):
    plan = parse(f"{command} {words.removeprefix('redis') if command == 'search' else words}")  # it has only one argument
    assert list_files(plan) == files and not plan.is_borrowed


@pytest.mark.parametrize(
    "line",
    [
        "run etcd",
        "search etcd",
        "run --compose src",
        "run --compose project:db",
        "look --label a=b",
        "look --ssh-hosts h1",
        "look redis://127.0.0.1/a.json",
        "run --compose ''",
        "run --containers ''",
        "run ''",
        "run --nodes 5",
    ],
)
def test_other_commands_start_no_copy(parse, line):
    assert not parse(line).compose_files


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("name", ["db", "My Shop"])
@pytest.mark.promise(name="path-is-copy")
def test_a_name_that_a_folder_has_too_is_refused_with_both_spellings(parse, capsys, command, name):
    Path(name).mkdir(exist_ok=True)
    Path(name, "docker-compose.yml").write_text("services:\n")
    assert parse(f"{command} --compose '{name}'") is None
    copy, running = re.findall(r"--compose ('.*?'|\S+)", capsys.readouterr().err.partition("hint:")[2])
    assert list_files(parse(f"{command} --compose {copy}")) == [f"{name}/docker-compose.yml"]
    attached = parse(f"{command} --compose {running}")
    assert attached.is_borrowed and attached.compose == name
    assert parse(shlex.join([command, *list_project_options(attached)])).compose == name


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("value", ["missing/", "src/", "project:", "project:db/", "project:compose.yaml"])
@pytest.mark.promise(name="path-is-copy")
def test_a_path_never_attaches(parse, command, value):
    assert parse(f"{command} --compose {value}") is None


@pytest.mark.parametrize("value", ["db/", "./db", "../db", "d/b", "/db"])
@pytest.mark.promise(name="path-is-copy")
def test_a_command_without_a_copy_takes_no_path_for_a_running_project(value):
    with pytest.raises(UsageError, match="no copy"):
        _in_project([{"Labels": {PROJECT: "db"}}], Plan("", compose=value).attach)


@pytest.mark.parametrize(
    ("compose", "selected"), [(Path("db/"), ("", ["db/docker-compose.yml"])), ("project:db", ("db", [])), ("db", None)]
)
@pytest.mark.promise(name="path-is-copy")
def test_scenarios_in_python_read_a_project_as_the_command_does(monkeypatch, compose, selected):
    seen = []

    def refuse(suite, plan, *_, **__):
        seen.append((plan.compose, list_files(plan)))
        raise UsageError("no consent")

    monkeypatch.setattr(scenarios, "validate_suite", lambda suite: None)
    monkeypatch.setattr(scenarios, "confirm_running_application", refuse)
    with pytest.raises(UsageError):
        scenarios.run_scenarios(compose=compose)
    assert seen == ([selected] if selected else [])


def test_a_stored_run_on_a_project_with_a_slash_stays_attached():
    write_plan(Plan("etcd", compose="db/"), Path("src/plan.toml"))
    plan = read_plan(Path("src/plan.toml"), of_run=True)
    assert plan.compose == "db" and plan.is_borrowed


def test_look_can_be_kept_from_building_also_where_a_run_suggests_it(parse):
    suggested = format_look_command(parse("run --offline"))
    assert parse(suggested.removeprefix("splitbrain ")).offline and not parse("look").offline


def test_a_run_folder_stays_one_even_with_a_compose_file():
    write_plan(Plan("etcd"), Path("db/plan.toml"))
    assert select_project({"target": "./db"}, {"target"}) == ({"target": "./db"}, {"target"})


@pytest.mark.costly
@pytest.mark.parametrize("name", SHARED)
def test_a_shared_option_has_the_same_declaration_and_effect_in_each_command(parse, name):
    values = {"compose": "shop", "file": "ci.yml", "env_file": "ci.env", "project_directory": "src", "read_as": "stack", "hosts": "3"}
    words = f"--{name.replace('_', '-')} {values.get(name, '2s' if name.startswith('max_') else 'a,b')}"
    commands, effects = typer.main.get_command(app).commands, []
    for command in COMMANDS:
        (parameter,) = (each for each in commands[command].params if each.name == name)
        plain, plan = parse(command), parse(f"{command} {words}")
        changes = {field: getattr(plan, field) for field in Plan.__struct_fields__ if getattr(plan, field) != getattr(plain, field)}
        changes.pop("seed", None)
        if "set_up" in changes:  # a command may seal it at once, or only when it is stored
            changes["set_up"] = open_set_up(changes["set_up"])
        assert changes
        effects.append((parameter.opts, parameter.help, parameter.default, changes))
    assert effects[0] == effects[1] == effects[2]


def test_limits_override_those_of_the_plan_of_a_search(parse):
    write_plan(Plan("etcd", max_loss="1s", max_outage="9s"), Path("mine.toml"))
    assert parse("search mine.toml --max-loss 5s").limits == {"max_loss": "5s", "max_outage": "9s"}


@pytest.mark.parametrize(
    ("folder", "line", "first"),
    [
        (".", "run --compose docker-compose.yml", "compose.yaml"),
        (".", "look redis compose.yml", "compose.yaml"),
        (".", "test compose.yaml", "compose.yaml"),
        (".", "-f ci.yml look", "ci.yml"),
        (".", "run api.toml", "compose.yaml"),
        ("odd", "search", "stack.yml"),
        ("src", "run", "../compose.yaml"),
        ("..", "look", "shop/compose.yaml"),
    ],
)
def test_a_near_miss_prints_a_command_that_works(parse, capsys, folder, line, first):
    Path("api.toml").write_text("port = 80\nwrite = {http='PUT /{key} {value}', ok=200}\nread = {http='GET /{key}', ok=200, missing=404}")
    os.chdir(folder)
    assert parse(line) is None
    assert list_files(parse(find_command(capsys.readouterr().err)))[0] == first


@pytest.mark.parametrize(("name", "files"), [("shop", PLAIN), ("db", ["db/docker-compose.yml"]), ("other", [])])
def test_a_project_that_is_not_running_leads_to_its_folder_and_never_to_a_copy(parse, name, files):
    with pytest.raises(UsageError) as error:
        _in_project([{"Labels": {PROJECT: "sb-abc123", RUN: "abc123"}}], Plan("", compose=name).attach)
    assert "sb-abc123" not in str(error.value)
    assert not files or list_files(parse(find_command(str(error.value)))) == files


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("run --fault kill", "--nemesis"),
        ("run --duration=5", "--time-limit"),
        ("search --duration 5", "--for"),
        ("run --time-limit 2T", "--time-limit"),
        ("run compose.yaml --compose shop", "--compose"),
        ("search redis compose.yaml", "--compose"),
        ("run -f shop", "shop does not exist"),
        ("run -f ''", "-f"),
        ("run . ci.yml", "folder"),
        ("run --env-file none.env", "none.env"),
        ("run --project-directory ci.env", "ci.env"),
        ("run --compose shop --env-file ci.env", "--env-file"),
        ("look --max-loss soon", "--max-loss"),
        ("search etcd --crash-points --max-loss 1s", "--max-loss"),
    ],
)
def test_a_mistake_is_named(parse, capsys, line, named):
    assert parse(line) is None
    assert named in capsys.readouterr().err


@pytest.mark.parametrize("command", COMMANDS)
def test_a_time_may_have_units(parse, command):
    assert [parse(f"{command} --time-limit {time}").time_limit for time in ("1m30s", "90", "9e1")] == [90] * 3


@pytest.mark.costly
@pytest.mark.parametrize(
    "lines", [("--help", "-h", "help"), ("run --help copy", "run -h copy", "help run copy"), ("spec --help", "spec -h", "help spec")]
)
def test_help_has_three_spellings(capsys, lines):
    ((code, page),) = {(main(line.split()), capsys.readouterr().out) for line in lines}
    assert code == 0 and page.startswith("Usage:")


def test_a_printed_command_and_a_replay_from_another_folder_have_the_same_source(parse):
    plan = parse("run redis -f compose.yaml --env-file ci.env --env-file db/ci.env --project-directory .")
    printed = [word for option, value in plan.compose_options.items() if value for word in (option, value)]
    assert parse(shlex.join(["run", *printed])).copy_source == plan.copy_source
    Path("src/events.jsonl").touch()
    store_plan(plan, Path("src/plan.toml"))
    stored = Path("src/plan.toml").read_text()
    assert os.getcwd() not in stored
    os.chdir("db")  # it has a ci.env too
    assert parse("run ../src/plan.toml").copy_source == plan.copy_source
    assert not parse("run ../src/plan.toml --compose shop").env_file
    Path("../src/plan.toml").write_text(stored.partition("\n")[2])  # now it is someone else's
    assert parse("run ../src/plan.toml --allow-code").copy_source == plan.copy_source


@pytest.mark.parametrize("field", [{"env_file": ["./ci.env"]}, {"project_directory": "./db"}])
def test_the_variables_and_folder_of_someone_elses_run_need_consent_with_ones_own_file(parse, field):
    Path("src/events.jsonl").touch()
    write_plan(Plan("redis", **field), Path("src/plan.toml"))
    assert parse("run src/plan.toml -f ci.yml") is None
    assert parse("run src/plan.toml -f ci.yml --allow-code")


@pytest.mark.parametrize(
    ("file", "env_file", "folder"),
    [
        ("{}/db/docker-compose.yml", "{}/ci.env", "."),
        ("{}/compose.yaml", "{}/db/ci.env", "."),
        ("db/docker-compose.yml", "ci.env", "db"),  # Compose 1 records what was typed
        ("db/docker-compose.yml", "db/ci.env", "db"),
    ],
)
def test_the_command_for_a_copy_has_what_the_original_was_started_with(parse, file, env_file, folder):
    labels = {CONFIG_FILES: file.format(os.getcwd()), ENV_FILES: env_file.format(os.getcwd()), WORKING_DIR: os.path.abspath(folder)}
    results = make_error_results("", "")
    results.coverage = {"faults": {"kill": {"withheld": "it has data"}}}
    add_copy_facts(results, Plan("redis", compose="shop"), Events([describe_origin(labels)]))
    source = parse(results.tested["copy_command"].removeprefix("splitbrain")).copy_source
    assert [*source.files, *source.env_files, source.folder] == list(map(os.path.abspath, labels.values()))


@pytest.mark.parametrize("settings", [{}, {"target": "db"}, {"target": "etcd"}, {"file": [Path("ci.yml")], "env_file": Path("ci.env")}])
def test_python_knows_when_it_must_remove_the_copy_of_a_killed_run(parse, monkeypatch, settings):
    def run_process(words, removes_copy):
        assert removes_copy == bool(parse(shlex.join(words[words.index("run") :])).compose_files)
        return 254, "", ""

    monkeypatch.setattr(calls, "_run_process", run_process)
    with pytest.raises(SetupError):
        calls.run(**settings)
