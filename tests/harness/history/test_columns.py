"""Columns match what the general reader gives for the same lines, or else there are no columns."""

import json
import random
import re

import msgspec
import numpy as np
import pytest

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays import pieces as pieces_module
from splitbrain.harness.history.arrays.columns import read_columns
from splitbrain.harness.history.formats.jepsen_edn import _parse_ops
from splitbrain.harness.history.formats.jsonl import _read_lines

RESULT = {True: 1, False: 2}


def edn(value):
    if isinstance(value, list):
        return f"[{' '.join(map(edn, value))}]"
    return "nil" if value is None else str(value).lower()


def as_edn(op):
    return f"{{:index {op.index}, :time {op.time}, :type :{op.type}, :process {op.process}, :f :{op.f}, :value {edn(op.value)}}}\n".encode()


def as_short(op):
    fields = {"index": op.index, "time": op.time, "process": op.process, "type": op.type, "f": op.f, "value": op.value}
    return msgspec.json.encode(fields) + b"\n"


def as_ours(op):
    return msgspec.json.encode(op) + b"\n"


def random_atom(rng):
    return rng.choice([None, True, False, 0, 7, -3, 10**17, rng.randrange(100)])


VALUES = {
    "plain": random_atom,
    "keyed": lambda rng: {"key": rng.choice(["a", "b c", 3, -3]), "value": random_atom(rng)},
    "pairs": lambda rng: [rng.randrange(9), rng.choice([None, 4, -5])],
    "answers": lambda rng: rng.choice([rng.randrange(9), [rng.randrange(9), rng.random() < 0.5]]),
    "keyed answers": lambda rng: {"key": "k", "value": [rng.randrange(9), rng.random() < 0.5]},
}


def generate_ops(rng, values):
    fs = rng.sample(["enqueue", "dequeue", "peek", "read-all", "put_2"], rng.randint(1, 4))
    ops = []
    for index in range(rng.randint(1, 8)):
        type_ = "invoke" if not index else rng.choice(["invoke", "ok", "fail", "info"])
        ops.append(Op(index, rng.randrange(10**6), rng.randrange(5), type_, rng.choice(fs), VALUES[values](rng)))
    return ops


@pytest.mark.parametrize("values", VALUES)
@pytest.mark.parametrize("write", [as_ours, as_short, as_edn])
def test_columns_match_general_reader(values, write, tmp_path, sample):
    if write is as_edn and "keyed" in values:
        pytest.skip("a map as a value is unusual in EDN")
    for seed in range(sample(60, quick=15)):
        ops = generate_ops(random.Random(f"{values} {seed}"), values)
        data = b"".join(map(write, ops))
        columns = read_columns(data, 0)
        assert columns is not None, data
        read = (_parse_ops if write is as_edn else _read_lines)(tmp_path, data).ops
        assert [op.f for op in read] == [op.f for op in ops] == [columns.fs[f] for f in columns.f]
        assert columns.ops(np.arange(len(ops))) == read
        keys = {}
        for at, op in enumerate(read):
            value, key = op.value, None
            if isinstance(value, dict):
                key, value = op.value["key"], op.value["value"]
            if isinstance(value, list) and isinstance(value[1], bool):
                assert (columns.value[at], columns.result[at]) == (value[0], RESULT[value[1]] + 2)
                value = None
            elif isinstance(value, list):
                key, value = value
            if isinstance(value, bool):
                assert columns.result[at] == RESULT[value] and not columns.null[at]
            elif value is not None:
                assert (columns.value[at], columns.null[at], columns.result[at]) == (value, False, 0)
            assert keys.setdefault((type(key), key), columns.key[at]) == columns.key[at]
            assert columns.process[at] == op.process
        assert len(set(columns.key.tolist())) == columns.keys == len(keys)
        assert columns.pairs is (values == "pairs")


