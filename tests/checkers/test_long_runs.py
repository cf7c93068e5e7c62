"""A long run, which is read as arrays, gets the same verdicts and facts as it does op by op."""

import random
from collections import Counter
from pathlib import Path

import msgspec
import pytest

from splitbrain.checkers.coverage import Coverage
from splitbrain.checkers.exceptions import Exceptions
from splitbrain.checkers.list_append.final_state import count_lost_appends
from splitbrain.checkers.not_recovered import NotRecovered
from splitbrain.checkers.set_full.checker import SetFull
from splitbrain.checkers.stats import Stats
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import Require
from splitbrain.harness.history.arrays import pieces
from splitbrain.harness.history.formats import jsonl
from splitbrain.harness.history.history import History

NODES = ["n1", "n2", "n3"]
OUTCOMES = ["ok"] * 6 + ["fail", "info"]


@pytest.fixture(autouse=True)
def every_run_is_long(monkeypatch):
    monkeypatch.setattr(jsonl, "MIN_LONG_RUN_BYTES", 0)
    monkeypatch.setattr(jsonl, "MIN_COLUMN_BYTES", 0)
    monkeypatch.setattr(pieces, "MIN_PIECE_BYTES", 1500)


def as_long(ops, workload):
    data = msgspec.json.Encoder().encode_lines([{"splitbrain": 1, "run": "r", "workload": workload}, *ops])
    history = jsonl.read_large(Path(), data)
    assert history.table is not None
    return history


def random_run(dice, load, final, answer):
    """Return overlapping operations with random outcomes, a heal and final reads, and the context of that run."""
    ops, pending = [], {}

    def line(process, type_, f, value):
        error = dice.choice(["timeout: x", ["refused", "ü"]]) if type_ in ("fail", "info") else None
        ops.append(Op(len(ops), len(ops) * 10, process, type_, f, value, error, None if f == "heal" else NODES[process % 3]))

    def play(asked):
        for f, value in asked:
            process = len(ops)
            pending[process] = f, value
            line(process, "invoke", f, value)
            while pending and dice.random() < 0.85:
                process, outcome = dice.choice(list(pending)), dice.choice(OUTCOMES)
                f, value = pending.pop(process)
                line(process, outcome, f, answer(f, value, outcome))

    play(load)
    line("nemesis", "invoke", "heal", {"of": "all"})
    line("nemesis", "ok", "heal", {"of": "all", "not_recovered": []})
    start = len(ops) * 10
    play(final)
    phases = [Phase("healthy", 5, 30), Phase("fault", 30, start), Phase("final", start, len(ops) * 10)][: dice.choice([3, 3, 3, 2])]
    requires = [Require("add"), Require("read", where="final")]
    return ops, CheckContext(dice.choice(["", "sequential"]), nodes=NODES, phases=phases, requires=requires, is_run=True)


def set_run(dice):
    there, odd = [], dice.choice([0, 0.05, 0.3])

    def answer(f, value, outcome):
        if f == "add" and (outcome == "ok" or dice.random() < (0.5 if outcome == "info" else odd)):
            there.append(value)
        shown = dice.sample(there, len(there))
        if dice.random() < odd:
            shown = dice.choice([shown[1:], shown[3:], [*shown, 99, 64], shown + shown[:1], [*shown, True], [*shown, 1 << 63], None])
        return shown if (f, outcome) == ("read", "ok") else value

    others = [("read", None)] * 9 + [("add", 0), ("add", 1), ("add", -5), ("add", 1.0), ("add", "1"), ("remove", 0)]
    load = [dice.choice(others) if dice.random() < odd else ("add", number) for number in range(dice.randrange(1, 14))]
    return random_run(dice, load, [("read", None)] * dice.randrange(5), answer)


def test_a_files_final_reads_follow_the_pause_after_a_prefiltered_add():
    calls = [("add", 1, 1), ("read", None, [1])]
    lines = [(type_, f, value) for f, asked, given in calls for type_, value in (("invoke", asked), ("ok", given))]
    ops = [Op(index, index // 2 * 10**10, 0, type_, f, value) for index, (type_, f, value) in enumerate(lines)]
    SetFull.warm(long := as_long(ops, "set"))
    verdict = SetFull().check(long, CheckContext("eventual"))
    assert (long.shared["set-full"].prefiltered, verdict.at_end[0].nodes) == (1, ["process 0"])


@pytest.mark.slow
def test_sets_get_the_same_verdict_from_arrays():
    dice, seen = random.Random(5), Counter()
    for _ in range(1200):
        ops, context = set_run(dice)
        long = as_long(ops, "set")
        SetFull.warm(long)
        for checker in (Stats(), Coverage(), Exceptions(), NotRecovered(), SetFull("set"), SetFull()):
            verdict = checker.check(long, context)
            assert msgspec.json.encode(verdict) == msgspec.json.encode(checker.check(History(ops), context)), ops
        if (calls := long.shared["set-full"]) is not None and calls.prefiltered:
            assert long.ops.all is None  # nobody decoded them all
            seen.update([verdict.valid, *verdict.counts])
    assert all(seen[each] > 5 for each in (True, "lost-write", "stale-read", "phantom-element", "duplicate-element")), seen


@pytest.mark.slow
def test_lost_appends_and_contended_keys_are_the_same_from_arrays():
    dice, lists, lost = random.Random(6), {}, 0

    def answer(f, txn, outcome):
        for kind, key, value in txn:
            if kind == "append" and outcome == "ok" and dice.random() < 0.9:
                lists.setdefault(key, []).append(value)
        return [[kind, key, list(lists.get(key, ())) if (kind, outcome) == ("r", "ok") else value] for kind, key, value in txn]

    for _ in range(200):
        lists.clear()
        load = [("txn", [["append", dice.randrange(6), number], ["r", dice.randrange(6), None]]) for number in range(20)]
        ops, context = random_run(dice, load, [("txn", [["r", 0, None], ["r", 4, None]])] * 4, answer)
        long = as_long(ops, "list-append")
        for judge in (Stats().check, Coverage().check, Exceptions().check, count_lost_appends):
            found = judge(long, context)
            assert found == judge(History(ops), context)
        assert long.ops.all is None
        lost += any(each.lost for each in found)
    assert lost > 20


def test_outline_pairs_ops_as_the_history_does():
    dice = random.Random(7)
    for _ in range(500):
        history = History([Op(at, 0, dice.choice([0, 1, 1 << 16, "nemesis"]), dice.choice(["invoke", "ok"]), "f") for at in range(4)])
        try:
            pairs = [(invoke.index, done.index if done else -1) for invoke, done in history.calls()]
        except HistoryError as error:
            with pytest.raises(HistoryError, match=str(error).partition(":")[0]):
                history.outline.calls()
        else:
            assert list(zip(*history.outline.calls(), strict=True)) == pairs
