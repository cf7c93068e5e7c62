"""Tests that an anomaly which disappears under another convention suggests the option for it, in a form that can be pasted."""

import json
import random
import re
import shlex

import msgspec
import pytest

from splitbrain.checkers.rw_register import RwRegister
from splitbrain.checkers.serial import Serial
from splitbrain.checkers.weak_isolation import WeakIsolation
from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.options import parse_json_options
from splitbrain.harness.history.formats import jsonl
from splitbrain.harness.history.history import History
from testkit.checkers.oracle_rw_register import random_history as random_txns


def op(process, f, asked, given=None, outcome="ok"):
    """Return an invocation and its completion."""
    return [(process, "invoke", f, asked), (process, outcome, f, asked if given is None else given)]


def txn(process, *mops):
    return op(process, "txn", [[f, k, v if f == "w" else None] for f, k, v in mops], [list(mop) for mop in mops])


def write(path, lines):
    ops = [{"index": i, "time": i * 10**9, "process": p, "type": t, "f": f, "value": v} for i, (p, t, f, v) in enumerate(lines)]
    path.write_text("".join(json.dumps({**op, "error": None, "node": None, "ext": None}, separators=(",", ":")) + "\n" for op in ops))
    return path


ZERO = [*op(0, "read", None, 0), *op(0, "write", 3), *op(1, "read", None, 3)]
NIL = [*op(0, "write", 3), *op(1, "read", None), *op(0, "read", None, 3)]
OFFER = op(0, "offer", {"offer": "a", "units": 3, "lasts": 1})
ORDER = {"offer": "a", "order": "x"}
LATE = [*OFFER, *op(1, "pause", None), *op(0, "order", ORDER, {**ORDER, "unit": 1})]
CASES = {
    "a register from 0": ("register", {}, ZERO, "initial=0"),
    "a cas from 0": ("cas-register", {}, [*op(0, "cas", [0, 3]), *op(1, "read", None, 3)], "initial=0"),
    "each key from 0": (
        "register",
        {},
        [*op(0, "read", {"key": "a", "value": None}, {"key": "a", "value": 0}), *op(0, "write", {"key": "b", "value": 1})],
        "initial=0",
    ),
    "keys that nobody asks for alone": (
        "register",
        {},
        [*op(0, "write", ["a", 1]), *op(0, "write", ["b", 2]), *op(1, "read", ["a", 1])],
        "keyed=tuple",
    ),
    "said to start as 7": ("register", {"initial": 7}, [*op(0, "read", None, 0), *op(0, "write", 3)], "initial=0"),
    "a read of nil": ("register", {}, NIL, "nil=unknown"),
    "both habits at once": ("register", {}, [*ZERO, *op(1, "read", None)], "initial=0 nil=unknown"),
    "a linearizable register from 0": ("linearizable", {}, ZERO, "initial=0"),
    "a sequential register": ("register", {}, ZERO, "initial=0", "sequential"),
    "a session's guarantee": ("register", {}, [*op(0, "write", 3), *op(0, "read", None)], "nil=unknown", "read-your-writes"),
    "staleness": ("staleness", {}, ZERO, "initial=0"),
    "registers in transactions": ("rw-register", {}, [*txn(0, ("r", "x", 0)), *txn(0, ("w", "x", 1)), *txn(1, ("r", "x", 1))], "initial=0"),
    "their orders": ("serial", {}, [*txn(0, ("r", "x", 0)), *txn(0, ("w", "x", 1)), *txn(1, ("r", "x", 1))], "initial=0"),
    "a long fork's rows": ("long-fork", {}, [*txn(0, ("w", "x", 1)), *txn(1, ("r", "x", 1), ("r", "y", 0))], "initial=0"),
    "several registers": ("multi-register", {}, [*txn(0, ("r", "x", 0), ("r", "y", 5)), *txn(0, ("w", "x", 1))], r"'initial=.*'"),
    "a counter": ("counter", {}, [*op(0, "read", None, 5), *op(0, "add", 2), *op(0, "read", None, 7)], "initial=5"),
    "a linearizable counter": (
        "counter-linearizable",
        {},
        [*op(0, "read", None, 5), *op(0, "add", 2), *op(0, "read", None, 7)],
        "initial=5",
    ),
    "a debt": ("bank", {}, [*op(0, "read", None, {"a": 5, "b": 5}), *op(0, "read", None, {"a": -1, "b": 11})], "negative=true"),
    "another total": ("bank", {"total": 9}, [*op(0, "read", None, {"a": 5, "b": 5}), *op(0, "read", None, {"a": 1, "b": 9})], "total=10"),
    "the smallest first": ("priority-queue", {}, [*op(0, "insert", 1), *op(0, "insert", 2), *op(0, "poll", None, 1)], "first=smallest"),
    "anyone may release": ("mutex", {}, [*op(0, "acquire", None), *op(1, "release", None)], "holder=anyone"),
    "more permits": ("semaphore", {"permits": 1}, [*op(0, "acquire", 1), *op(1, "acquire", 1)], r"permits=\d"),
    "late orders": ("orders", {}, [*LATE[:2], *op(2, "read", {"offers": []}, {"orders": {}}) * 2, *LATE[4:]], r"grace=\d"),
}
TWICE = [*op(0, "enqueue", 1), *op(0, "dequeue", None, 1) * 2, *op(0, "drain", None, [])]
UNSEEN = [*op(0, "send", [["send", 1, 5]], [["send", 1, [0, 5]]]), *op(1, "poll", [["poll"]], [["poll", {}]])]
STRICT_OPTION_CASES = {
    "exactly once": ("total-queue", {"delivery": "exactly-once"}, TWICE),
    "final polls": ("log", {"final": True}, UNSEEN),
    "keys in order": (
        "rw-register",
        {"linearizable_keys": True},
        [*txn(0, ("w", "x", 1)), *txn(0, ("w", "x", 2)), *txn(1, ("r", "x", 2)), *txn(1, ("r", "x", 1))],
        "serializable",
    ),
}


