"""A run ends when the user's schedule is done, and its rows have the true figures."""

import re
import tomllib

import pytest

from splitbrain.harness.cli.replay import Replay
from testkit.simulation.comparison import list_mismatches
from testkit.simulation.running import play
from testkit.simulation.stores import Store

SLOW = ("--rate", "10", "--healthy", "3")
CRASH = {"name": "crash", "at": 1, "fault": "kill", "target": "primary", "for": 3}


def test_a_chain_of_conditions_is_played_to_its_end_and_no_further(tmp_path):
    lines = [
        {"name": "skew", "at": 0.5, "fault": "clock", "target": "primary", "offset": "-30s", "for": 33},
        {"name": "cut", "at": 2, "fault": "partition", "target": "primary", "until": "primary-changed", "linger": 3, "for": 15},
        {"name": "crash", "when": "ops acknowledged > 50 since cut ends", "fault": "kill", "target": "primary", "for": 3},
    ]
    run = play(tmp_path, Store(), lines, None, *SLOW)
    assert run.results.valid is True and 33.5 < run.results.tested["seconds"] < 38
    assert [(row.names, bool(row.writes.down_s)) for row in run.results.availability] == [
        (["skew"], False),
        (["cut"], True),
        (["crash"], True),
    ]
    assert list_mismatches(run) == []
    recorded = tomllib.loads((run.folder / "schedule.toml").read_text())["line"]
    assert [line["name"] for line in recorded] == ["skew", "cut", "crash"]
    assert Replay(run.folder / "plan.toml", of_run=True).plan.time_limit == pytest.approx(run.results.tested["seconds"], abs=1.1)


@pytest.mark.costly
@pytest.mark.parametrize(("limit_s", "least_s", "most_s"), [(None, 5, 9), (12, 12, 12)])
def test_a_short_schedule_gets_the_operations_that_a_verdict_needs(tmp_path, limit_s, least_s, most_s):
    results = play(tmp_path, Store(), [CRASH], limit_s, *SLOW).results
    assert results.valid is True and least_s <= results.tested["seconds"] <= most_s


def test_what_two_faults_degrade_together_is_said_once(tmp_path):
    cut = {"name": "cut", "at": 1, "fault": "partition", "pairs": [["n1", "n2"]], "for": 6}
    skew = {"name": "skew", "at": 1, "fault": "clock", "for": 6}
    printed = play(tmp_path, Store(), [cut, skew], None).printed
    assert printed.count("failed requests") == 1 and "(cut and skew)" in printed


@pytest.mark.costly
def test_a_line_waits_for_its_condition_as_long_as_it_says(tmp_path):
    late = {"when": "ops acknowledged > 100000", "until": "40s", "fault": "pause", "for": 1}
    run = play(tmp_path, Store(), [CRASH, late], None, *SLOW)
    results, screen = run.results, run.printed[run.printed.index("UNKNOWN") :]
    assert screen.count("100000") == 1, "the cause is said once"
    (says,) = results.coverage["idle_lines"]
    assert float(re.search(r"between 0 s and (.*) s", says)[1]) == 40
    assert results.tested["seconds"] == pytest.approx(40, abs=1)
