"""Reads and checks small files on both the fast and the general path."""

import json
import os

import msgspec

from splitbrain.harness.check import checking, collecting
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.safeguards import assumptions
from splitbrain.harness.compiled.policy import MODE_VARIABLE, Policy, apply_policy
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.arrays import fressian_lines, pieces, reading
from splitbrain.harness.history.formats import csv_table, jepsen_edn, json_array, jsonl, porcupine
from splitbrain.harness.history.jepsen import jepsen_run
from splitbrain.harness.history.read import read_history

ROUNDS = int(os.environ.get("SPLITBRAIN_TEST_ROUNDS", 120))
KINDS = ("cas", "unique", "append", "w")
THRESHOLDS = {
    jsonl: ("MIN_COLUMN_BYTES", "LARGE_TXNS"),
    jepsen_edn: ("MIN_TXN_COLUMN_BYTES", "LARGE_COLUMNS", "MAX_PYTHON_REWRITE_BYTES"),
    json_array: ("MIN_COLUMN_BYTES",),
    csv_table: ("MIN_ARRAY_BYTES",),
    jepsen_run: ("MIN_ARRAY_BYTES",),
    porcupine: ("MIN_ARRAY_BYTES",),
    reading: ("MIN_OPS_TO_CONVERT",),
}


def make_all_large(monkeypatch):
    for module, names in THRESHOLDS.items():
        for name in names:
            monkeypatch.setattr(module, name, 0)
    for module in (pieces, fressian_lines):
        monkeypatch.setattr(module, "count_cores", lambda: 3)
    monkeypatch.setattr(pieces, "MIN_PIECE_BYTES", 700)
    monkeypatch.setattr(pieces, "BLOCK_BYTES", 1 << 14)  # so that some translations are memory maps
    for module in (collecting, assumptions):
        monkeypatch.setattr(module, "run_jobs", lambda jobs, *_: {job.name: job.judge() for job in jobs})


def generate_ops(rng, kind, count=50):
    """Return the ops of registers (cas, unique) or of transactions (append, w). In some histories, some reads are stale."""
    ops, pending, versions, processes, staleness = [], {}, {"a": [None], 7: [None]}, [0, 1, 2], rng.choice([0, 0, 0.3])

    def read(key):
        seen = versions[key][: max(1, len(versions[key]) - (rng.random() < staleness))]
        return seen[1:] if kind == "append" else seen[-1]

    def execute(f, key, value):
        if f not in ("r", "read"):
            versions[key].append(value[1] if f == "cas" else value)
        return read(key) if f in ("r", "read") else value

    for number in range(1, count):
        at, key, new = rng.randrange(3), rng.choice(["a", 7]), rng.randrange(1, 4) if kind == "cas" else number
        if rng.random() < 0.08:
            ops.append({"process": "nemesis", "type": "info", "f": "start-partition", "value": None})
        if (op := pending.pop(at, None)) is None:
            f = rng.choice(["read", "write", "cas" if kind == "cas" else "read"]) if kind in ("cas", "unique") else "txn"
            mops = [["r", rng.choice(["a", 7]), None], [kind, key, new]][rng.choice([slice(1), slice(1, 2), slice(2)])]
            value = mops if f == "txn" else [key, {"write": new, "cas": [rng.randrange(1, 4), new]}.get(f)]
            pending[at] = {"process": processes[at], "type": "invoke", "f": f, "value": value, "node": f"node-{at}"}
            ops.append(pending[at])
            continue
        type_, value = rng.choices(["ok", "fail", "info"], [8, 1, 1])[0], op["value"]
        if op["f"] == "cas" and type_ == "ok" and versions[value[0]][-1] != value[1][0]:
            type_ = "fail"
        if type_ == "ok":
            value = [[*mop[:2], execute(*mop)] for mop in value] if op["f"] == "txn" else [value[0], execute(op["f"], *value)]
        ops.append(op | {"type": type_, "value": value} | ({} if type_ == "ok" else {"error": "late"}))
        processes[at] += 3 * (type_ == "info")
    return [{"index": index, "time": 1000 * index, **op} for index, op in enumerate(ops)]


def check_both_ways(path, monkeypatch, **options):
    """Assert that both paths give the same results. Return (the verdict, the note on the path)."""
    request = CheckRequest(notes_route=True, **options)
    fast = checking.check_path(path, request)
    with monkeypatch.context() as patch:
        patch.setenv(MODE_VARIABLE, "plain")
        general = checking.check_path(path, request)
    assert not general.error
    (route,), (general_route,) = ([note for note in results.notes if " path: " in note] for results in (fast, general))
    assert general_route.startswith("general path: ")
    fast.notes.remove(route)
    general.notes.remove(general_route)
    assert json.loads(fast.to_json()) == json.loads(general.to_json()), path.read_bytes()
    return fast.valid, route


def read_both_ways(path):
    """Assert that both paths read the same ops, or reject the file with the same words. Return whether it has arrays."""

    def read():
        try:
            history = read_history(path)
        except HistoryError as error:
            return str(error), False
        ops = msgspec.to_builtins(history.ops[:], enc_hook=repr)
        assert history.ops[:] == list(history.ops) or "nan" in repr(ops)
        return (repr(ops), history.notes), not isinstance(history.ops, list)  # as text, 1 differs from 1.0 and True

    fast, has_arrays = read()
    with apply_policy(Policy.PLAIN):
        assert fast == read()[0], path.read_bytes()
    return has_arrays
