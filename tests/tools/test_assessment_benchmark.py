"""The benchmark of assessments notices a wrong table, and its probe a wrong figure."""

import importlib
from pathlib import Path

import pytest

BENCH = Path(__file__).resolve().parents[2] / "bench"


@pytest.fixture
def load(monkeypatch):
    monkeypatch.syspath_prepend(BENCH)
    return importlib.import_module


def build_row(failure, **changes):
    service = {"service": "redis", "target": "redis", "nodes": 1}
    figures = {"valid": True, "lost": 0, "loss_s": None, "writes_down_s": 5.0, "findings": [], "names_risk": False}
    return {**service, "failure": failure, **figures, "printed_s": 9.0, "agrees": {"loss": True}, **changes}


def judge(load, case, **power_cut):
    rows = [build_row(failure) for failure in ("primary-stop", "primary-kill", "primary-isolation")]
    rows.append(build_row("power-cut") | power_cut)
    return load("assessment").judge_table(load("assessment_cases").read_cases()[case], rows)


@pytest.mark.parametrize("valid", [True, False, "unknown"])
def test_a_verdict_must_match_its_label(load, valid):
    assert judge(load, "example-sound", valid=valid)["passed"] == (valid is True)
    assert judge(load, "example-weak", valid=valid)["passed"] == (valid is False)


@pytest.mark.parametrize("change", [{"failure": "primary-kill"}, {"lost": None}, {"nodes": 2}, {"agrees": {"outage": False}}])
def test_an_incomplete_or_disputed_table_is_a_miss(load, change):
    assert not judge(load, "example-sound", **change)["passed"]


@pytest.mark.parametrize(
    ("change", "disputed"),
    [
        ({}, []),
        ({"writes_down_s": 1.0}, ["outage"]),
        ({"loss_s": 9.0}, ["loss"]),
        ({"loss_s": None}, ["loss"]),
        ({"lost": 0, "loss_s": None}, ["loss"]),
    ],
)
def test_the_probe_disputes_wrong_figures(load, change, disputed):
    probe = load("assessment_probe")
    figures = probe.summarize_writes({1: 0.0, 2: 2.0, 3: 5.0, 4: 10.0}, present={1, 4}, ended=10.1)
    agreement = probe.compare_figures(build_row("power-cut", lost=600, loss_s=3.2) | change, figures, nodes=1)
    assert [figure for figure, agrees in agreement.items() if not agrees] == disputed


def test_the_page_names_the_latest_miss_and_the_projects_that_were_not_run(load, monkeypatch):
    page = load("assessment_page")
    ending = {"load": 1.0, "interrupted": False, "rows_only": False}
    wrong, right = (judge(load, "example-weak", valid=valid) | ending for valid in (True, False))
    runs = [run | {"case": case} for case in ("etcd 1", "example-weak 1") for run in (right, wrong)]
    monkeypatch.setattr(page, "read_rows", lambda _name: runs)
    lines = list(page.format_assessed_projects())
    assert sum("| not run |" in line for line in lines) == 15
    assert sum("| wrong or undecided rows: 1 |" in line for line in lines) == 1
    assert "**0 of 16**" in lines[0] and "got 1 right" in lines[0]
    assert "1 of 2: invalid" in "".join(page.format_assessed_examples())


def test_the_page_counts_late_runs_apart_from_wrong_tables(load, monkeypatch):
    page = load("assessment_page")
    right = judge(load, "example-weak", valid=False) | {"case": "example-weak 1", "load": 1.0, "interrupted": False, "rows_only": True}
    misses = ([], ["slower than 9 s"], ["redis power-cut: the probe saw another loss", "slower than 9 s"])
    monkeypatch.setattr(page, "read_rows", lambda _name: [right | {"misses": each} for each in misses])
    text = "\n".join(page.format_assessed_examples())
    assert "| example-weak | 2 of 3 |" in text and "2 of 3 runs of example-weak were slower than 9 s" in text
