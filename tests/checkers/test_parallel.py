"""Large histories are checked in parallel on several cores, with the same verdicts and witnesses as in plain Python."""

import json
import random
import threading
from pathlib import Path

import pytest

from splitbrain.checkers.conventions import _find_initial_candidates
from splitbrain.checkers.linearizable import compiled, fast
from splitbrain.checkers.list_append import checker as list_append
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.harness.check import checking, collecting
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.safeguards import assumptions
from splitbrain.harness.compiled import parallel
from splitbrain.harness.history.arrays.session_columns import SessionColumns
from splitbrain.harness.history.formats import awdit, jsonl, plume
from tests.harness.random_histories import generate_ops


@pytest.fixture(autouse=True)
def tiny_parts(monkeypatch):
    monkeypatch.setattr(parallel, "MIN_STEPS_PER_THREAD", 2)
    monkeypatch.setattr(parallel, "count_cores", lambda: 3)
    monkeypatch.setattr(fast, "GROUP_OPS", 2)
    monkeypatch.setattr(compiled, "MIN_OPS_PER_THREAD", 1)
    monkeypatch.setattr(compiled, "count_cores", lambda: 3)
    for module in (collecting, assumptions):
        monkeypatch.setattr(module, "run_jobs", lambda jobs, *_: {job.name: job.judge() for job in jobs})


def check_arrays_and_plain(path, question, monkeypatch):
    plain = checking.check_path(path, question)
    assert isinstance(checking._last_history[0].ops, list)
    with monkeypatch.context() as patch:
        for module, name in (
            (jsonl, "MIN_COLUMN_BYTES"),
            (jsonl, "LARGE_TXNS"),
            (plume, "MIN_COLUMN_BYTES"),
            (awdit, "MIN_COLUMN_BYTES"),
            (list_append, "MIN_OPS_FOR_ARRAYS"),
        ):
            patch.setattr(module, name, 0)
        by_arrays = checking.check_path(path, question)
    assert not isinstance(checking._last_history[0].ops, list)
    return by_arrays, plain


@pytest.mark.costly
@pytest.mark.parametrize("txns", [False, True], ids=["registers", "lists"])
def test_keys_checked_in_parallel_match_plain(txns, tmp_path, monkeypatch, sample):
    path, verdicts = tmp_path / "history.jsonl", set()
    for seed in range(sample(60, quick=15)):
        path.write_text("".join(json.dumps(op) + "\n" for op in generate_ops(random.Random(seed), txns, 50)))
        by_arrays, plain = check_arrays_and_plain(path, CheckRequest(), monkeypatch)
        assert by_arrays == plain, seed
        verdicts.add(plain.valid)
    assert {True, False} <= verdicts


def sessions(rng):
    """Return micro-ops (f, key, value, session, txn) whose reads see any earlier value, and rarely one that nobody wrote."""
    mops, values = [], {key: [0] for key in range(4)}
    for txn in range(1, 14):
        session = rng.randrange(3)
        for key in rng.choices(range(4), k=rng.randint(1, 4)):
            if rng.random() < 0.4:
                values[key].append(len(mops) + 1)
                mops.append(("w", key, values[key][-1], session, txn))
            else:
                mops.append(("r", key, rng.choices([values[key][-1], rng.choice(values[key]), 999], [90, 8, 2])[0], session, txn))
    return mops


@pytest.mark.slow
@pytest.mark.parametrize("line", ["{}({},{},{},{})\n", "{}({}, {}, {}, {}) \r\n"], ids=["compact", "blanks"])
def test_session_transactions_checked_in_parallel_match_plain(line, tmp_path, monkeypatch):
    path, found = tmp_path / "history.txt", set()
    for seed in range(80):
        path.write_bytes("".join(line.format(*mop) for mop in sessions(random.Random(seed))).encode())
        by_arrays, plain = check_arrays_and_plain(path, CheckRequest(consistency="read-committed"), monkeypatch)
        assert (by_arrays.valid, by_arrays.counts, by_arrays.holds) == (plain.valid, plain.counts, plain.holds), seed
        found |= {plain.valid, *plain.counts}
    assert {True, False, "garbage-read"} <= found, found


@pytest.mark.slow
@pytest.mark.parametrize("initial", [None, 999, 3, "999"])
def test_sessions_name_the_same_assumptions(initial, tmp_path, monkeypatch):
    path, named = tmp_path / "history.txt", set()
    for seed in range(120):
        path.write_text("".join("{}({},{},{},{})\n".format(*mop) for mop in sessions(random.Random(seed))))
        question = CheckRequest(consistency="read-committed", options={} if initial is None else {"initial": initial})
        by_arrays, plain = check_arrays_and_plain(path, question, monkeypatch)
        assert (by_arrays.valid, by_arrays.counts) == (plain.valid, plain.counts), seed
        hints = [{says for anomaly in results.anomalies for says in anomaly.rests_on} for results in (by_arrays, plain)]
        same_cycles = [anomaly.ops for anomaly in by_arrays.anomalies] == [anomaly.ops for anomaly in plain.anomalies]
        assert hints[0] == hints[1] or not same_cycles, seed
        named |= hints[0]
    assert initial is not None or named == {"assumes that every key starts as null; if it starts as 999: -o initial=999"}


