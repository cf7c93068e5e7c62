"""A table describes the history that the general reader gives for the same lines, whatever their values; or else there is no table."""

import json
import random
from pathlib import Path

import msgspec
import numpy as np
import pytest

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays import nodes as nodes_module
from splitbrain.harness.history.arrays import pieces, shapes
from splitbrain.harness.history.arrays.codes import MISSING, OPAQUE, Strings, is_integer, is_scalar, is_string, number_codes
from splitbrain.harness.history.arrays.outline import build_outline
from splitbrain.harness.history.arrays.table import read_table
from splitbrain.harness.history.formats.jsonl import _read_lines

SCALARS = [None, True, False, 0, 1, -7, 10**18 - 1, "", "a", "1", "seven77", "eight888", "key", "é", "ünï-cödé", 'q"\\', "\0", "a\0", "[,]"]
WITHOUT_CODE = [1.0, -2.5e-3, 10**18, 1e22]


def has_code(value):
    return not isinstance(value, list | dict | float) and not (isinstance(value, int) and abs(value) >= 10**18)


def random_value(rng, depth=0):
    def inner():
        return random_value(rng, depth + 1)

    form = rng.randrange(7) if depth < 3 and rng.random() < 0.8 - 0.25 * depth else -1
    if form < 0:
        return rng.choice([*SCALARS, *SCALARS, *WITHOUT_CODE, f"unique-{rng.randrange(300)}"])
    if form < 3:
        return [inner(), inner()]
    if form < 5:
        return {"key": inner(), "value": inner()}
    return (
        [inner() for _ in range(rng.randrange(4))]
        if form == 5
        else {rng.choice(["key", "value", "a long name", "é"]): inner() for _ in "ab"}
    )


def random_lines(rng, dialect):
    lines, pending = [], set()
    for index in range(rng.randint(1, 25)):
        process = rng.choice([0, 1, 2, 10**12, "nemesis"] if index else [0])
        type_ = rng.choice(["ok", "fail", "info", "info"]) if process in pending else "invoke"
        pending ^= {process}
        value = None if type_ == "info" and rng.random() < 0.5 else random_value(rng)
        line = {"index": index, "time": 2**60 + index, "process": process, "type": type_, "f": rng.choice(["read", "cas"]), "value": value}
        line |= {name: random_value(rng) for name in ("ext", "error") if rng.random() < 0.3}
        line |= {"node": rng.choice(["n1", "read", "nœud", None])} if rng.random() < 0.7 else {}
        if dialect == "key field":
            line["key"] = rng.choice(["a", 3, "a long key"])
        elif dialect == "final":
            line |= {"ext": None, **({"final?": True} if rng.random() < 0.3 else {})}
        elif dialect == "seconds":
            line["time"] = index + 0.1
        lines.append(json.dumps(line, ensure_ascii=rng.random() < 0.5, separators=rng.choice([(",", ":"), (" , ", " : ")])) + "\n")
    return "".join(lines).encode()


def expect_shape(value):
    """Return (shape, key, value, second) by the table in shapes.py, with ... for a blank."""

    def is_pair(item):
        return isinstance(item, list) and len(item) == 2 and all(map(has_code, item))

    if has_code(value):
        return shapes.ATOM, ..., value, ...
    named = isinstance(value, dict) and list(value) == ["key", "value"]
    if (named or (isinstance(value, list) and len(value) == 2)) and has_code((parts := list(value.values()) if named else value)[0]):
        if has_code(parts[1]):
            return shapes.KEYED if named else shapes.PAIR, *parts, ...
        if is_pair(parts[1]):
            return shapes.KEYED_PAIR if named else shapes.NESTED, parts[0], *parts[1]
        if named:
            return shapes.KEYED_OTHER, parts[0], ..., ...
    return shapes.OTHER, ..., ..., ...


def assert_nodes_are(nodes, values):
    encode = nodes.strings.encode
    assert nodes.is_list.tolist() == [isinstance(value, list) for value in values]
    assert nodes.is_map.tolist() == [isinstance(value, dict) for value in values]
    assert nodes.lengths.tolist() == [len(value) if isinstance(value, list | dict) else 0 for value in values]
    for code, value in zip(nodes.codes.tolist(), values, strict=True):
        assert isinstance(value, list | dict) or code == (MISSING if value is ... else encode(value))
    if not any(isinstance(value, list | dict) and value for value in values):
        return
    items = [(at, item) for at, value in enumerate(values) if isinstance(value, list) for item in value]
    owner, children = nodes.items()
    assert owner.tolist() == [at for at, _ in items]
    assert_nodes_are(children, [item for _, item in items])
    members = [(at, *member) for at, value in enumerate(values) if isinstance(value, dict) for member in value.items()]
    owner, names, children = nodes.members()
    assert list(zip(owner.tolist(), map(nodes.strings.decode, names), strict=True)) == [member[:2] for member in members]
    assert_nodes_are(children, [member[2] for member in members])
    assert_nodes_are(nodes.item(1), [value[1] if isinstance(value, list) and len(value) > 1 else ... for value in values])
    assert_nodes_are(nodes.member("a long name"), [value.get("a long name", ...) if isinstance(value, dict) else ... for value in values])


