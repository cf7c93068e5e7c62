"""A checker that raises, hangs in C, dies or runs out of memory gives `unknown` with the reason; the others keep their verdicts."""

import os
import time

import pytest

from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.verdicts.verdict import Verdict

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


def hang_in_c():
    # one call that never returns to the interpreter and so sees no Python signal handler
    return Verdict(bool(9 ** (9**9)))


def eat_memory():
    return Verdict(bool(bytearray(900 << 20)))


def raises():
    raise KeyError("k7")


def refuses():
    raise HistoryError("op 3 has no value", way_out="give it one")


def dies():
    os.kill(os.getpid(), 9)


def good():
    return Verdict(True, facts={"ops": 3})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bad", "says"),
    [
        (hang_in_c, "timed out after 1 s"),
        (eat_memory, "memory limit of 200 MB"),
        (raises, "KeyError: 'k7' (jobs/test_budget.py:"),
        (refuses, "op 3 has no value. hint: give it one"),
        (dies, "signal 9"),
    ],
)
def test_failing_checker_is_unknown_and_others_keep_their_verdicts(bad, says):
    start = time.monotonic()
    verdicts = run_jobs([Job("good", good), Job("bad", bad), Job("last", good)], timeout_s=1, memory_mb=200)
    assert list(verdicts) == ["good", "bad", "last"]
    assert verdicts["good"].valid is True and verdicts["last"].facts == {"ops": 3}
    assert verdicts["bad"].valid == "unknown"
    assert says in verdicts["bad"].reason
    assert time.monotonic() - start < 8


def test_verdict_larger_than_pipe_buffer_arrives_complete():
    verdicts = run_jobs([Job("big", lambda: Verdict(True, facts={"text": "x" * 3_000_000}))], timeout_s=10, memory_mb=500)
    assert len(verdicts["big"].facts["text"]) == 3_000_000
