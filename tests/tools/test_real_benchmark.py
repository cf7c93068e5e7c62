"""The benchmark of real versions counts only investigated bugs, shows every miss, and does not overload the machine."""

import importlib
import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest


@pytest.fixture
def bench(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).resolve().parents[2] / "bench")
    return importlib.import_module


def test_the_list_has_ten_versions_and_at_most_two_of_a_system(bench):
    systems = Counter(name.partition("-")[0] for name in bench("real_cases").VERSIONS)
    assert systems.total() >= 10 and max(systems.values()) <= 2


def test_each_finding_explains_stored_invalid_runs(bench):
    pages = bench("real_pages")
    invalid = {row["case"] for row in pages.read_rows("real") if row["outcome"] in pages.INVALID}
    for finding in pages.read_real_findings().values():
        assert finding["runs"] and set(finding["runs"]) <= invalid
        assert finding["label"] in ("bug", "documented", "false alarm", "unexplained")


def test_only_investigated_bugs_count_and_each_counts_once(bench, monkeypatch, tmp_path):
    pages = bench("real_pages")
    monkeypatch.setattr("evidence_blocks.FIGURES", tmp_path)
    assert not pages.describe_real_bugs()
    names = list(pages.VERSIONS)
    common = {"part": "bugs", "commit": "new", "seed": 1, "first_s": 70, "wall_s": 90, "mean_load": 1}
    rows = [{**common, "case": name, "name": name, "outcome": "found" if name in names[:4] else "valid"} for name in names]
    (tmp_path / "real.jsonl").write_text("\n".join(map(json.dumps, rows)))
    (tmp_path / "real_findings.toml").write_text(f"a = {{label='bug', runs={names[:2]}}}\nb = {{label='false alarm', runs={names[2:3]}}}")
    table = "\n".join(pages.format_real_bugs())
    assert f"| 1 | 2 of {len(names)} | 0 |" in table
    assert table.count("not investigated") == 1 and table.count("| VALID |") == len(names) - 4
    assert f"2 of {len(names)}" in pages.describe_real_bugs()


def test_a_newer_run_replaces_only_its_seed_and_inherits_no_finding(bench, monkeypatch, tmp_path):
    pages = bench("real_pages")
    monkeypatch.setattr("evidence_blocks.FIGURES", tmp_path)
    common = {"part": "bugs", "outcome": "found", "first_s": 70, "wall_s": 90, "mean_load": 1}
    rows = [
        {**common, "case": f"{name} at {commit}", "name": name, "seed": seed, "commit": commit}
        for seed, commit in ((1, "replaced"), (2, "older"), (1, "new"))
        for name in pages.VERSIONS
    ]
    (tmp_path / "real.jsonl").write_text("\n".join(map(json.dumps, rows)))
    name = rows[0]["name"]
    findings = (f"{commit} = {{label='bug', evidence='', runs=['{name} at {commit}']}}" for commit in ("replaced", "older"))
    (tmp_path / "real_findings.toml").write_text("\n".join(findings))
    assert f" 1 of {2 * len(pages.VERSIONS)}" in pages.describe_real_bugs()
    assert {row["commit"] for row in pages.read_part("bugs")} == {"older", "new"}
    assert [name for row in pages.read_part("bugs") for name in row["findings"]] == ["older"]


@pytest.mark.parametrize(("load", "is_admitted"), [(3.9, True), (4.0, False)])
def test_only_the_first_job_starts_on_a_busy_machine(bench, monkeypatch, load, is_admitted):
    module = bench("admission")
    monkeypatch.setattr(module, "SPACING_S", 0)
    monkeypatch.setattr("os.getloadavg", lambda: (load, 0, 0))
    admission = module.Admission(4, 60 if is_admitted else 0.4)

    def run_second():
        with admission.admit():
            pass

    with admission.admit(), ThreadPoolExecutor() as pool:
        assert isinstance(pool.submit(run_second).exception(), type(None) if is_admitted else module.TimeIsUp)
