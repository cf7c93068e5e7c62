"""The options that a user's target, workload, fault and checker declare reach them, and are validated."""

import json
import tomllib
from pathlib import Path

import pytest

from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.cli.app import main
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import load_fault_class
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.registry import find
from splitbrain.nemeses.delay import Delay
from splitbrain.nemeses.schedule.parameters import parse_parameters
from splitbrain.nemeses.schedule.random_values import OneOf, ValueRange
from tests.harness.runs import splitbrain

EXTENSIONS = Path(__file__).with_name("extensions")
PLAN = """
target = "./target.py"
workload = "./inbox.py"
own_faults = ["./doze.py"]
schedule = "./faults.toml"
healthy = 1
time_limit = 3
rate = 30
"""
SCHEDULE = '[[line]]\nat = "500ms"\nfor = "500ms"\nfault = "doze"\ntarget = "n2"\ndepth = "deep"\nwait = "200ms"\n'


@pytest.fixture
def folder(tmp_path, monkeypatch):
    for file in EXTENSIONS.glob("*.txt"):
        (tmp_path / file.with_suffix(".py").name).write_text(file.read_text())
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.cluster
@pytest.mark.timing
def test_one_of_each_kind_works_in_a_run_with_its_options(folder):
    (folder / "plan.toml").write_text(PLAN)
    (folder / "faults.toml").write_text(SCHEDULE)
    done = splitbrain("run", "plan.toml", "-o", "catch_up=yes", "-w", "first=500", "--json", "--no-html")
    assert done.returncode == 0, done.stdout + done.stderr
    run = Path(json.loads(done.stdout)["path"])
    ops = [json.loads(line) for line in (run / "history.jsonl").read_text().splitlines()[1:]]
    assert min(op["value"] for op in ops if op["f"] == "deliver") == 500
    assert [op["value"]["params"] for op in ops if (op["f"], op["type"]) == ("doze", "ok")] == [{"depth": "deep", "wait": 0.2, "snores": 1}]
    (line,) = tomllib.loads((run / "schedule.toml").read_text())["line"]
    assert (line["depth"], line["wait"], "snores" in line) == ("deep", "200ms", False)
    assert [splitbrain("check", run, "-o", f"also={message}").returncode for message in (500, 499)] == [0, 1]


@pytest.mark.parametrize(
    ("name", "says"),
    [
        ("target", "catch_up=bool  (default: false)"),
        ("inbox", "first=int  (default: 0)"),
        ("doze", "depth=light|deep  (default: light)"),
        ("doze", "snores=int from 1 to 9  (default: 1)"),
        ("doze", "wait=time from 0 s to 1 s"),
    ],
)
def test_show_lists_their_options(folder, capsys, name, says):
    assert main(["show", f"./{name}.py"]) == 0
    assert says in capsys.readouterr().out


def test_a_faults_options_are_enforced(folder):
    doze = find("faults", "./doze.py")()
    given = {"depth": "light|deep", "wait": "0.25T", "snores": "2..4"}
    assert parse_parameters(doze, given, "here", 2.0) == {"depth": OneOf(("light", "deep")), "wait": 0.5, "snores": ValueRange(2, 4, True)}
    for name, value, says in [("depth", "light|x", "not a valid value"), ("wait", "2s", "out of range"), ("snores", "x", "not a number")]:
        with pytest.raises(UsageError, match=f"here: {name} = .* is {says}"):
            parse_parameters(doze, {name: value}, "here", 2.0)


def test_a_subclass_of_a_built_in_fault_extends_its_options():
    options = {**Delay.options, "delay": Delay.options["delay"]._replace(default="2s"), "more": Option(1, "")}
    assert type("Slower", (Delay,), {"options": options}).params == {**Delay.params, "delay": "2s", "more": 1}


@pytest.mark.parametrize(
    ("name", "line"),
    [("doze", 'Doze.params = {"depth": "deep"}'), ("rules", 'NothingMissing.options = {"also": "only a line of help"}')],
)
def test_an_option_that_is_declared_in_another_way_is_refused_and_not_ignored(folder, name, line):
    (folder / "other.py").write_text(f"{(folder / f'{name}.py').read_text()}\n\n{line}\n")
    with pytest.raises(UsageError, match="option") as refused:
        load_fault_class("./other.py") if name == "doze" else make_checker(CheckerSpec("./other.py"), CheckRequest())
    assert "sb.Option" in refused.value.way_out


@pytest.mark.parametrize("line", ['ranges = {"delay": (0, 9)}', 'choices = {"delay": ("1s",)}', 'times = {"delay"}'])
def test_a_fault_that_limits_an_inherited_option_in_another_way_is_refused(folder, line):
    (folder / "other.py").write_text(f"from splitbrain.nemeses.delay import Delay\n\nclass Slower(Delay):\n    {line}\n")
    with pytest.raises(UsageError, match=f"Slower defines `{line.split()[0]}`") as refused:
        load_fault_class("./other.py:Slower")
    assert "sb.Option" in refused.value.way_out


def test_a_checkers_untyped_option_takes_any_value_and_keeps_the_constructors_default(folder):
    spec = CheckerSpec("./rules.py")
    assert [make_checker(spec, CheckRequest(options=given)).also for given in ({}, {"also": 3}, {"also": [1]})] == [None, 3, [1]]


def test_a_checkers_option_is_validated_and_supplies_the_default(folder):
    declared = '{"also": sb.Option(7, "help", bounds=(0, 9))}'
    text = (folder / "rules.py").read_text().replace("also=None", "also")
    (folder / "new.py").write_text(f"{text}\n\nNothingMissing.options = {declared}\n")
    spec = CheckerSpec("./new.py")
    assert [make_checker(spec, CheckRequest(options=given)).also for given in ({}, {"also": 3})] == [7, 3]
    with pytest.raises(UsageError, match="option also=10 is out of range"):
        make_checker(spec, CheckRequest(options={"also": 10}))
