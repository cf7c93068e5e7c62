"""History files under eventual consistency, which allows stale reads but no loss. Also unset counters and duplicates in queues."""

import pytest

from splitbrain.checkers.set_full import SetFull
from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.check.shrink import shrink
from tests.checkers.histories_eventual import FINAL, PAUSE, add, read, write_edn
from tests.checkers.history_lines import check_lines, done, put


@pytest.fixture
def judge(tmp_path):
    return lambda calls, consistency="eventual", **more: check_path(
        write_edn(tmp_path / "h.edn", calls), CheckRequest(consistency=consistency, **more)
    )


@pytest.mark.parametrize(
    ("reads", "valid"),
    [
        ([read(1, 4), read(1, 11, FINAL), read(0, 11, FINAL)], True),
        ([read(1, 7, FINAL), read(0, 11, FINAL)], False),
        ([read(1, 7, FINAL), read(1, 11, FINAL), read(0, 11, FINAL)], True),  # it was repeated
        ([read(1, 7, PAUSE), read(0, 11)], False),
        ([read(1, 7), read(1, 11, PAUSE), read(0, 11)], True),
        ([read(1, 7), read(0, 11)], "unknown"),  # nothing shows that process 1 ever caught up
        ([read(1, 7), read(0, 11), read(1, 11)], True),
        ([read(1, 7), read(0, 4)], "unknown"),  # both may only be stale
        ([read(1, 7), add(0, 1)], "unknown"),
        ([add(1, -3), read(1, 11, FINAL), read(0, 8, FINAL)], False),  # a lost subtraction
    ],
)
def test_a_counter_must_converge(judge, reads, valid):
    results = judge([add(0, 4), add(1, 7), *reads])
    assert results.valid == valid, results.reason


@pytest.mark.parametrize("model", ["sequential", "read-your-writes"])
def test_a_final_read_counts_under_every_model(judge, model):
    assert judge([add(0, 4), read(1, 0, FINAL), read(0, 4, FINAL)], model).valid is False
    assert judge([add(0, 4), read(0, 4), read(1, 0)], model).valid is True


def test_a_large_counter_keeps_its_final_reads(judge):
    assert judge([*[add(0, 1)] * 15_000, read(1, 14_999, FINAL), read(0, 15_000, FINAL)]).valid is False


@pytest.mark.parametrize(("marks", "valid"), [((FINAL,), False), ((PAUSE,), False), ((), "unknown")])
def test_an_element_that_one_final_read_misses_is_lost(judge, marks, valid):
    results = judge([add(0, 1), add(0, 2), read(1, "[2]", *marks), read(0, "[1 2]", *(set(marks) - {PAUSE}))])
    assert results.valid == valid and ("lost-write" in results.counts) is (valid is False)


@pytest.mark.parametrize(
    "calls",
    [
        [read(0, "{0 6, 1 6}"), (0, "transfer", *["{:from 0, :to 1, :amount 2}"] * 2), read(1, "{0 4, 1 6}", FINAL)],
        [(0, "inc", "nil", 1), (0, "inc", "nil", 2), read(1, 1, FINAL)],
        [(0, "write", 1, 1), (0, "write", 2, 2), read(1, "[2]", FINAL)],
    ],
)
def test_checkers_that_cannot_tell_late_from_lost_give_unknown(judge, calls):
    results = judge(calls)
    assert results.valid == "unknown" and "cannot tell" in results.reason


@pytest.mark.parametrize("model", ["counter", "counter-linearizable"])
def test_nil_is_a_counter_that_does_not_exist_yet(judge, model):
    assert judge([read(1, "nil"), add(0, 6), read(1, 6)], "", as_model=model).valid is True
    assert judge([read(1, "nil"), add(0, 6), read(1, 16)], "", as_model=model, options={"initial": 10}).valid is True
    assert judge([read(1, "nil"), add(0, 6), read(1, 9)], "", as_model=model).valid is False  # it hides no anomaly
    vanished = judge([add(0, 6), read(1, 6), read(1, "nil")], "", as_model=model)
    assert vanished.valid is False and "null" in vanished.anomalies[0].message


def test_a_valid_verdict_names_duplicates_and_the_option_that_forbids_them(judge):
    calls = [(0, "enqueue", 8, 8), (1, "dequeue", "nil", 8), (0, "drain", "nil", "[8]")]
    results = judge(calls, "")
    assert results.valid is True and "duplicate-element" in results.reason and "-o delivery=exactly-once" in results.reason
    assert judge(calls, "", options={"delivery": "exactly-once"}).valid is False
    assert not judge([*calls[:2], (0, "drain", "nil", "[]")], "").reason


@pytest.mark.costly
def test_shrinking_keeps_the_final_read(tmp_path):
    path, question = (
        write_edn(tmp_path / "h.edn", [add(0, 4), read(1, 0), add(1, 7), read(1, 7, FINAL)]),
        CheckRequest(consistency="eventual"),
    )
    shrunk = shrink(read_case(path, question), check_path(path, question).anomalies[0], question)
    assert [op.value for op in shrunk.history.ops if (op.f, op.type) == ("read", "ok")] == [7]


@pytest.mark.parametrize("marks", [(PAUSE,), (FINAL,)])
def test_counter_explains_why_a_final_read_must_not_be_stale(judge, marks):
    last, earlier = judge([add(0, 4), add(1, 7), read(1, 7), read(0, 4, *marks)]).anomalies
    assert "returned 4" in last.message and "counts as a final read" in last.message
    assert earlier.allowed and "final" not in earlier.message


def test_element_that_an_unfinished_run_misses_may_only_be_late():
    lines = [*put(0, "add", 1), *put(0, "add", 2), *done(1, "read", "[1]")]
    verdict = check_lines(SetFull(), lines, expected="eventual", is_run=True)
    assert verdict.valid == "unknown" and "the run has no final reads" in verdict.reason
