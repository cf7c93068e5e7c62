"""Counters and banks recorded by others get the verdicts that their tests expect, with and without --as."""

import csv
from pathlib import Path

import pytest

from splitbrain.checkers.as_models import MODELS
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.read import read_history

CORPORA = Path(__file__).resolve().parents[2].parent / "shared" / "corpora"
MANIFEST = Path(__file__).resolve().parents[1] / "corpora" / "manifest.tsv"
pytestmark = pytest.mark.skipif(not CORPORA.is_dir(), reason="the corpora are not beside the repository")
TOTALS = {"bank.edn": 100, "bank-neg.edn": 30, "bank-negative-balances.json": 100}  # not in the files
# counter.edn has only adds: the tool that recorded it says valid, and we say unknown
TYPES = {"bank-negative-balances.json": {"negative-value": 1}}


def recorded():
    if not CORPORA.is_dir():
        return []
    with MANIFEST.open(newline="") as file:
        rows = [row for row in csv.DictReader(file, delimiter="\t") if row["format"].split()[-1] in ("bank", "counter")]
    return [(row["path"], row["format"].split()[1], row["expected"] == "valid") for row in rows]


def test_the_manifest_has_banks_and_a_counter():
    assert len(recorded()) >= 4


@pytest.mark.parametrize(("path", "model", "valid"), recorded())
def test_a_recorded_history_gets_its_verdict(path, model, valid):
    history = read_history(CORPORA / path)
    assert infer_model(history) == model
    name = Path(path).name
    for options in ({}, {"total": TOTALS[name]} if model == "bank" else {}):
        [spec] = MODELS[model].checkers
        verdict = find("checkers", spec.name)(**options).check(history, CheckContext(expected=MODELS[model].consistency))
        assert (verdict.valid, verdict.counts) == ("unknown" if name == "counter.edn" else valid, TYPES.get(name, {}))
