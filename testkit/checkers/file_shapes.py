"""Writes one history in many shapes: with other values and fields, and in each syntax. The verdict must depend on none of them.

An op is a dict with the fields of JSON lines. Its value is [key, value] or [key, [old, new]] for a register, or a list of micro-ops.
"""

from __future__ import annotations

import bz2
import csv
import gzip
import io
import json
import lzma
import random
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from testkit.checkers.jepsen_file import Key, Tagged, encode_run

Fields = dict[str, Any]
TRACE = " ".join(f'[jepsen.client$eval{n}$fn__{7 * n} invoke "client.clj" {n - 2}]' for n in range(12))
EXCEPTION = (
    '{:via [{:type java.net.SocketTimeoutException, :message "Read timed out: \\"n1\\"", :at [java.net.Socket <init> "Socket.java" 1]}], '
    f':trace [{TRACE}], :cause nil, :data {{:nodes #{{:n1 :n2}}, :conn #object[Conn 0x1f2e "Conn@1f2e"], :share 1/3}}}}'
)
NEMESIS_VALUE = ["isolated", {"n1": ["n2", "n3"], "n2": ["n1"]}]
NEMESIS_EDN = '[:isolated {"n1" #{"n3" "n2"}, "n2" #{"n1"}}]'


def _count(value: Any) -> int:
    return value if isinstance(value, int) else zlib.crc32(value.encode())


def _shuffle_members(value: Any, rng: random.Random) -> Fields:
    members = [("name", value), ("n", 1), ("tags", ["a", None])]
    return dict(rng.sample(members, len(members)))


# Each replaces a stored value, and keeps distinct ones distinct.
VALUES: dict[str, Callable[[Any, random.Random], Any]] = {
    "documents": lambda value, _: {"name": value, "n": 1},
    "reordered documents": _shuffle_members,
    "floats": lambda value, _: _count(value) + 0.5,
    "escapes": lambda value, _: f'{value}é\n"\U0001f600',
    "lists": lambda value, _: [value, 1, 2][: 2 + _count(value) % 2],
    "long integers": lambda value, _: 2**62 + _count(value),
    "strings": lambda value, _: f"value {value}",
    "integers": lambda value, _: _count(value),
}


def change_values(ops: Iterable[Fields], name: str) -> Iterator[Fields]:
    """Yield the ops with values of one kind."""
    rng, make = random.Random(1), VALUES[name]

    def change(value: Any) -> Any:
        return None if value is None else [change(item) for item in value] if isinstance(value, list) else make(value, rng)

    for op in ops:
        if (value := op["value"]) is not None and op["process"] != "nemesis":
            op = op | {"value": [[f, key, change(item)] for f, key, item in value] if op["f"] == "txn" else [value[0], change(value[1])]}
        yield op


def _name_key(op: Fields) -> Fields:
    return (
        op
        if op["f"] == "txn" or op["process"] == "nemesis" or not op["value"]
        else op | {"value": dict(zip(("key", "value"), op["value"]))}
    )


def _change_keys(op: Fields, make: Callable[[Any], Any]) -> Fields:
    if op["process"] == "nemesis" or not isinstance(value := op["value"], list):
        return op
    return op | {"value": [[f, make(key), item] for f, key, item in value] if op["f"] == "txn" else [make(value[0]), value[1]]}


# Each changes one op.
FIELDS: dict[str, Callable[[Fields], Fields]] = {
    "composite keys": lambda op: _change_keys(op, lambda key: ["users", key]),
    "extra fields": lambda op: op | {"meta": {"trace": f"{op['index']:032x}", "tags": ["a", "b"]}},
    "gaps in the indices": lambda op: op | {"index": 3 * op["index"] + 1},
    "infos without values": lambda op: op | {"value": None} if op["type"] == "info" else op,
    "numbered nodes": lambda op: op | {"node": op["index"] % 5},
    "named keys": _name_key,
    "rare odd lines": lambda op: op | {"process": str(op["process"]), "type": op["type"].upper()} if op["index"] % 997 == 5 else op,
}


