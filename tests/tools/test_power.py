"""The measurements without tuning count only safety anomalies, hide no miss, and keep versions and set-aside bugs apart."""

import importlib
import json
import sys
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]


@pytest.fixture
def bench(monkeypatch, tmp_path):
    """Return a function that imports a module of bench/. The modules' figures are in `tmp_path`."""
    monkeypatch.syspath_prepend(TOP / "bench")
    importlib.import_module("page")  # first, or the modules that it imports would keep the patched folder
    monkeypatch.setattr(sys, "argv", ["bench"])
    monkeypatch.setattr("evidence_blocks.FIGURES", tmp_path)
    monkeypatch.setattr("validation.FIGURES", tmp_path)
    return importlib.import_module


def make_try(bug, outcome, commit="new", method="default", seed=1, set_aside=False, broken=()):
    case = {"case": f"{method}, {bug}, seed {seed}, at {commit}", "commit": commit, "seed": seed, "jobs": 1, "load": 1.0}
    figures = {"outcome": outcome, "broken": list(broken), "first_s": 10.0 * seed, "wall_s": 40.0}
    return {**case, "method": method, "bug": bug, "set_aside": set_aside, **figures}


def write_rows(path, rows):
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))


@pytest.mark.parametrize(
    ("valid", "broken", "outcome"),
    [
        (False, ["lost-write"], "found"),
        (False, ["not-recovered", "nonlinearizable"], "found"),
        (False, ["not-recovered", "unexpected-exit"], "other"),
        (False, ["broken-invariant", "failed-assertion"], "other"),
        (True, [], "valid"),
        ("unknown", [], "unknown"),
        (None, [], "error"),
    ],
)
def test_only_a_safety_anomaly_counts_as_found(bench, valid, broken, outcome):
    assert bench("untuned").classify_verdict(valid, broken) == outcome


def test_a_resumed_measurement_repeats_only_the_cases_without_a_verdict(bench, tmp_path):
    untuned, measured = bench("untuned"), []
    options = untuned.build_parser("", "power", seeds=1, jobs=1).parse_args(["--store", str(tmp_path / "store")])

    def measure(outcome, folder):
        measured.append(outcome)
        return {"outcome": outcome, "run": str(folder / "run")}

    series = untuned.Series("power", options)
    for outcome in ("valid", "unknown", "error") * 2:
        series.run_case(outcome, 1, lambda folder, outcome=outcome: measure(outcome, folder))
    assert measured == ["valid", "unknown", "error", "error"]
    assert str(tmp_path) not in (tmp_path / "power.jsonl").read_text()


def test_a_stopped_build_starts_no_command(bench):
    builds = bench("builds")
    build = builds.Build("")
    build.stop()
    with pytest.raises(builds.Stopped):
        build.run("--version", timeout_s=60)


def test_set_aside_bugs_are_neither_selected_nor_named_without_the_option(bench):
    power = bench("power")
    parser = bench("untuned").build_parser("", "power", seeds=1, jobs=1)
    hidden = [power.name_bug(bug) for bug in power.list_bugs() if bug.set_aside]
    options = parser.parse_args([])
    options.set_aside = False
    assert hidden and not any(bug.set_aside for bug in power.select_bugs(options))
    options.names = ["no-such-bug"]
    with pytest.raises(SystemExit) as refusal:
        power.select_bugs(options)
    assert not set(hidden) & set(str(refusal.value).split(", "))


def test_unsafe_settings_do_not_enter_the_share_of_the_seeded_bugs(bench, tmp_path):
    pages = bench("power_pages")
    unsafe = make_try("no-fsync", "found", method="unsafe") | {"line": "quorum_store"}
    write_rows(tmp_path / "power.jsonl", [make_try("raft/a", "valid"), unsafe])
    shares = [line.split(" | ")[2] for line in pages.format_power() if line.startswith("| `")]
    assert shares == ["0 % (0 of 1)"]
    assert "| `quorum_store` | 1 of 1 | 10 s | 40 s |" in pages.format_unsafe_table([unsafe])


def test_the_shares_keep_versions_and_set_aside_bugs_apart(bench, tmp_path):
    pages = bench("power_pages")
    rows = [
        make_try("raft/a", "valid", commit="older"),
        make_try("raft/a", "found"),
        make_try("raft/a", "found", seed=2),
        make_try("raft/a", "unknown", seed=3),
        make_try("raft/b", "other", set_aside=True, broken=["not-recovered"]),
    ]
    write_rows(tmp_path / "power.jsonl", rows)
    assert [line for line in pages.format_power() if line.startswith("| `default`")] == [
        "| `default` | 1 open | 66 % (2 of 3) | 15 s | 40 s | 0 | 1 |",
        "| `default` | 1 set aside | 0 % (0 of 1) | - | - | 1 | 0 |",
    ]
    assert "`raft/b`" in " ".join(pages.format_power()), "no method found it"
    assert list(pages.format_bug_table(pages.read_current_power_rows()))[2:] == [
        "| `raft/a` | 2 of 3; 1 unknown |",
        "| `raft/b` (set aside) | 0 of 1; 1 not-recovered |",
    ]


@pytest.mark.parametrize(
    ("system", "outcome", "broken", "is_met"),
    [
        ("etcd", "valid", [], True),
        ("etcd", "other", ["not-recovered"], False),
        ("etcd", "unknown", [], False),
        ("redis", "found", ["lost-write"], True),
        ("redis", "found", ["stale-read"], False),
        ("redis", "valid", [], False),
    ],
)
def test_a_control_with_an_unexpected_verdict_fails_and_is_named(bench, system, outcome, broken, is_met):
    pages = bench("power_pages")
    rows = [{"system": system, "attached": True, "seed": 7, "load": 1.0, "outcome": outcome, "broken": broken, "codes": ["cut-short"]}]
    assert pages.meets_control_requirements(rows) == is_met
    assert ("seed 7" in " ".join(pages.format_control_table(rows))) != is_met
