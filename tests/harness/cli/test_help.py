"""Every command's help has a summary and examples that parse, fits 80 columns, and lists every option; errors have one prefix."""

import re
import shlex
import subprocess
import sys

import pytest
import typer

from splitbrain.harness.cli.app import app
from splitbrain.harness.cli.help_page import COMMAND_GROUPS, RARE_COMMAND_GROUPS
from splitbrain.harness.cli.main import GROUP_MODULES, build_app, main
from splitbrain.harness.cli.run_modes import MODES, TUNING_OPTIONS
from splitbrain.harness.core.errors import UsageError, format_error, strip_error_prefix
from splitbrain.harness.core.failures import list_failure_names

ROOT = typer.main.get_command(app)


def walk_commands(command, path=""):
    yield path, command
    for name, subcommand in getattr(command, "commands", {}).items():
        yield from walk_commands(subcommand, f"{path} {name}".strip())


COMMANDS = dict(walk_commands(ROOT))


@pytest.fixture
def read_help(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")

    def read(path, *mode):
        assert main([*path.split(), "--help", *mode]) == 0
        return capsys.readouterr().out

    return read


def parse_command_line(words):
    """Parse the arguments without running the command, and return its path. Raise if they are invalid."""
    command, path = ROOT, []
    while hasattr(command, "commands"):
        path.append(words[len(path)])
        command = command.commands[path[-1]]
    command.make_context(path[-1], words[len(path) :])
    return " ".join(path)


@pytest.mark.parametrize(("path", "mode"), [*((path, ()) for path in COMMANDS), *(("run", (mode,)) for mode in MODES)])
def test_examples_parse(read_help, path, mode):
    examples = read_help(path, *mode).partition("\nExamples:\n")[2].partition("\n\n")[0].splitlines()
    assert examples
    for example in examples:
        program, *words = shlex.split(example, comments=True)
        assert program == "splitbrain"
        assert parse_command_line(words).startswith(path.replace("maelstrom serve", "serve"))  # one command under two names


def test_example_with_unknown_option_would_fail():
    with pytest.raises(Exception, match="No such option"):
        parse_command_line(["run", "etcd", "--nemesys", "kill"])


@pytest.mark.parametrize("path", COMMANDS)
def test_help_is_plain_text_within_80_columns_and_lists_every_option(read_help, path):
    text = read_help(path, *(["all"] if path == "run" else []))
    assert text.isascii() and "\x1b" not in text and "None" not in text
    assert [line for line in text.splitlines() if len(line) >= 80 or line != line.rstrip()] == []
    options = [name for parameter in COMMANDS[path].params if parameter.param_type_name == "option" for name in parameter.opts]
    assert set(options) <= set(re.findall(r"[\w-]+", text))


def test_every_command_is_in_one_group_with_a_one_line_summary(read_help):
    grouped = [name for names in COMMAND_GROUPS.values() for name in names]
    rare = [name for names in RARE_COMMAND_GROUPS.values() for name in names]
    assert sorted(grouped + rare) == sorted(ROOT.commands)
    listing, _, ending = read_help("").partition(f"{next(iter(COMMAND_GROUPS))}:\n")[2].partition("Options:")
    assert set(rare) <= set(re.findall(r"[\w-]+", ending))
    assert [line.split()[0] for line in listing.splitlines() if line.startswith(" ")] == grouped


def test_run_lists_common_options_first_with_defaults(read_help):
    text = read_help("run", "all")
    headings = [line for line in text.splitlines() if line.endswith(":") and not line.startswith(" ")]
    assert headings[:5] == ["Examples:", "Arguments:", "Common options:", "Load:", "Faults:"]
    common = text.partition("Common options:")[2].partition("Load:")[0]
    assert "--time-limit SECONDS Duration of the faults (default: 30;" in " ".join(common.split())


@pytest.mark.parametrize("words", [(), ("etcd",)])
def test_run_has_the_usual_options_on_its_first_screen_and_then_names_the_modes(read_help, words):
    lines = read_help("run", *words).splitlines()
    assert len(lines) <= 52 and max(map(len, lines)) < 80
    first_screen = {line.split()[0] for line in lines[:36] if line}
    assert {"--compose", "--max-outage", "--max-loss", "--apply", "--accept", "--nemesis"} <= first_screen
    assert {"--schedule", "--workload"} <= {line.split()[0] for line in lines if line}
    assert [line.split()[0] for line in lines[-len(MODES) - 1 :]] == [*MODES, "all"]


@pytest.mark.parametrize("path", ["", "run"])
def test_the_first_example_is_plain_run(read_help, path):
    first = read_help(path).partition("\nExamples:\n")[2].splitlines()[0]
    assert shlex.split(first, comments=True) == ["splitbrain", "run"]


def test_the_page_on_copies_names_every_declared_failure(read_help):
    assert set(list_failure_names()) <= set(re.findall(r"[\w-]+", read_help("run", "copy")))


def list_described(text):
    return set(re.findall(r"^  (?:-\w, )?(-[\w-]+)", text, re.MULTILINE))


def test_each_option_of_run_is_described_either_with_the_tuning_or_with_the_rest(read_help):
    tuning, rest = (list_described(read_help("run", page)) for page in ("tuning", "all"))
    options = {max(each.opts, key=len) for each in COMMANDS["run"].params if each.param_type_name == "option"}
    assert tuning | rest == options | {"--help"} and not tuning & rest
    assert len(tuning) == len(TUNING_OPTIONS)
    assert {"--yes", "--yes-outside", "--allow", "--allow-code", "--allow-commands", "--restore", "--ssh-accept-new"} <= rest


@pytest.mark.parametrize(("mode", "option"), [("ssh", "--ssh-key"), ("url", "--max-traffic"), ("recording", "--shard")])
def test_a_mode_describes_its_own_tuning_and_only_names_the_general_one(read_help, mode, option):
    text = read_help("run", mode)
    assert option in list_described(text)
    assert "--no-html" in text and "--no-html" not in list_described(text)


def test_each_option_of_run_is_on_the_page_of_a_mode(read_help):
    shown = {mode: list_described(read_help("run", mode)) for mode in (*MODES, "all", "tuning")}
    named = {option for mode in MODES for option in re.findall(r"--[\w-]+", read_help("run", mode).partition("--help tuning")[2])}
    assert named.union(*(shown[mode] for mode in MODES)) == shown["all"] | shown["tuning"]
    for name, mode in MODES.items():
        assert set(re.findall(r"--\w[\w-]*", " ".join(mode.examples))) <= shown[name]
    for option, modes in {"--restore": {"recording"}, "--nodes": {"start", "ssh"}, "--context": {"pods", "scenarios"}}.items():
        assert {mode for mode in MODES if option in shown[mode]} == modes
    assert {mode for mode in MODES if "--yes" in shown[mode]} == {"recording", "scenarios", "containers", "pods", "url"}
    assert read_help("run", "URL") == read_help("run", "url")


@pytest.mark.parametrize("path", ["", "spec", "maelstrom"])
def test_group_without_a_command_prints_its_help_once(read_help, capsys, path):
    expected = read_help(path)
    assert main(path.split()) == 0
    assert capsys.readouterr().out == expected


def test_running_a_command_does_not_import_the_help_page():
    code = (
        "import sys; from splitbrain.harness.cli.main import main; main(['schema']); sys.exit(any('help_page' in m for m in sys.modules))"
    )
    assert subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, timeout=60).returncode == 0


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("convert", "error: missing argument 'IN'.\nhint: see `splitbrain convert --help`.\n"),
        ("run quorum_store --nodes 0", "error: --nodes 0 is too small.\nhint: give at least --nodes 1.\n"),
    ],
)
def test_errors_are_printed_with_prefix_and_hint(capsys, line, expected):
    assert main(line.split()) == 254
    assert capsys.readouterr().err == expected


def test_error_prefix_is_added_once_and_only_when_printing():
    message = str(UsageError("it failed", way_out="retry"))
    assert message == "it failed.\nhint: retry."
    assert format_error(format_error(message)) == "error: it failed.\nhint: retry."
    assert strip_error_prefix(f"run 7\n{format_error(message)}\n") == f"run 7\n{message}\n"


@pytest.mark.parametrize("name", sorted(set(ROOT.commands) - set(GROUP_MODULES)))
def test_only_the_invoked_command_is_built(name):
    assert list(typer.main.get_command(build_app([name])).commands) == [name]


def test_show_gives_option_descriptions_the_width_of_the_terminal(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    assert main(["show", "etcd"]) == 0
    options = capsys.readouterr().out.split("\n\n")[1]
    assert max(map(len, options.splitlines())) <= 80
    assert (
        "  reads=linearizable|serializable  (default: linearizable)\n"
        "      read consistency. serializable: each member answers from its local state,\n"
    ) in options