def format_edn(value: Any, *, keywords: bool = False) -> str:
    """Return a value as EDN. With `keywords`, words are keywords."""
    if isinstance(value, dict):
        return "{" + ", ".join(f":{name} {format_edn(item, keywords=keywords)}" for name, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{' '.join(format_edn(item, keywords=keywords) for item in value)}]"
    if isinstance(value, str) and (value in ("r", "w", "append") or (keywords and value.replace(":", "").replace("-", "").isalnum())):
        return f":{value}"
    return "nil" if value is None else json.dumps(value)


def _format_records(ops: Iterable[Fields], tag: str = "#jepsen.history.Op", *, keywords: bool = False) -> Iterator[str]:
    for op in ops:
        fields = {name: format_edn(value, keywords=keywords or name in ("type", "f", "process", "error")) for name, value in op.items()}
        if op["process"] == "nemesis":
            fields |= {"value": NEMESIS_EDN} if op["value"] == NEMESIS_VALUE else {}
        elif op["type"] == "info":
            fields["exception"] = EXCEPTION
        yield tag + "{" + ", ".join(f":{name} {text}" for name, text in fields.items()) + "}"


def _write_lines(ops: Iterable[Fields]) -> bytes:
    return "".join(json.dumps(op) + "\n" for op in ops).encode()


def _write_csv(ops: Iterable[Fields], format_value: Callable[[Any], str]) -> bytes:
    ops = list(ops)
    file, names = io.StringIO(), list(dict.fromkeys(name for op in ops for name in op))
    writer = csv.writer(file)
    writer.writerow(names)
    for op in ops:
        writer.writerow([format_value(cell) if isinstance(cell := op.get(name), list | dict) else cell for name in names])
    return file.getvalue().encode()


def _write_run_file(ops: Iterable[Fields], chunk: int = 16384) -> bytes:
    def tag(value: Any) -> Any:
        if isinstance(value, list):
            return Tagged("vec", [[tag(item) for item in value]])
        return Key(value) if value in ("r", "w", "append", "nemesis") else value

    names = ("index", "time", "process", "type", "f", "value")
    rows = [(*(tag(op[name]) for name in names), {name: op[name] for name in op if name not in names}) for op in ops]
    return encode_run(rows, min(chunk, len(rows) // 3 + 1))


SYNTAXES: dict[str, Callable[[Iterable[Fields]], bytes]] = {
    "JSON lines": _write_lines,
    "Jepsen's EDN": lambda ops: "".join(record + "\n" for record in _format_records(ops)).encode(),
    "EDN with keywords": lambda ops: "".join(record + "\n" for record in _format_records(ops, "", keywords=True)).encode(),
    "EDN vector": lambda ops: (
        "[" + "\n ".join(record.replace(", :v", ",\n  :v", 1) for record in _format_records(ops, "")) + "]\n"
    ).encode(),
    "JSON array": lambda ops: json.dumps(list(ops), indent=1).encode(),
    "JSON array on one line": lambda ops: json.dumps(list(ops)).encode(),
    "JSON array in an object": lambda ops: json.dumps({"history": list(ops)}, indent=1).encode(),
    "JSON from jq": lambda ops: "".join(json.dumps(op, indent=2) + "\n" for op in ops).encode(),
    "JSON lines with commas": lambda ops: "".join(json.dumps(op, separators=(",\t", ":")) + ",\n\n" for op in ops).encode(),
    "CSV": lambda ops: _write_csv(ops, json.dumps),
    "CSV from pandas": lambda ops: _write_csv(ops, repr),
    "test.jepsen": _write_run_file,
}
COMPRESSIONS: dict[str, Callable[[bytes], bytes]] = {
    "gzip": lambda data: gzip.compress(data, 6),
    "xz": lambda data: lzma.compress(data, preset=1),
    "bzip2": bz2.compress,
}


def write_shape(ops: Iterable[Fields], *names: str) -> bytes:
    """Return the ops as a file. `names` are keys of VALUES, FIELDS and SYNTAXES; the default is JSON lines. The nemesis gets values."""
    ops = (op | {"value": NEMESIS_VALUE} if op["f"] == "start-partition" and names else op for op in ops)
    for name in names:
        ops = change_values(ops, name) if name in VALUES else map(FIELDS[name], ops) if name in FIELDS else ops
    return next((SYNTAXES[name] for name in names if name in SYNTAXES), _write_lines)(ops)