def check_file(path, model, options, consistency=""):
    results = check_path(path, CheckRequest(as_model=model, options=options, consistency=consistency))
    assert results.valid is not None, results.error
    return results


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_suggested_option_removes_the_violation(tmp_path, case):
    model, options, lines, wanted, *consistency = case
    path = write(tmp_path / "h.jsonl", lines)
    results = check_file(path, model, options, *consistency)
    suggested = [word for says in results.anomalies[0].rests_on for word in re.findall(r"-o (\S+)", says)]
    assert results.valid is False and re.fullmatch(wanted, " ".join(suggested))
    chosen = parse_json_options(word for option in suggested for word in shlex.split(option))
    assert check_file(path, model, {**options, **chosen}, *consistency).valid is not False


@pytest.mark.parametrize("case", STRICT_OPTION_CASES.values(), ids=STRICT_OPTION_CASES)
def test_violation_caused_only_by_a_strict_option_names_it(tmp_path, case):
    model, options, lines, *consistency = case
    path = write(tmp_path / "h.jsonl", lines)
    results = check_file(path, model, options, *consistency)
    ((name, value),) = options.items()
    asked = f"-o {name}={value if isinstance(value, str) else json.dumps(value)} was given"
    assert results.valid is False and results.anomalies[0].rests_on[0].startswith(asked)
    assert check_file(path, model, {}, *consistency).valid is not False


def test_no_option_is_suggested_for_an_unconditional_violation(tmp_path):
    stale = [*op(0, "write", 1), *op(0, "write", 2), *op(1, "read", None, 1)]
    assert check_file(write(tmp_path / "h.jsonl", stale), "register", {}).anomalies[0].rests_on == []
    unread = [*op(0, "write", 1), *op(0, "read", None, 0)]  # 0 was read after 1 was written, so no initial value explains it
    assert check_file(write(tmp_path / "h.jsonl", unread), "register", {}).anomalies[0].rests_on == []


def test_finding_does_not_rest_on_what_its_transaction_read_from_another_key(tmp_path):
    lines = [
        *op(0, "txn", [["w", "x", 7]], outcome="fail"),
        *txn(1, ("r", "y", 4), ("r", "x", 7), ("w", "x", 5)),
        *txn(2, ("w", "z", 4)),
    ]
    results = check_file(write(tmp_path / "h.jsonl", lines), "rw-register", {})
    assert {anomaly.type: bool(anomaly.rests_on) for anomaly in results.anomalies} == {
        "garbage-read": True,
        "dirty-update": False,
        "G1a": False,
    }


