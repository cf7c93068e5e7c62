"""The fast path of the register checker gives the same verdict as the plain path, and leaves unusual histories to it."""

import random

import msgspec
import numpy as np
import pytest

import splitbrain.harness.history.formats.jsonl as reading
from splitbrain.checkers.conventions import _find_initial_candidates
from splitbrain.checkers.linearizable import fast as fast_path
from splitbrain.checkers.linearizable import strict
from splitbrain.checkers.linearizable.fast import prefilter_registers
from splitbrain.checkers.linearizable.operations import operations_by_key
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.checkers.stats import Stats
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.columns import read_columns
from splitbrain.harness.history.arrays.table import read_table
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from testkit.checkers.histories_linearizable import valid_history
from testkit.checkers.oracle_linearizable import KINDS, linearizable, random_history
from testkit.checkers.tables import with_table

CONTEXT = CheckContext(expected="linearizable")


def lines(ops, header=b""):
    return header + b"".join(msgspec.json.encode(op) + b"\n" for op in ops)


def add_run_details(history, rng):
    """Return the history as another tool writes it: with errors and nodes, any form of keys or none, and values of any scalar type."""
    shape, as_text = rng.choice(["text", "number", "both", "tuple", "none"]), rng.choice([None, "v{}", "the value {}"])
    keys = sorted({op.value["key"] for op in history.ops})

    def rename(value):
        return list(map(rename, value)) if isinstance(value, list) else as_text.format(value) if as_text and type(value) is int else value

    ops = []
    for op in history.ops:
        value, error = {**op.value, "value": rename(op.value["value"])}, None
        if shape == "none" and len(keys) == 1:
            value = value["value"]
        elif shape == "tuple":
            value = [f"register {value['key']}", value["value"]]
        elif shape == "text" or (shape == "both" and op.value["key"]):
            value["key"] = f"r{value['key']}"
        if op.type in ("fail", "info"):
            error = rng.choice([None, "timed out", ["refused", "by n1"], "it's 5 o'clock {[,]}"])
        if op.type == "info" and rng.random() < 0.2:
            value = {**value, "value": None} if isinstance(value, dict) else None
        ops.append(msgspec.structs.replace(op, value=value, error=error, node=rng.choice([None, "n1"])))
    return History(ops)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(2))
