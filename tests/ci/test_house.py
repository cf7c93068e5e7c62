"""Tests the lint rules against import cycles and edits of a verdict (.ci/house.py), on small trees."""

from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

import pytest

IMPORT = "from splitbrain.checkers.{} import name"


@pytest.fixture
def lint(tmp_path):
    """Return a function that writes files into a package, and returns their problems."""
    spec = spec_from_file_location("house", Path(__file__).parents[2] / ".ci" / "house.py")
    house = module_from_spec(spec)
    spec.loader.exec_module(house)
    house.TOP = tmp_path

    def find_problems(sources, package="checkers"):
        house._read.cache_clear()
        paths = [tmp_path / package / name for name in sources]
        for path, source in zip(paths, sources.values(), strict=True):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f'"""A module."""\n{source}\n')
        return [*(problem for path in paths for problem in house.find_problems(path)), *house.find_import_cycle(paths)]

    return find_problems


def test_packages_may_not_import_each_other_even_through_different_files(lint):
    sources = {"a/low.py": "", "a/high.py": "", "b/middle.py": IMPORT.format("a.low")}
    assert lint(sources) == []
    (problem,) = lint({**sources, "a/high.py": f"def f():\n    {IMPORT.format('b.middle')}"})
    assert "circle" in problem and "splitbrain.checkers.a " in problem and "splitbrain.checkers.b " in problem


def test_taking_a_sample_counts_as_importing_the_arrays(lint):
    sources = {"a/checker.py": 'take_sample("a", history)', "a/arrays.py": ""}
    assert lint(sources) == []
    (problem,) = lint({**sources, "a/arrays.py": IMPORT.format("a.checker")})
    assert "circle" in problem and "splitbrain.checkers.a.arrays" in problem


def test_an_import_may_not_be_hidden(lint):
    assert lint({"a/checker.py": 'import_module("numpy")'}) == []
    (problem,) = lint({"a/checker.py": 'import_module("splitbrain.checkers.b")'})
    assert problem.startswith("checkers/a/checker.py:2: use an import statement")


def test_long_code_is_no_problem(lint):
    assert lint({"a/checker.py": "def check():\n" + "    pass\n" * 600}) == []


@pytest.mark.parametrize(
    "body",
    [
        "plan.nodes = 1",
        "setup.plan.nodes, other = 1, 2",
        "given.rate += 1",
        "plan.target_options['T'] = 1",
        "del setup.plan.target_options['T']",
        "plan.nemesis.append('kill')",
        "setattr(plan, 'nodes', 1)",
        "locate_files(plan)",
        "same = setup.plan; same.nodes = 1",
        "shallow = replace(plan); shallow.target_options |= {'T': 1}",
        "plan = Plan('etcd'); plan = set_up(plan).plan; plan.nodes = 1",
    ],
)
def test_a_plan_that_was_given_may_not_be_edited(lint, body):
    (problem,) = lint({"a/low.py": f"def f(plan, setup, given: Plan):\n    {body}"})
    assert problem.startswith("checkers/a/low.py:3: do not edit a plan")


@pytest.mark.parametrize(
    "body",
    [
        "return replace(plan, nodes=1)",
        "plan = replace(plan); plan.nodes = 1",
        "plan = read_plan(path); plan.nemesis.append('kill'); locate_files(plan)",
        "self.plan = plan; results.nodes = plan.nodes",
    ],
)
def test_a_function_may_edit_a_plan_that_it_has_made(lint, body):
    assert lint({"a/low.py": f"def f(plan):\n    {body}"}) == []


@pytest.mark.parametrize(
    ("statement", "is_allowed"),
    [
        ("results.valid = True", False),
        ("row.valid, row.reasons = 'unknown', []", False),
        ("row.valid = True if is_accepted else results.valid", False),
        ("return replace(results, valid='unknown')", False),
        ("return Results(1, path, not violations)", False),
        ("results.valid = decide(rulings).valid", True),
        ("row.valid, row.counts = results.valid, {}", True),
        ("return Results(1, path, None, error=error)", True),
        ("verdict.valid = 'unknown'", True),
    ],
)
def test_a_verdict_must_come_from_a_decision(lint, statement, is_allowed):
    assert len(lint({"a.py": f"def f():\n    {statement}"}, "harness")) == (0 if is_allowed else 1)


@pytest.mark.parametrize(
    ("file", "source", "is_rejected"),
    [
        ("run/steps.py", 'is_special = program == "kafka"', True),
        ("run/steps.py", 'FOLDERS = {"mysqld": "/var/lib/data"}', True),
        ("run/steps.py", "password = variables[REDIS_PASSWORD]", True),
        ("run/steps.py", 'hint = "name a target, such as etcd"  # or Redis', False),
        ("run/steps.py", "redistribute(consulted)", False),
        ("core/secrets/password_syntax.py", 'PROGRAMS = ["redis-cli"]', False),
    ],
)
def test_only_listed_files_of_the_harness_may_name_a_system_in_their_code(lint, file, source, is_rejected):
    assert bool(lint({file: source}, "harness")) is is_rejected
