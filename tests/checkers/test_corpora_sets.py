"""Set histories recorded by others get the verdicts that their tests expect."""

import csv
from pathlib import Path

import pytest

from splitbrain.checkers.as_models import MODELS
from splitbrain.checkers.set_full import SetFull, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.history.read import read_history

CORPORA = Path(__file__).resolve().parents[2].parent / "shared" / "corpora"
MANIFEST = Path(__file__).resolve().parents[1] / "corpora" / "manifest.tsv"
pytestmark = pytest.mark.skipif(not CORPORA.is_dir(), reason="the corpora are not beside the repository")


def recorded():
    """Return (path, name for --as, whether it is valid) for the manifest's histories of sets."""
    if not CORPORA.is_dir():
        return []
    with MANIFEST.open(newline="") as file:
        rows = [row for row in csv.DictReader(file, delimiter="\t") if row["format"] in ("EDN set", "EDN set-full")]
    return [(row["path"], row["format"].split()[1], row["expected"] == "valid") for row in rows]


def test_the_manifest_has_histories_of_sets():
    assert len(recorded()) >= 2


@pytest.mark.parametrize(("path", "model", "valid"), recorded())
def test_a_recorded_history_gets_its_verdict(path, model, valid):
    history = read_history(CORPORA / path)
    assert infer_model(history) == "set-full"
    for name in (model, "set-full"):
        [spec] = MODELS[name].checkers
        verdict = SetFull(**spec.options).check(history, CheckContext(expected=MODELS[name].consistency))
        assert verdict.valid is valid
        assert bool(verdict.anomalies) is not valid
        assert all(verify_witness(history, anomaly) for anomaly in verdict.anomalies)