@pytest.mark.costly
@pytest.mark.parametrize("write", [as_ours, as_short, as_edn])
def test_corrupted_byte_gives_no_columns_or_matches_general_reader(write, tmp_path):
    ops = [Op(0, 5, 0, "invoke", "put", [1, 2]), Op(1, 6, 0, "ok", "put", [1, 2]), Op(2, 7, 1, "invoke", "get", [1, None])]
    data = b"".join(map(write, ops))
    assert read_columns(data, 0) is not None
    kept = 0
    for at in range(len(data)):
        for byte in (b"", b" ", b"0", b"9", b"}", b"\n", b'"', b":"):
            broken = data[:at] + byte + data[at + 1 :]
            columns = read_columns(broken, 0)
            if columns is not None:
                kept += 1
                read = (_parse_ops if write is as_edn else _read_lines)(tmp_path, broken).ops
                assert columns.ops(np.arange(len(columns.kind))) == read, broken
    assert kept > 20  # some changes only alter a number or a name


def test_ops_that_do_not_pair_have_no_partners():
    def pair(*lines):
        return read_columns(b"".join(as_short(Op(i, i, *line)) for i, line in enumerate(lines)), 0).pair()

    good = [(0, "invoke", "put", 1), (1, "invoke", "get", None), (0, "ok", "put", 1), (1, "info", "get", None), (0, "invoke", "get", None)]
    assert pair(*good).tolist() == [2, 3, 0, 1, -1]
    assert pair(*good[:2], (0, "invoke", "get", None)) is None
    assert pair(*good, (1, "ok", "get", None)) is None
    assert pair((0, "invoke", "put", {"key": 1, "value": 1}), (0, "ok", "put", {"key": 2, "value": 1})) is None
    assert pair((10**9, "invoke", "put", 1), (10**9, "ok", "put", 1)).tolist() == [1, 0]


def test_rows_leave_out_the_lines_of_the_nemesis():
    lines = [(0, "invoke", "put", 1), ("nemesis", "info", "start", None), (0, "ok", "put", 1), (1, "invoke", "get", None)]
    columns = read_columns(b"".join(as_short(Op(i, i, *line)) for i, line in enumerate(lines)), 0)
    assert columns.rows([0, 2, 3]).tolist() == [0, 1, 2]
    assert [op.index for op in columns.ops(np.arange(3))] == [0, 2, 3]


def test_keys_in_only_some_lines_give_no_columns():
    """An op without its key would be checked as part of another object."""
    line = '{"index":%d,"time":0,"process":0,"type":"%s","f":"write","value":%s}\n'
    keyed, plain = '{"key":"a","value":1}', "1"
    for values, usual in (([keyed] * 4, True), ([plain] * 4, True), ([keyed, keyed, plain, plain], False)):
        data = "".join(line % (i, ("invoke", "ok")[i % 2], value) for i, value in enumerate(values)).encode()
        assert (read_columns(data, 0) is not None) is usual


@pytest.mark.slow
@pytest.mark.parametrize("values", VALUES)
@pytest.mark.parametrize("write", [as_ours, as_short, as_edn])
def test_parallel_pieces_give_same_columns(values, write, monkeypatch):
    if write is as_edn and "keyed" in values:
        pytest.skip("a map as a value is unusual in EDN")
    pieces = 0
    for seed in range(60):
        rng = random.Random(f"pieces {values} {seed}")
        ops = [op for number in range(6) for op in generate_ops(rng, values)]
        errors = [rng.choice([None, "late", ["a", "b"]]) if write is as_ours else None for _ in ops]
        ops = [msgspec.structs.replace(op, index=at, error=error) for at, (op, error) in enumerate(zip(ops, errors, strict=True))]
        data = b"".join(map(write, ops))
        whole = read_columns(data, 0)
        with monkeypatch.context() as patch:
            patch.setattr(pieces_module, "MIN_PIECE_BYTES", rng.choice([100, 400, 1000]))
            patch.setattr(pieces_module, "count_cores", lambda: 4)
            pieces += len(pieces_module.split_into_pieces(data, 0)) - 1
            found = read_columns(data, 0)
        assert (found is None) == (whole is None), data
        if found is not None:
            assert all(np.array_equal(getattr(found, name), getattr(whole, name)) for name in found.__struct_fields__ if name != "table"), (
                data
            )
            assert np.array_equal(found.table.line, whole.table.line) and np.array_equal(found.table.errors, whole.table.errors)
    assert pieces > 150


