"""Causal consistency, PRAM, sequential consistency and the session guarantees include each process's order for transactions too."""

import json
from collections import Counter
from random import Random

import msgspec
import pytest

from splitbrain.checkers.list_append import ListAppend, verify_witness
from splitbrain.checkers.rw_register import RwRegister
from splitbrain.checkers.serial import Serial
from splitbrain.checkers.weak_isolation import WeakIsolation
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.cli.app import main
from testkit.checkers.oracle_session_txns import build_history, draw_list_txns, judge_lists, judge_registers, to_registers

GUARANTEES = ["read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"]
MODELS = ["sequential", "causal", "PRAM", *GUARANTEES]
SEEDS = 250


def acknowledge(*steps):
    return [(process, "ok", [mop]) for process, *mop in steps]


PHOTO = acknowledge((0, "append", 1, 1), (0, "append", 2, 1), (1, "r", 2, [1]), (1, "r", 1, []))
OWN_WRITE = acknowledge((0, "append", 2, 1), (1, "r", 2, [1]), (0, "append", 1, 1), (0, "r", 1, []))
STALE = acknowledge((0, "append", 1, 1), (1, "r", 1, []), (1, "r", 1, [1]))
RELAYED = acknowledge((0, "append", 1, 1), (1, "r", 1, [1]), (1, "append", 2, 1), (2, "r", 2, [1]), (2, "r", 1, []))


def write_file(folder, txns, form):
    if form == "plume":
        path = folder / "history.txt"
        rows = [(*mops[0], process + 1) for process, _, mops in to_registers(txns)]  # session 0 may set the data up
        path.write_text("".join(f"{f}({key},{value or 0},{process},{number})\n" for number, (f, key, value, process) in enumerate(rows)))
    else:
        path = folder / "history.jsonl"
        path.write_bytes(msgspec.json.Encoder().encode_lines(build_history(txns if form == "lists" else to_registers(txns)).ops))
    return str(path)


@pytest.mark.parametrize("form", ["lists", "registers", "plume"])
@pytest.mark.parametrize(
    ("txns", "violated", "kept"),
    [
        (PHOTO, ["causal", "sequential", "PRAM"], ["causal-cerone"]),
        (OWN_WRITE, ["causal", "read-your-writes", "PRAM"], ["causal-cerone"]),
        (STALE, [], ["causal", "sequential", "PRAM", "monotonic-reads"]),
        (RELAYED, ["causal"], ["PRAM"]),
    ],
)
def test_a_name_means_the_same_in_every_format(tmp_path, capsys, form, txns, violated, kept):
    path = write_file(tmp_path, txns, form)
    codes = {model: main(["check", path, "--consistency", model]) for model in [*violated, *kept]}
    assert codes == dict.fromkeys(violated, 1) | dict.fromkeys(kept, 0)
    printed = capsys.readouterr().out
    assert printed.count("\n  example ") == len(violated)
    assert "Error" not in printed


@pytest.mark.costly_after(2)
@pytest.mark.parametrize("header", [{}, {"order": "session"}], ids=["timed", "sessions"])
@pytest.mark.parametrize("form", ["lists", "registers"])
@pytest.mark.parametrize("model", MODELS)
def test_verdicts_agree_with_brute_force(model, form, header, monkeypatch, sample):
    monkeypatch.setattr("splitbrain.checkers.list_append.session_causes.BITS_PER_PASS", 2)
    checker, judge = (ListAppend, judge_lists) if form == "lists" else (RwRegister, judge_registers)
    if header and form == "registers":
        checker = Serial if model == "sequential" else WeakIsolation
    outcomes = Counter()
    for seed in range(sample(SEEDS, quick=60)):
        txns = draw_list_txns(Random(seed))
        txns = txns if form == "lists" else to_registers(txns)
        verdict = check_and_verify(checker(model), build_history(txns, header), CheckContext(expected=model))
        outcomes[verdict.valid] += 1
        assert (verdict.valid is not False) == judge(txns, model), (txns, verdict.reason, verdict.counts)
        assert verdict.valid != "unknown" or "nothing was observed" in verdict.reason, (txns, verdict.reason)
        assert verdict.valid is not False or any(model in anomaly.rules_out for anomaly in verdict.anomalies)
    assert outcomes[True] and outcomes[False]


@pytest.mark.parametrize(("txns", "model"), [(PHOTO, "causal"), (PHOTO, "PRAM"), (OWN_WRITE, "read-your-writes")])
def test_witness_fails_without_process_order(txns, model):
    anomaly = ListAppend(model).check(build_history(txns), CheckContext()).anomalies[0]
    assert verify_witness(build_history(txns), anomaly)
    assert not verify_witness(build_history([(number, *txn[1:]) for number, txn in enumerate(txns)]), anomaly)


@pytest.mark.parametrize(
    ("lines", "model"),
    [("w(1,7,0,0) w(1,8,1,1) r(1,7,1,2)", "read-your-writes"), ("w(1,7,0,0) r(1,7,1,1) r(1,0,1,2)", "monotonic-reads")],
)
def test_transaction_that_sets_the_data_up_hides_no_violation(tmp_path, lines, model):
    (tmp_path / "history.txt").write_text(lines.replace(" ", "\n"))
    assert main(["check", str(tmp_path / "history.txt"), "--consistency", model]) == 1


@pytest.mark.parametrize(("txns", "is_violated"), [(PHOTO, True), (STALE, False)])
def test_serializable_sessions_mention_their_violated_order(tmp_path, capsys, txns, is_violated):
    assert main(["check", write_file(tmp_path, txns, "plume")]) == 0
    assert ("session order" in capsys.readouterr().out) == is_violated


@pytest.mark.parametrize(("start", "reader", "is_tie"), [(200, 1, True), (201, 1, False), (200, 0, False), (None, 1, False)])
def test_finding_that_rests_on_equal_times_says_so(tmp_path, capsys, start, reader, is_tie):
    rows = [(0, "invoke", "write", 1, 10), (0, "ok", "write", 1, 20), (0, "invoke", "write", 2, 100), (0, "ok", "write", 2, 200)]
    rows += [(reader, "invoke", "read", None, start), (reader, "ok", "read", 1, 300)]
    fields = ["process", "type", "f", "value", "time"][: 5 if start else 4]
    path = tmp_path / "history.jsonl"
    path.write_text("".join(json.dumps(dict(zip(fields, row, strict=False))) + "\n" for row in rows))
    assert main(["check", str(path)]) == 1
    assert ("a tie" in capsys.readouterr().out) == is_tie
