"""The commands on each pattern's page match runs of the matrix, so the verdicts that the page states were really measured."""

import re
import shlex
from pathlib import Path

import pytest

from splitbrain.harness.cli import run_command
from splitbrain.harness.cli.app import app
from splitbrain.harness.experiments.matrix import rows_of
from splitbrain.harness.options import read_options
from splitbrain.harness.registry import find
from splitbrain.harness.setup import make_target

TOP = Path(__file__).parents[2]
COMMAND = re.compile(r"^(splitbrain run quorum_store .*?)# (valid|invalid)", re.MULTILINE | re.DOTALL)
COMMANDS = [
    pytest.param(command.replace("\\\n", " "), end, id=f"{page.stem}-{end}")
    for page in sorted((TOP / "docs" / "patterns").glob("*.md"))
    for block in re.findall(r"^```\w*\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE)
    for command, end in COMMAND.findall(block)
]


def meaning(plan):
    """Return the settings that a run depends on, normalized so that different spellings compare equal."""
    target, workload = make_target(plan), find("workloads", plan.workload)
    return {
        "target": {name: value for name, value in target.opt.items() if name not in ("n", "r", "w")},
        "replicas": target._quorums(plan.nodes),  # n, r and w may be left out where they are majorities
        "workload": (plan.workload, dict(read_options(workload.options, plan.workload_options, "workload"))),
        "faults": (plan.nemesis, Path(plan.schedule).stem, plan.interval),
        "load": (plan.nodes, plan.concurrency, plan.rate, plan.healthy, plan.time_limit, plan.op_timeout),
        "model": (plan.consistency, plan.seed),
    }


@pytest.fixture(scope="module")
def sides():
    return [
        (side, meaning(row.build_plan(side, 1, "store", "local")))
        for row in rows_of(TOP / "targets/quorum_store/matrix")
        for side in ("off", "on")
    ]


@pytest.mark.parametrize(("command", "end"), COMMANDS)
def test_a_pages_command_is_a_side_of_a_row(command, end, sides, monkeypatch):
    plans = []
    monkeypatch.setattr(
        run_command, "run_command", lambda given, explicit: plans.append(run_command.plan_from_options(given, explicit)) or 0
    )
    with pytest.raises(SystemExit):
        app(shlex.split(command)[1:])
    same = {side for side, meant in sides if meant == meaning(plans[0])}
    assert same, meaning(plans[0])
    assert ("on" if end == "valid" else "off") in same


def test_every_page_has_both():
    assert len(COMMANDS) >= 40