FOREIGN_ENCODERS = {
    "json.dumps": lambda op, rng: json.dumps(op),
    "another order, and more fields": lambda op, rng: json.dumps(
        dict(sorted({**op, "host": "dürer-1", "latencyMs": 1.5e-3, "tags": [{}, {"a": [None, True, []]}, "\u00e9\n"]}.items()))
    ),
    "no index": lambda op, rng: json.dumps({name: value for name, value in op.items() if name != "index"}, ensure_ascii=False),
    "neither index nor time": lambda op, rng: json.dumps({name: value for name, value in op.items() if name not in ("index", "time")}),
    "seconds": lambda op, rng: json.dumps({**op, "time": op["time"] / 1000 + 0.5}),
    "a key beside": lambda op, rng: json.dumps({**op, "key": rng.choice(["a", 3])}),
    "many blanks": lambda op, rng: re.sub(r"([]}:,])", r" \1 ", json.dumps(op).replace("{", "{  ")),
}


@pytest.mark.parametrize("values", ["plain", "keyed", "pairs", "answers"])
@pytest.mark.parametrize("how", FOREIGN_ENCODERS)
def test_files_of_other_tools_have_columns_too(how, values, tmp_path, sample):
    taken = 0
    for seed in range(sample(40, quick=10)):
        rng = random.Random(f"{how} {values} {seed}")
        ops = [msgspec.structs.replace(op, time=1000 * op.index) for op in generate_ops(rng, values) if op.type != "info"]
        ops = [msgspec.structs.replace(op, index=at) for at, op in enumerate(ops)]
        data = "".join(FOREIGN_ENCODERS[how](msgspec.to_builtins(op), rng) + "\n" for op in ops).encode()
        if (columns := read_columns(data, 0)) is not None:
            taken += 1
            assert columns.ops(np.arange(len(ops))) == _read_lines(tmp_path, data).ops, data
    assert taken == (0 if how == "a key beside" and values in ("keyed", "pairs") else sample(40, quick=10))


@pytest.mark.slow
def test_corrupted_foreign_file_gives_no_columns_or_matches_general_reader(tmp_path):
    ops = [Op(0, 5, 0, "invoke", "put", [1, 2]), Op(1, 6, 0, "ok", "put", [1, 2]), Op(2, 7, 1, "invoke", "get", [1, None])]
    for how in ("another order, and more fields", "no index", "seconds"):
        data = "".join(FOREIGN_ENCODERS[how](msgspec.to_builtins(op), None) + "\n" for op in ops).encode()
        assert read_columns(data, 0) is not None
        for at in range(len(data)):
            for byte in (b"", b" ", b"0", b"9", b"}", b"\n", b'"', b":", b"e", b"\xff", b"\\"):
                broken = data[:at] + byte + data[at + 1 :]
                if (columns := read_columns(broken, 0)) is not None:
                    assert columns.ops(np.arange(len(columns.kind))) == _read_lines(tmp_path, broken).ops, broken


def test_times_contradicting_line_order_give_no_columns():
    def read(*lines):
        text = '{"time":%d,"process":%d,"type":"%s","f":"write","value":1}\n'
        return read_columns("".join(text % (*line, ("invoke", "ok")[i % 2]) for i, line in enumerate(lines)).encode(), 0)

    assert read((900, 0), (910, 0), (10, 1), (20, 1)) is None
    assert read((10, 0), (20, 0), (900, 1), (910, 1)) is not None


def test_node_named_index_is_not_taken_for_index_field():
    from splitbrain.harness.history.arrays.columns import read_columns

    line = '{{"time":{},"process":0,"type":"{}","f":"write","value":1,"node":"index"}}\n'
    calls = [(line.format(start, "invoke") + line.format(start + 1, "ok")).encode() for start in (1, 900)]
    assert read_columns(calls[0] + calls[1], 0) is not None and read_columns(calls[1] + calls[0], 0) is None
