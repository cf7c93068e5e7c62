"""The README's headline figures are those of the stored data, and claim nothing for Splitbrain's own example systems."""

import importlib
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]


@pytest.fixture
def headlines(monkeypatch):
    monkeypatch.syspath_prepend(TOP / "bench")
    return importlib.import_module("headlines")


def test_the_readme_has_the_figures_of_the_stored_data(headlines):
    assert "\n".join(headlines.format_headlines()) in (TOP / "README.md").read_text(), "run ./dev bench page"


def test_anomalies_of_our_own_examples_are_not_counted(headlines, monkeypatch):
    def count():
        return int(headlines._describe_track_record().result.split()[2])

    others = count()
    monkeypatch.setattr(headlines, "OWN_SYSTEMS", ())
    own = [each for each in headlines.read_findings(headlines.FINDINGS) if each.system in ("quorum_store", "order_service")]
    assert own and count() == others + len(own)


def test_the_track_record_names_its_misses(headlines):
    published = headlines.judge_published()
    assert published["nats-6888"] and "nats-6888-control" not in published
    assert not published["etcd-17780"], "its run showed another anomaly"
    missed = f"It missed {list(published.values()).count(False)} of {len(published)} further published bugs."
    assert missed in headlines._describe_track_record().caveats


def test_defects_are_called_model_labelled_and_their_aids_are_declared(headlines):
    assert "model-labelled" in headlines._describe_recordings().result
    for script in (TOP / "bench" / "applications").glob("*/reproduce.py"):
        slows_database = any(word in script.read_text() for word in ("pg_sleep", "SLEEP(", "STALL"))
        assert slows_database == ("\naid = " in script.with_name("findings.toml").read_text()), script
