"""Helpers for tests that give the history readers arbitrary input."""

import tempfile
from pathlib import Path

from hypothesis import strategies as st

from splitbrain.harness.errors import HistoryError
from splitbrain.harness.history.read import read_history
from splitbrain.harness.judge.infer import infer_model

FOLDER = tempfile.TemporaryDirectory()
PATH = Path(FOLDER.name) / "history"


def said_in_a_sentence(error):
    assert error.seen and error.way_out and "\n" not in error.seen and len(error.seen) < 1000


def attempt(data):
    """Return the history in these bytes, or None if they are rejected with a one-line error."""
    PATH.write_bytes(data)
    try:
        history = read_history(PATH)
    except HistoryError as error:
        said_in_a_sentence(error)
        return None
    infer_model(history)
    assert all(op.type in ("invoke", "ok", "fail", "info") and isinstance(op.process, int | str) for op in history.ops)
    return history


EDN_TEXT = st.text(alphabet='{}[]()#_:;"\\ ,\n0123456789.eENM+-nilabctruefs^~@', max_size=120)
