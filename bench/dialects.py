"""Rewrites a history of compact JSON lines the way other tools would write it. Each function returns the new file."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

NEMESIS_EVERY = 20_000  # lines between two faults
GRUDGE = '[:isolated {"n1" #{"n2" "n3"}, "n2" #{"n1"}, "n3" #{"n1"}}]'


def rewrite_with_json_dumps(path: Path) -> Path:
    """Rewrite the history as Python's json.dumps writes it."""
    rewritten = path.with_name("dumped.jsonl")
    with rewritten.open("w", buffering=1 << 20) as file:
        file.writelines(json.dumps(op) + "\n" for op in _read_ops(path))
    return rewritten


def rewrite_as_other_tool(path: Path) -> Path:
    """Rewrite the history with json.dumps, sorted fields, an extra field, a nemesis, CRLF, and no line ending after the last line."""
    rewritten = path.with_name("foreign.jsonl")
    with rewritten.open("w", buffering=1 << 20, newline="") as file:
        for op in _with_nemesis(path):
            file.write(("\r\n" if op["index"] else "") + json.dumps({**op, "try": 1}, sort_keys=True))
    return rewritten


def rewrite_as_jepsen(path: Path) -> Path:
    """Rewrite the history as Jepsen's history.edn since 2022: records, a nemesis, and an error for each unsuccessful operation."""
    rewritten = path.with_name("history.edn")
    with rewritten.open("w", buffering=1 << 20) as file:
        for op in _with_nemesis(path):
            nemesis = op["process"] == "nemesis"
            process, value = (":nemesis", GRUDGE if op["value"] else "nil") if nemesis else (op["process"], _format_edn(op["value"]))
            error = "" if nemesis or op["type"] in ("invoke", "ok") else ', :error [:timeout "no answer"]'
            fields = f":index {op['index']}, :time {op['time']}, :type :{op['type']}, :process {process}, :f :{op['f']}, :value {value}"
            file.write(f"#jepsen.history.Op{{{fields}{error}}}\n")
    return rewritten


def _read_ops(path: Path) -> Iterator[dict[str, Any]]:
    with path.open() as lines:
        yield from map(json.loads, lines)


def _with_nemesis(path: Path) -> Iterator[dict[str, Any]]:
    """Yield the operations with nemesis operations inserted. As in Jepsen, each fault has two lines, both of type info."""
    index = 0
    for number, op in enumerate(_read_ops(path)):
        for value in (None, ["isolated", {"n1": ["n2", "n3"]}]) if number % NEMESIS_EVERY == 0 else ():
            yield {"index": index, "time": op["time"], "process": "nemesis", "type": "info", "f": "start-partition", "value": value}
            index += 1
        yield {**op, "index": index}
        index += 1


def _format_edn(value: Any) -> str:
    if isinstance(value, list):
        return f"[{' '.join(map(_format_edn, value))}]"
    return "nil" if value is None else f":{value}" if isinstance(value, str) else str(value)