@pytest.mark.parametrize("kind", [kind for kind in KINDS if kind != "kv"])
def test_random_histories_get_the_verdict_and_witness_of_the_plain_path(kind, part):
    counts = {"fast": 0, "invalid": 0, "info": 0}
    for i in range(300 * part, 300 * part + 300):
        rng = random.Random(f"swift {kind} {i}")
        history = add_run_details(random_history(rng, kind), rng)
        options = rng.choice([{}, {}, {}, {"nil": "unknown"}, {"initial": 2}, {"initial": "v1"}, {"budget": 1000}])
        checker = LinearizableRegister("cas-register", failed_cas="observes" if kind == "observing-cas" else "nothing", **options)
        fast = with_table(history)
        verdict, plain = (check_and_verify(checker, h, CONTEXT) for h in (fast, history))
        assert msgspec.json.encode(verdict) == msgspec.json.encode(plain), (i, lines(history.ops))
        if fast.is_decoded:  # perhaps only afterwards, to look for 1 in place of true
            checker.check(fast := with_table(history), CONTEXT)
        counts["fast"] += not fast.is_decoded
        assert Stats().check(fast, CONTEXT) == Stats().check(history, CONTEXT)
        for initial, nil in ((None, "value"), (None, "unknown"), (2, "value")):
            first = [_find_initial_candidates(h, verdict.anomalies, initial, nil) for h in (fast, history)]
            assert first[0] == first[1], (i, initial, nil)
        counts["invalid"] += verdict.valid is False
        counts["info"] += any(op.type == "info" for op in history.ops)
    assert counts["fast"] >= 285 and counts["invalid"] >= 0.3 * counts["fast"] and counts["info"] >= 0.2 * counts["fast"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", [kind for kind in KINDS if kind != "kv"])
def test_compiled_code_alone_matches_the_oracle(kind):
    """The plain path checks suspects again, which would hide a key that is wrongly called invalid."""
    for i in range(1200):
        history = random_history(random.Random(f"alone {kind} {i}"), kind)
        found = prefilter_registers(with_table(history).table, observes=kind == "observing-cas")
        if found is not None:
            assert {found.decide(key, in_full=False) for key in found.list_suspects()} <= {False}
            assert (not found.list_suspects()) == linearizable(history, None, kind == "observing-cas"), (kind, i)


def plant_null_reads(history, keys):
    """Make the last read of each of these keys return null."""
    ops = list(history.ops)
    last_reads = {op.value["key"]: op for op in ops if op.type == "ok" and op.f == "read" and op.value["key"] in keys}
    for op in last_reads.values():
        ops[op.index] = msgspec.structs.replace(op, value={**op.value, "value": None})
    return History(ops)


@pytest.mark.parametrize("kind", ["unique", "cas"])
def test_violations_beyond_those_that_are_explained_are_counted(kind, monkeypatch):
    monkeypatch.setattr(strict, "MAX_EXPLAINED", {True: 3, False: 3})
    history = plant_null_reads(valid_history(900, 1, keys=12, kind=kind, crashed=30), {f"k{number}" for number in range(10)})
    fast, plain = (LinearizableRegister("cas-register").check(h, CONTEXT) for h in (with_table(history), history))
    assert fast == plain and fast.counts == {"nonlinearizable": 10} and len(fast.anomalies) == 3


def test_keys_that_the_quick_attempt_leaves_get_the_full_search(monkeypatch):
    monkeypatch.setattr(fast_path, "BATCH_KEYS", 2)
    history = plant_null_reads(valid_history(2000, 3, clients=3, keys=3, kind="cas", crashed=900, values=3), {"k0", "k2"})
    found = prefilter_registers(with_table(history).table, work=10**7)
    assert [found.decide(key, in_full=False) for key in found.list_suspects()] == [None, None]
    assert [found.decide(key, in_full=True) for key in found.list_suspects()] == [False, False]


def test_keys_that_are_too_hard_give_unknown_with_the_first_one(monkeypatch):
    history = valid_history(900, 1, keys=6, kind="cas", crashed=30)
    first = next(iter(operations_by_key(history, "auto", "nothing", "cas-register")))
    for checked in (with_table(history), history):
        verdict = LinearizableRegister("cas-register", budget=5).check(checked, CONTEXT)
        assert verdict.valid == "unknown"
        assert verdict.reason.startswith(
            f"3 of 6 keys need more than 5 configurations (first: {first!r}), and 3 more were not searched in full"
        )


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("keys", [1, 40])
def test_stale_read_is_found_in_larger_histories(keys):
    for seed in range(3):
        history = valid_history(4000, seed, keys=keys, crashed=40)
        columns = read_columns(lines(history.ops), 0)
        fast = LinearizableRegister().check(History([], columns=columns), CONTEXT)
        assert (
            fast.valid is True
            and not prefilter_registers(columns.table).list_suspects()
            and fast.facts == {"keys": keys, "by_zones": keys, "by_search": 0}
        )
        at = [op.index for op in history.ops if op.type == "ok" and op.f == "read" and op.value["value"]][-3]
        stale = msgspec.structs.replace(history.ops[at], value={**history.ops[at].value, "value": None})
        ops = [*history.ops[:at], stale, *history.ops[at + 1 :]]
        large = with_table(History(ops))
        fast = check_and_verify(LinearizableRegister(), large, CONTEXT)
        assert not large.is_decoded
        assert (fast.valid, fast.anomalies[0].kind) == (False, "stale-read") and at in fast.anomalies[0].ops
        assert fast == LinearizableRegister().check(History(ops), CONTEXT)


def test_fast_path_respects_the_initial_value():
    ops = [Op(0, 0, 0, "invoke", "read", {"key": "a", "value": None}), Op(1, 0, 0, "ok", "read", {"key": "a", "value": 0})]
    history = History(ops, columns=read_columns(lines(ops), 0))
    assert LinearizableRegister(initial=0).check(history, CONTEXT).valid is True
    assert LinearizableRegister().check(history, CONTEXT).valid is False
    ops[1] = msgspec.structs.replace(ops[1], value={"key": "a", "value": None})
    history = History(ops, columns=read_columns(lines(ops), 0))
    assert LinearizableRegister(initial=0).check(history, CONTEXT).valid is False
    assert LinearizableRegister().check(history, CONTEXT).valid is True


def test_keys_for_zones_are_checked_in_full_among_and_after_hard_ones(monkeypatch):
    monkeypatch.setattr(fast_path, "GROUP_OPS", 8)
    calls = []
    for key, values in enumerate([(1, 1, 1)] * 4 + [(1, 2, 3), (1, 1, 1)]):  # only key 4 has unique values, and its read is stale
        calls += [*(("write", [key, value], [key, value]) for value in values), ("read", [key, None], [key, 1])]
    lines_ = [(type_, f, value) for f, *both in calls for type_, value in zip(("invoke", "ok"), both, strict=True)]
    history = History([Op(at, at, 0, *line) for at, line in enumerate(lines_)])
    for checked in (with_table(history), history):
        assert [anomaly.key for anomaly in LinearizableRegister(budget=1).check(checked, CONTEXT).anomalies] == [4]


def small():
    values = [("invoke", "write", 1), ("ok", "write", 1), ("invoke", "read", None), ("ok", "read", 1)]
    return [Op(i, i, 0, type_, f, {"key": "a", "value": value}) for i, (type_, f, value) in enumerate(values)]


@pytest.mark.parametrize(
    ("usual", "unusual"),
    [
        (b'"value":1', b'"value":1.0'),
        (b'"value":1', b'"value":01'),
        (b'"value":1', b'"value":-0'),
        (b'"value":1', b'"value":1234567890123456789'),
        (b'"value":1', b'"value":"1"'),
        (b'"value":1', b'"value":[1]'),
        (b'"key":"a"', b'"key":null'),
        (b'"key":"a"', b'"Key":"a"'),
        (b'"process":0', b'"process":"somebody"'),
        (b'"process":0', b'"process":-1'),
        (b'"f":"write"', b'"f":"Write"'),
        (b'"value":1', b'"value":[1,[2]]'),
        (b'"value":1', b'"value":[1,2]'),
        (b'"type":"ok"', b'"type":"no"'),
        (b'"index":3', b'"index":1'),
        (b'"error":null', b'"error":{"a":}'),
        (b'"error":null', b'"error":["a"'),
        (b"}\n", b"}\n\n"),
    ],
)
def test_unusual_line_is_not_read_as_columns(usual, unusual):
    data = lines(small())
    assert read_columns(data, 0) is not None
    for at in [i for i in range(len(data)) if data.startswith(usual, i)]:
        assert read_columns(data[:at] + unusual + data[at + len(usual) :], 0) is None


@pytest.mark.parametrize("end", [b"} \n", b"}\r\n"])
def test_line_endings_do_not_change_the_columns(end):
    data = lines(small())
    usual, other = read_columns(data, 0), read_columns(data.replace(b"}\n", end), 0)
    assert usual is not None and other is not None
    assert all(np.array_equal(getattr(usual, name), getattr(other, name)) for name in usual.__struct_fields__ if name != "table")


@pytest.mark.parametrize(
    ("usual", "other", "valid"),
    [
        (b'"key":"a"', b'"key":"\\u0061"', True),
        (b'"key":"a"', '"key":"ä"'.encode(), False),
        (b'"ext":null', b'"ext":1', True),
        (b'"value":1', b'"value":true', False),
        (b'"value":1', b'"value":"1"', False),
        (b'"value":1', b'"value":1.0', False),
        (b'"value":1', b'"value":[1,2]', False),
    ],
)
def test_a_write_is_matched_by_value_not_by_spelling(usual, other, valid):
    write, read = lines(small()[:2]), lines(small()[2:])
    found = prefilter_registers(read_table(write.replace(usual, other) + read, 0))
    assert (not found.list_suspects()) is valid


@pytest.mark.parametrize(
    ("usual", "unusual"),
    [
        (b'"value":1', b'"value":-0.0'),
        (b'"a"', b"-0.0"),
        (b'"write"', b'"cas"'),
        (b'"write"', b'"append"'),
        (b'"a"', b"null"),
    ],
)
def test_values_that_do_not_fit_are_left_to_the_plain_path(usual, unusual):
    assert prefilter_registers(read_table(lines(small()).replace(usual, unusual), 0)) is None


def test_null_read_that_was_invoked_with_a_value_gets_the_verdict_of_the_plain_path():
    calls = [("invoke", "write", [1, 1]), ("ok", "write", [1, 1]), ("invoke", "read", [1, 0]), ("ok", "read", [1, None])]
    history, checker = History([Op(at, at, 0, *call) for at, call in enumerate(calls)]), LinearizableRegister(keyed="tuple", nil="unknown")
    assert checker.check(with_table(history), CONTEXT) == checker.check(history, CONTEXT)


def test_read_that_answers_for_another_key_is_left_to_the_plain_path():
    assert prefilter_registers(read_table(lines(small()[:3]) + lines(small()[3:]).replace(b'"a"', b'"b"'), 0)) is None


@pytest.mark.costly
def test_no_torn_line_has_columns():
    data = lines(small())
    for end in range(len(data)):
        columns = read_columns(data[:end], 0)
        assert columns is None or data[:end].endswith((b"}\n", b'"ext":null}'))
    for at in range(len(data)):  # one byte lost anywhere: no columns, or the ops that the ordinary reader finds
        broken = data[:at] + data[at + 1 :]
        columns = read_columns(broken, 0)
        if columns is not None:
            assert columns.ops(np.arange(len(columns.kind))) == msgspec.json.Decoder(Op).decode_lines(broken)


@pytest.mark.parametrize(
    "ops",
    [
        [(0, "invoke", "read", None), (0, "invoke", "read", None)],
        [(0, "invoke", "read", None), (1, "ok", "read", None)],
        [(0, "invoke", "read", None), (99999, "invoke", "read", None)],
    ],
)
def test_histories_without_pairs_or_relevant_ops_are_left_to_the_plain_path(ops):
    made = [Op(i, 0, process, type_, f, {"key": "a", "value": value}) for i, (process, type_, f, value) in enumerate(ops)]
    columns = read_columns(lines(made), 0)
    assert columns is not None and prefilter_registers(columns.table) is None


@pytest.mark.parametrize("header", [b"", b'{"splitbrain":1,"seed":3}\n'])
def test_a_large_file_is_read_in_columns_and_its_ops_only_on_demand(tmp_path, monkeypatch, header):
    history = valid_history(300, 1, keys=3, crashed=9)
    path = tmp_path / "history.jsonl"
    path.write_bytes(lines(history.ops, header))
    ordinary = read_history(path)
    assert ordinary.columns is None
    monkeypatch.setattr(reading, "MIN_COLUMN_BYTES", 1)
    large = read_history(path)
    assert large.columns is not None and len(large) == len(history.ops)
    assert list(large.ops[3:9]) == history.ops[3:9] and large.ops.all is None
    assert infer_model(large) == "register" and large.ops.all is None
    assert list(large.ops) == list(ordinary.ops) and large.ops[5] == history.ops[5]
    assert large.header == ordinary.header and large.notes == ordinary.notes
    assert [call.outcome for call in large.calls()] == [call.outcome for call in history.calls()]
