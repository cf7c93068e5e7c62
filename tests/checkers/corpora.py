"""Finds and checks the recorded histories that tests/corpora/manifest.tsv lists."""

from pathlib import Path

import pytest

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import known_models
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.read import read_history

CORPORA = Path(__file__).resolve().parents[3] / "shared" / "corpora"
MANIFEST = Path(__file__).resolve().parents[1] / "corpora" / "manifest.tsv"
pytestmark = pytest.mark.skipif(not CORPORA.is_dir(), reason="the recorded histories of others are not beside this checkout")


def rows(*words):
    """Return (path, expected verdict) for the manifest's rows whose format contains one of the words."""
    if not CORPORA.is_dir():
        return []
    table = [line.split("\t") for line in MANIFEST.read_text().splitlines()[1:]]
    wanted = [row for row in table if any(word in row[1] for word in words)]
    return [(row[0], not row[3].lower().startswith(("not", "invalid"))) for row in wanted]


def check_recorded(path, model=""):
    """Return the verdict on a recorded history under the given or the inferred model, and the history."""
    history = read_history(CORPORA / path)
    found = known_models()[model or infer_model(history)]
    return check_with_model(history, found), history


def check_with_model(history, model):
    (spec,) = model.checkers
    return find("checkers", spec.name)(**spec.options).check(history, CheckContext(expected=model.consistency))