@pytest.mark.parametrize("writer", [1, 3])
def test_a_value_that_another_session_wrote_is_not_taken_for_the_initial_one(writer, tmp_path, monkeypatch):
    """This holds even if the writer's session comes after the reader's in the file."""
    path = tmp_path / "history.txt"
    path.write_text(f"w(1,5,{writer},1)\nw(1,6,{writer},2)\nr(1,6,2,3)\nr(1,5,2,3)\n")
    for results in check_arrays_and_plain(path, CheckRequest(consistency="read-committed"), monkeypatch):
        assert results.valid is False and not any(anomaly.rests_on for anomaly in results.anomalies)


def test_violation_in_a_large_session_file_decodes_few_transactions(tmp_path, monkeypatch):
    made, op = [], SessionColumns.op
    monkeypatch.setattr(SessionColumns, "op", lambda self, number: made.append(number) or op(self, number))
    path = tmp_path / "history.txt"
    path.write_text("".join(f"w({key},1,1,{key})\n" for key in range(1, 20_000)) + "r(1,1,2,20000)\nr(2,7,2,20000)\n")
    results = checking.check_path(path, CheckRequest(consistency="read-committed"))
    assert results.counts == {"garbage-read": 1} and "-o initial=7" in results.anomalies[0].rests_on[0]
    assert len(made) < 500 and checking._last_history[0].ops.all is None


def test_a_transaction_may_force_more_edges_than_there_are_transactions(tmp_path, monkeypatch):
    path = tmp_path / "history.txt"
    writes = [f"w({key},{txn},1,{txn})" for txn in (1, 2) for key in range(8)]
    path.write_text("\n".join([*writes, "r(0,1,2,3)", *(f"r({key},2,2,3)" for key in range(1, 8)), "r(0,2,3,4)", "r(1,1,3,4)"]))
    monkeypatch.setattr(parallel, "MIN_STEPS_PER_THREAD", 100)
    by_arrays, plain = check_arrays_and_plain(path, CheckRequest(consistency="read-committed"), monkeypatch)
    assert by_arrays.valid is False and by_arrays.counts == plain.counts


@pytest.mark.parametrize("line", ["w(1,1,-1,1)", "w(1,1,1,-2)"])
def test_invalid_plume_line_is_not_read_as_arrays(line):
    assert plume.read_large(Path("h"), b"w(1,1,1,1)") is not None and plume.read_large(Path("h"), line.encode()) is None


@pytest.mark.parametrize(("last", "valid"), [(1, True), (3, False)])
def test_one_group_of_keys_may_be_unusual_and_another_unread(last, valid, tmp_path, monkeypatch):
    """Key 1 gets a value twice, which only the search can check."""
    calls = [("write", [0, value], [0, value]) for value in range(4)] + [("write", [1, 1], [1, 1])] * (1 if valid else 2)
    calls.append(("read", [1, None], [1, last]))
    ops = [
        {"process": 0, "type": type_, "f": f, "value": value}
        for f, *values in calls
        for type_, value in zip(("invoke", "ok"), values, strict=True)
    ]
    (tmp_path / "h").write_text("".join(json.dumps(op) + "\n" for op in ops))
    by_arrays, plain = check_arrays_and_plain(tmp_path / "h", CheckRequest(), monkeypatch)
    assert by_arrays == plain and plain.valid is valid


def test_a_value_that_is_written_only_after_it_was_read_may_be_the_initial_one(tmp_path, monkeypatch):
    calls = [("read", [0, None], [0, 5]), ("write", [0, 5], [0, 5]), ("read", [1, None], [1, 5])]
    ops = [
        {"process": 0, "type": type_, "f": f, "value": value}
        for f, *values in calls
        for type_, value in zip(("invoke", "ok"), values, strict=True)
    ]
    (tmp_path / "h").write_text("".join(json.dumps(op) + "\n" for op in ops))
    check_arrays_and_plain(tmp_path / "h", CheckRequest(), monkeypatch)
    history = checking._last_history[0]
    anomalies = LinearizableRegister().check(history, CheckContext(expected="linearizable")).anomalies
    assert sorted(_find_initial_candidates(history, anomalies)) == [("0", "5"), ("1", "5")]


def test_parts_cover_all_steps_once():
    assert parallel.run_in_parts(lambda begin, end: (begin, end), 10) == [(0, 3), (3, 6), (6, 10)]
    assert parallel.run_in_parts(lambda begin, end: (begin, end), 0) == [(0, 0)]
    assert parallel.run_both(lambda: 1, lambda: 2, 10) == parallel.run_both(lambda: 1, lambda: 2, 0) == (1, 2)


def test_an_error_of_another_thread_is_raised_when_all_have_ended():
    done = []

    def work(number):
        if number == 1:
            raise MemoryError
        done.append(number)

    with pytest.raises(MemoryError):
        parallel.run_in_threads(work, 3)
    assert sorted(done) == [0, 2]


def test_work_completes_when_threads_cannot_start(monkeypatch):
    def refused(_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refused)
    assert parallel.run_in_threads(lambda number: number * number, 4) == [0, 1, 4, 9]
