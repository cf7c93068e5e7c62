"""Writes EDN for Jepsen, Elle and Knossos: one map per line, with keywords for all names.

Those tools compare keywords: they do not recognise {:f "txn", :value [["append" 1 1]]} as a transaction. Our own reader converts keywords
to strings, so reading the file back gives the same operations.

Sources: jepsen.history (a client's process is a number, all others are keywords), elle.txn (:append, :r, :w), elle-cli's README
(transactions may leave out :f), and Porcupine's parser of key-value logs (its fields in this order, and no others).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.keys import has_named_key

_WORD = re.compile(r"[A-Za-z][A-Za-z0-9*+!?<>=_.-]*\Z")
_NUMBER = re.compile(r"-?[1-9]\d{0,17}\Z|0\Z")  # map keys that were numbers, which JSON does not support
_KEYWORD_KEY = re.compile(r"[A-Za-z_*+!?<>=-][A-Za-z0-9*+!?<>=_-]*\Z")  # map keys that can be keywords
_PROCESS = re.compile(r"[A-Za-z][\w-]*(?::[\w-]+)*\Z", re.ASCII)
MICRO_OP_NAMES = frozenset({"append", "r", "w", "send", "poll"})
REGISTER, KV = frozenset({"read", "write", "cas"}), frozenset({"get", "put", "append"})
_ESCAPES = {"\n": "\\n", "\t": "\\t", "\r": "\\r", '"': '\\"', "\\": "\\\\"}
MIN_KERNEL_OPS = 20_000  # for fewer, writing in Python is faster than loading the kernel
BLOCK_OPS = 50_000  # converted at a time
_SPECIAL = re.compile(r'[\n\t\r"\\]')


def format_edn_lines(ops: Sequence[Op]) -> Iterable[bytes]:
    """Return the operations as EDN, one per line."""
    clients = [op for op in ops if op.is_client]
    keyed = bool(clients) and all(has_named_key(op.value) and len(op.value) == 2 for op in clients)
    fs = {op.f for op in clients} if keyed else set()
    # Histories of get, put and append on keys are written in Porcupine's layout.
    if fs and fs <= KV:
        bare = len(clients) == len(ops) and not any(op.time or op.error or op.node or op.ext for op in ops)
        return (_format_porcupine_line(op, bare) for op in ops)
    tuples = "read" in fs and fs <= REGISTER  # Jepsen's independent keys; `check` recognises them by reads of [key nil]
    if len(ops) >= MIN_KERNEL_OPS and use_kernels():
        return _format_with_kernel(ops, tuples)
    return (_format_line(op, tuples) for op in ops)


def _format_with_kernel(ops: Sequence[Op], tuples: bool) -> Iterable[bytes]:
    """Yield the lines by translating JSON with a kernel. Those that it skips are formatted in Python."""
    import numpy as np

    from splitbrain.harness.history.arrays.write_edn_kernels import rewrite_json_as_edn

    encode = msgspec.json.Encoder(enc_hook=str).encode_lines
    for begin in range(0, len(ops), BLOCK_OPS):
        block = ops[begin : begin + BLOCK_OPS]
        lines = np.frombuffer(encode(block), np.uint8)
        # EDN adds at most a space after a comma and a colon before a name, so it is never more than twice as long as the JSON.
        out, line_ends = np.empty(2 * len(lines), np.uint8), np.empty(len(block), np.int64)
        rewrite_json_as_edn(lines, tuples, out, line_ends)
        written, copied_to = out.tobytes(), 0
        # A line that the kernel skipped has no output, so it ends where the previous one did. Insert Python's version there.
        for number in np.flatnonzero(np.diff(line_ends, prepend=0) == 0).tolist():
            yield written[copied_to : line_ends[number]]
            yield _format_line(block[number], tuples)
            copied_to = int(line_ends[number])
        yield written[copied_to : line_ends[-1]]


def _format_line(op: Op, tuples: bool) -> bytes:
    """Format one op. With `tuples`, a client's keyed value is written as Jepsen's [key value]."""
    value = f"[{format_edn(op.value['key'])} {format_edn(op.value['value'])}]" if tuples and op.is_client else _format_value(op)
    f = f", :f {_format_name(op.f)}" if op.f else ""
    return _format_map(f":index {op.index}, :time {op.time}, :type :{op.type}, :process {_format_process(op)}{f}, :value {value}", op)


def _format_porcupine_line(op: Op, bare: bool) -> bytes:
    """Format a line for Porcupine, whose regular expression allows only the fields that it expects.

    With `bare`, the index and time are left out.
    """
    if not has_named_key(op.value):
        return _format_line(op, False)
    key, value = op.value["key"], op.value["value"]
    index_and_time = "" if bare else f":index {op.index}, :time {op.time}, "
    return _format_map(
        f"{index_and_time}:process {_format_process(op)}, :type :{op.type}, :f :{op.f}, :key {format_edn(key)}, :value {format_edn(value)}",
        op,
    )


def _format_map(fields: str, op: Op) -> bytes:
    optional_fields = "".join(
        f", :{name} {format_edn(field_value)}"
        for name, field_value in (("error", op.error), ("node", op.node), ("ext", op.ext))
        if field_value is not None
    )
    return f"{{{fields}{optional_fields}}}\n".encode()


def _format_process(op: Op) -> str:
    return str(op.process) if isinstance(op.process, int) else f":{op.process}" if _PROCESS.match(op.process) else format_edn(op.process)


def _format_name(text: str) -> str:
    return f":{text}" if _WORD.match(text) else format_edn(text)


def _format_value(op: Op) -> str:
    value = op.value
    if isinstance(value, list) and value and all(map(_is_micro_op, value)):
        return "[" + " ".join("[" + " ".join([f":{mop[0]}", *map(format_edn, mop[1:])]) + "]" for mop in value) + "]"
    return format_edn(value)


def _is_micro_op(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and isinstance(value[0], str) and value[0] in MICRO_OP_NAMES


def _format_key(key: Any) -> str:
    if not isinstance(key, str):
        return format_edn(key)
    return key if _NUMBER.match(key) else f":{key}" if _KEYWORD_KEY.match(key) else format_edn(key)


def format_edn(value: Any) -> str:
    """Format a JSON value as EDN."""
    if value is None:
        return "nil"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int | float):
        return repr(value)
    if isinstance(value, str):
        return f'"{_SPECIAL.sub(lambda match: _ESCAPES[match[0]], value)}"'
    if isinstance(value, dict):
        return "{" + ", ".join([f"{_format_key(key)} {format_edn(item)}" for key, item in value.items()]) + "}"
    if isinstance(value, list | tuple):
        return "[" + " ".join(map(format_edn, value)) + "]"
    return format_edn(str(value))