def test_each_finding_lists_only_its_own_assumption(tmp_path):
    def list_options(lines, model, options):
        results = check_file(write(tmp_path / "h.jsonl", lines), model, options)
        return sorted([says.partition("-o ")[2] for says in anomaly.rests_on] for anomaly in results.anomalies)

    registers = [*op(0, "read", ["a", None], ["a", 0]), *op(0, "write", ["b", 3]), *op(0, "read", ["b", None])]
    assert list_options(registers, "register", {}) == [["initial=0"], ["nil=unknown"]]


def test_single_unexplained_value_suggests_no_initial_value(tmp_path):
    lines = [line for key in "abcd" for line in op(0, "read", {"key": key, "value": None})]
    lines += op(0, "read", {"key": "e", "value": None}, {"key": "e", "value": 7}) + op(0, "write", {"key": "a", "value": 1})
    assert check_file(write(tmp_path / "h.jsonl", lines), "register", {}).anomalies[0].rests_on == []


@pytest.mark.costly
def test_initial_value_does_not_change_the_verdict():
    """Random histories get the same verdict when the initial value is 0 instead of null."""
    kinds = set()
    for seed in range(300):
        history = random_txns(random.Random(seed))
        zeros = []
        for op in history.ops:
            value = op.value
            if isinstance(value, list) and op.type == "ok":
                value = [["r", k, 0] if f == "r" and v is None else [f, k, v] for f, k, v in value]
            zeros.append(msgspec.structs.replace(op, value=value))
        for checker_class in (RwRegister, Serial, WeakIsolation):
            context = CheckContext(expected="serializable")
            plain, other = checker_class().check(history, context), checker_class(initial=0).check(History(zeros, history.header), context)
            assert (plain.valid, plain.counts, plain.holds) == (other.valid, other.counts, other.holds), (seed, checker_class.name)
            kinds.add((checker_class.name, plain.valid))
    assert len(kinds) >= 6


def test_suggestion_appears_in_text_json_and_explain(tmp_path, capsys):
    path = write(tmp_path / "h.jsonl", ZERO)
    says = "a register starts as null; if it starts as 0: -o initial=0"
    for command in (["check"], ["check", "--json"], ["explain"]):
        assert main([*command, str(path)]) == 1
        assert says in capsys.readouterr().out


def test_suggested_option_is_shell_quoted(tmp_path):
    """A string that looks like a number stays a string, and one with a space stays one argument."""
    for start in ("7", "a b", "", "it's", [1, 2]):
        lines = [*op(0, "read", None, start), *op(0, "write", 3)]
        path = write(tmp_path / "h.jsonl", lines)
        (says,) = check_file(path, "register", {}).anomalies[0].rests_on
        (option,) = shlex.split(says.partition(" -o ")[2])
        assert check_file(path, "register", parse_json_options([option])).valid is True


@pytest.mark.slow
def test_options_and_suggestions_work_on_the_array_path(tmp_path, monkeypatch):
    """The history has keys that start as 0 and reads that recorded no value."""
    lines = []
    for key in range(5):
        for f, asked, given in (("read", None, 0), ("write", 1, 1), ("read", None, 1), ("read", None, None)):
            lines += op(0, f, {"key": key, "value": asked}, {"key": key, "value": given})
    path = write(tmp_path / "h.jsonl", lines)
    for large in (False, True):
        if large:
            monkeypatch.setattr(jsonl, "MIN_COLUMN_BYTES", 0)
            monkeypatch.setattr(jsonl, "LARGE_TXNS", 0)
        found = {}
        for options in ({}, {"initial": 0}, {"nil": "unknown"}, {"initial": 0, "nil": "unknown"}):
            results = check_file(path, "register", options)
            found[tuple(options)] = results.valid, results.counts.get("nonlinearizable", 0)
        assert found == {(): (False, 5), ("initial",): (False, 5), ("nil",): (False, 5), ("initial", "nil"): (True, 0)}
        results = check_file(path, "register", {})
        assert [len(anomaly.rests_on) for anomaly in results.anomalies] == [2] * 5
