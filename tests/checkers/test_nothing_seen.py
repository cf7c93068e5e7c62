"""Under every model, a history in which nothing was observed is `unknown`, on the plain path and on arrays."""

import json

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest, known_models
from splitbrain.harness.history.formats import jsonl

REGISTER = [("write", 1), ("write", 2)], [("read", None)]
SET = [("add", 1), ("add", 2)]
QUEUE = [("enqueue", 1), ("enqueue", 2)]
WRITES = [("txn", [["w", "x", 1]]), ("txn", [["w", "x", 2]])]
TXN = [("txn", [["r", "x", None]])]
LOCK = [("acquire", None), ("release", None)]
# model -> (ops that change something, ops that observe); a granted acquire of a lock is an observation
OPS = {
    **dict.fromkeys(["register", "sessions", "staleness", "linearizable"], REGISTER),
    "cas-register": ([*REGISTER[0], ("cas", [1, 2])], [("read", None)]),
    "versioned-register": ([("write", [7, [None, 1]])], [("read", [7, [None, None]])]),
    "kv": ([("put", {"key": "a", "value": "x"})], [("get", {"key": "a", "value": None})]),
    "list-append": ([("txn", [["append", "x", 1]]), ("txn", [["append", "x", 2]])], TXN),
    **dict.fromkeys(["rw-register", "serial", "multi-register"], (WRITES, TXN)),
    "long-fork": (WRITES[:1], TXN),
    **dict.fromkeys(["set", "set-full"], (SET, [("read", None)])),
    **dict.fromkeys(["set-object", "linearizable-set"], (SET, [("contains", 1)])),
    **dict.fromkeys(["counter", "counter-linearizable"], (SET, [("read", None)])),
    **dict.fromkeys(["queue", "unordered-queue"], (QUEUE, [("dequeue", None)])),
    "total-queue": (QUEUE, [("dequeue", None), ("drain", None)]),
    "stack": ([("push", 1), ("push", 2)], [("pop", None)]),
    "priority-queue": ([("insert", 1), ("insert", 2)], [("poll", None)]),
    "deque": ([("push_front", 1)], [("pop_back", None)]),
    **dict.fromkeys(["mutex", "fenced-mutex", "semaphore"], ([], LOCK)),
    "lease": ([], [("holds", None)]),
    "bank": ([("transfer", {"from": 0, "to": 1, "amount": 5})], [("read", None)]),
    "echo": ([], [("echo", "there")]),
    "unique-ids": ([], [("generate", None)]),
    "causal": ([("write", 1)], [("read-init", None), ("read", None)]),
    "causal-reverse": REGISTER,
    "monotonic": ([], [("inc", None), ("read", None)]),
    "predicate-g2": ([], [("insert", [1, [5, None]])]),
    "watch": ([("put", {"key": "a", "value": 1})], [("watch", {"from": 0})]),
    "log": ([("send", [["send", 1, [0, 1]]])], [("poll", [["poll"]])]),
    "replicas": ([], [("dump", None)]),
    "orders": ([("offer", {"offer": 1, "units": 3, "lasts": 100})], [("order", {"offer": 1, "order": 7}), ("read", {"offers": [1]})]),
}
SETTINGS = {"semaphore": {"permits": 2}}
# the outcome of the changing ops and of the observing ops; None leaves them out
OUTCOMES = [
    ("ok", None),
    ("ok", "fail"),
    ("ok", "info"),
    ("ok", "open"),
    ("fail", "fail"),
    ("info", "info"),
    (None, "fail"),
    (None, "info"),
]
# the empty result of each observing op
EMPTY = {"contains": False, "holds": False, "dump": {}, "read-init": 0, "drain": [], "watch": []}
NOT_EMPTY = {"echo", "cas", "acquire", "release", "insert", "order", "inc", "poll"}


def lines(model, ends, times=1):
    """Return a history of `times` rounds as JSON lines. Each operation with an unknown outcome has its own process."""
    text, index = [], 0
    for round_ in range(times):
        for ops, end in zip(OPS[model], ends, strict=True):
            for f, value in ops if end else ():
                process = 0 if end in ("ok", "fail", "empty") else index + 1
                asked = value if round_ == 0 else json.loads(json.dumps(value).replace("1", f"{round_}1").replace("2", f"{round_}2"))
                given = EMPTY.get(f, value) if end == "empty" else asked
                for type_, shown in (("invoke", asked), ("ok" if end == "empty" else end, given)):
                    if type_ != "open":
                        op = {"index": index, "time": index, "process": process, "type": type_, "f": f, "value": shown}
                        text.append(json.dumps({**op, "error": None, "node": None, "ext": None}, separators=(",", ":")) + "\n")
                        index += 1
    return "".join(text)


def check_text(path, text, model):
    path.write_text(text)
    return check_path(path, CheckRequest(as_model=model, options=SETTINGS.get(model, {})))


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize("model", sorted(known_models()))
def test_history_without_observations_is_unknown(tmp_path, model):
    for ends in OUTCOMES:
        if model == "cas-register" and ends[0] == "ok":
            continue  # a cas that succeeded, or failed once a value is there, is an observation
        if text := lines(model, ends):
            results = check_text(tmp_path / "h.jsonl", text, model)
            assert results.valid == "unknown" and results.reason, (ends, results.error, results.reason)


@pytest.mark.parametrize("model", sorted(name for name, (_, asks) in OPS.items() if not NOT_EMPTY & {f for f, _ in asks}))
def test_empty_reads_without_writes_are_unknown(tmp_path, model):
    for ends in [(None, "empty"), ("fail", "empty")]:
        results = check_text(tmp_path / "h.jsonl", lines(model, ends), model)
        assert results.valid == "unknown" and results.reason, (ends, results.error, results.reason)


@pytest.mark.parametrize("model", ["register", "list-append", "rw-register", "queue", "stack", "priority-queue", "set-object", "serial"])
def test_history_without_observations_is_unknown_on_arrays(tmp_path, monkeypatch, model):
    monkeypatch.setattr(jsonl, "MIN_COLUMN_BYTES", 0)
    monkeypatch.setattr(jsonl, "LARGE_TXNS", 0)
    for ends in [*OUTCOMES[:2], OUTCOMES[3], (None, "empty"), ("fail", "empty")]:
        results = check_text(tmp_path / "h.jsonl", lines(model, ends, 4), model)
        assert results.valid == "unknown" and results.reason, (ends, results.error, results.reason)
