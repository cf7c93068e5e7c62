"""Whole assessments of replicated projects, held against the labels in bench/assessment.toml."""

import json
import tomllib
from pathlib import Path

import pytest

from splitbrain.harness.core.failures import list_failure_names
from testkit.harness.copies import assert_nothing_remains, run_splitbrain
from testkit.harness.official_images import build_stand_in
from tests.ci.retries import WrongVerdict

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.long, pytest.mark.timing, pytest.mark.timeout(1200)]
TOP = Path(__file__).parents[4]
CASES = tomllib.loads((TOP / "bench" / "assessment.toml").read_text())


def assess(folder, file, case):
    """Play all rows, compare them with the case's labels, and return them by name."""
    with assert_nothing_remains():
        done = run_splitbrain(folder, "run", "--compose", file, "--nemesis", "assess")
    results = json.loads((folder / "store/latest/results.json").read_text())
    rows = {row["failure"]: row for row in results["assessment"]}
    (label,) = CASES[case]["services"]
    missed = [name for name, row in rows.items() if row["valid"] is True and name in label["must"]]
    false_alarms = [name for name, row in rows.items() if row["valid"] is False and name not in label["must"] + label["may"]]
    if missed or false_alarms:
        raise WrongVerdict(f"missed: {missed}; false alarms: {false_alarms}")
    assert list(rows) == [name for name in list_failure_names() if name != "controller-kill"]
    assert [name for name, row in rows.items() if row["valid"] == "unknown" or None in (row["lost"], row["writes_down_s"])] == []
    assert done.returncode == 1
    return rows


@pytest.mark.parametrize("down_after_ms", [pytest.param(1000, marks=pytest.mark.smoke), pytest.param(5000, marks=pytest.mark.gate)])
def test_redis_with_sentinel(tmp_path, down_after_ms):
    text = (TOP / CASES["example-sentinel"]["path"]).read_text()
    text = text.replace("image: redis", f"image: {build_stand_in('redis')}")
    text = text.replace("down-after-milliseconds main 5000", f"down-after-milliseconds main {down_after_ms}")
    (tmp_path / "compose.yaml").write_text(text)
    rows = assess(tmp_path, "compose.yaml", "example-sentinel")
    assert rows["primary-kill"]["new_primary"]
    assert rows["primary-kill"]["writes_down_s"] >= 0.9 * down_after_ms / 1000
    assert "appendonly" in (tmp_path / "store/latest/fix.yaml").read_text()


@pytest.mark.gate
def test_postgres_with_patroni(tmp_path):
    rows = assess(tmp_path, TOP / CASES["example-patroni"]["path"], "example-patroni")
    assert rows["primary-kill"]["new_primary"]
    assert rows["primary-isolation"]["lost"] > 0