@pytest.mark.costly
@pytest.mark.parametrize("dialect", ["ours", "another tool", "key field", "final", "seconds"])
def test_table_matches_general_reader(dialect, monkeypatch, sample):
    for module in (pieces, nodes_module):
        monkeypatch.setattr(module, "MIN_PIECE_BYTES", 300)
        monkeypatch.setattr(module, "count_cores", lambda: 3)
    header = b'{"splitbrain":1}\n' if dialect == "ours" else b""
    for seed in range(sample(40, quick=10)):
        data = header + random_lines(random.Random(f"{dialect} {seed}"), dialect)
        table, history = read_table(data, len(header), ours=bool(header)), _read_lines(Path(), data)
        ops, everything = history.ops, np.arange(len(history))
        assert msgspec.json.encode(table.ops(everything)) == msgspec.json.encode(ops), data  # as JSON, 1 differs from True
        seen, expected = table.outline, build_outline(ops)
        assert all(np.array_equal(getattr(seen, name), getattr(expected, name)) for name in ("kind", "process", "time", "erred"))
        assert [(seen.names[f], seen.names[node]) for f, node in zip(seen.f, seen.node, strict=True)] == [
            (op.f, op.node or "") for op in ops
        ]
        assert set(table.fs) == {op.f for op in ops if op.is_client}
        assert table.named("read").tolist() == [op.is_client and op.f == "read" for op in ops]
        for op in ops:
            shape, *parts = expect_shape(op.value if op.is_client else [])
            codes = [blank if part is ... else table.strings.encode(part) for part, blank in zip(parts, (MISSING, MISSING, 0), strict=True)]
            assert [column[op.index] for column in (table.shape, table.key, table.value, table.second)] == [shape, *codes], op
        assert table.shapes == {table.shape[op.index] for op in ops if op.is_client}
        for field in ("value", "ext"):
            assert_nodes_are(table.parse(everything, field), [getattr(op, field) if op.is_client else ... for op in ops])
        calls = [(call.invoke.index, call.completion.index if call.completion else -1, call.outcome) for call in history.calls()]
        assert [(a, b, ("ok", "fail", "info")[c - 1]) for a, b, c in zip(*table.calls(), strict=True)] == calls
        assert [op.index for op in table.excerpt(calls[0][:1] * 2)] == [at for at in calls[0][:2] if at >= 0]
        errors = [(op.type, str(op.error)) for op in ops if op.is_client and op.type != "invoke" and op.error is not None]
        assert sorted(table.error_texts().elements()) == sorted(errors)


@pytest.mark.slow
def test_damaged_line_is_rejected_or_read_as_by_the_general_reader():
    for value in (45, {"key": "a long key", "value": [1, "b"]}, ["k", [None, True]], {"key": 1, "value": [[2.5], {}]}):
        line = msgspec.json.encode(Op(0, 12, 3, "info", "add", value, {"a": [1]}, "n1", [None])) + b"\n"
        for at in range(len(line)):
            for instead in (b"", b"1", b"-", b'"', b"\n", b"\xff", b"\\", b"]", b"}", b",", b".", b"e"):
                data = line[:at] + instead + line[at + 1 :]
                if (table := read_table(data, 0, ours=True)) is not None:
                    (op,) = _read_lines(Path(), b'{"splitbrain":1}\n' + data).ops
                    assert (table.ops([0]), table.time[0], table.process[0], table.names) == (
                        [op],
                        op.time,
                        op.process,
                        [op.f, op.node or ""],
                    )
                    assert table.shape[0] == expect_shape(op.value)[0], data
                    assert_nodes_are(table.parse([0]), [op.value])


@pytest.mark.parametrize(("time", "fits"), [("8999999999999999999", True), ("9999999999999999999", False), ("0999999999999999999", False)])
def test_times_may_be_nanoseconds_since_1970(time, fits):
    table = read_table(b'{"index":0,"time":%s,"process":0,"type":"invoke","f":"read","value":null}\n' % time.encode(), 0)
    assert table.time.tolist() == [int(time)] if fits else table is None


def test_equal_codes_mean_equal_values_of_one_type():
    strings = Strings()
    values = [*SCALARS, *(f"string {number}" * (1 + number % 5) for number in range(3000))]  # enough for the tables to grow
    codes = np.array([strings.encode(value) for value in values])
    assert len(set(codes.tolist())) == len(values) and codes.tolist() == [strings.encode(value) for value in values]
    assert repr([strings.decode(code) for code in codes]) == repr(values)
    assert is_scalar(codes).all() and not is_scalar(np.array([MISSING, OPAQUE])).any()
    assert (is_integer(codes).tolist(), is_string(codes).tolist()) == tuple([type(value) is t for value in values] for t in (int, str))
    assert {strings.encode(value) for value in [*WITHOUT_CODE, [], {}]} == {OPAQUE}


def test_strings_that_end_alike_stay_distinct():
    values = [f"{number % 698} and the same end" for number in range(3000)] + ["value-002390", "value-009240"]  # these have equal hashes
    table = read_table(msgspec.json.Encoder().encode_lines([Op(at, 0, at, "invoke", "write", value) for at, value in enumerate(values)]), 0)
    assert list(map(table.strings.decode, table.value)) == values and table.strings.count == 700


def test_codes_are_numbered_in_order_of_first_appearance():
    rng = random.Random(1)
    codes = [rng.choice([1, -1, 1 << 40]) * rng.randrange(3000) for _ in range(9000)]
    numbers, distinct = number_codes(np.array(codes))
    assert distinct.tolist() == list(dict.fromkeys(codes)) and distinct[numbers].tolist() == codes


def test_calls_that_do_not_alternate_are_not_paired():
    for types in (["invoke", "invoke"], ["ok"], ["invoke", "ok", "ok"]):
        table = read_table(msgspec.json.Encoder().encode_lines([Op(at, 0, 0, type_, "read") for at, type_ in enumerate(types)]), 0)
        assert table.partner is None and table.calls() is None
