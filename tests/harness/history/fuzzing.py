"""Helpers for tests that give the history readers arbitrary input."""

import tempfile
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.read import read_history
from tests.ci.properties import with_examples

FOLDER = tempfile.TemporaryDirectory()
PATH = Path(FOLDER.name) / "history"


def fuzz(count, *strategies, **named_strategies):
    """Like Hypothesis's `given`, with `count` examples in CI, and a fifth of them in the quick tier."""

    def make_test(check):
        def test(sample):
            limits = with_examples(sample(count, quick=count // 5))
            limits(given(*strategies, **named_strategies)(check))()

        return test

    return make_test


def assert_one_line_error(error):
    assert error.seen and error.way_out and "\n" not in error.seen and len(error.seen) < 1000


def try_read(data):
    """Return the history in these bytes, or None if they are rejected with a one-line error."""
    PATH.write_bytes(data)
    try:
        history = read_history(PATH)
    except HistoryError as error:
        assert_one_line_error(error)
        return None
    infer_model(history)
    assert all(op.type in ("invoke", "ok", "fail", "info") and isinstance(op.process, int | str) for op in history.ops)
    return history


EDN_TEXT = st.text(alphabet='{}[]()#_:;"\\ ,\n0123456789.eENM+-nilabctruefs^~@', max_size=120)
