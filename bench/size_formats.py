"""Writes a history of JSON lines again in each documented format and spelling of time, for bench/sizes.py."""

from __future__ import annotations

import csv
import gzip
import struct
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta, timezone
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

sys.path.insert(0, str(Path(__file__).parents[1]))

from testkit.checkers.file_shapes import SYNTAXES, format_edn

Fields = dict[str, Any]
Writer = Callable[[Path, Path], None]  # the JSON lines, the new file or folder
START = datetime(2027, 1, 8, 9, tzinfo=UTC)
CSV_COLUMNS = ("index", "time", "process", "type", "f", "value", "node", "error")
FASTLIN_METHODS = {"enqueue": "enq", "dequeue": "deq"}
COBRA_INITIAL = 0xBEBEEBEE


def _read_ops(source: Path) -> Iterator[Fields]:
    with source.open("rb") as lines:
        yield from map(msgspec.json.decode, lines)


def _by_line(format_op: Callable[[Fields], str], head: str = "", encoding: str = "utf-8") -> Writer:
    def write(source: Path, target: Path) -> None:
        with target.open("w", encoding=encoding, buffering=1 << 20) as file:
            file.write(head)
            file.writelines(format_op(op) + "\n" for op in _read_ops(source))

    return write


def _to_date(time: int, start: datetime = START) -> datetime:
    return start + timedelta(microseconds=time // 1000)


def _format_iso(time: int) -> str:
    return _to_date(time).isoformat(timespec="microseconds").replace("+00:00", "Z")


def _format_json(op: Fields) -> str:
    return msgspec.json.encode(op).decode()


def _with_time(spell: Callable[[int], Any]) -> Writer:
    return _by_line(lambda op: _format_json(op | {"time": spell(op["time"])}))


def _format_process(op: Fields) -> str:
    return ":nemesis" if op["process"] == "nemesis" else str(op["process"])


def _format_record(op: Fields, spell: Callable[[int], str] = str) -> str:
    fields = f":index {op['index']}, :time {spell(op['time'])}, :type :{op['type']}, :process {_format_process(op)}, :f :{op['f']}"
    error = f", :error :{op['error']}" if "error" in op else ""
    return f"#jepsen.history.Op{{{fields}, :value {format_edn(op['value'])}{error}}}"


def _format_printed(op: Fields) -> str:
    error = f"\t:{op['error']}" if "error" in op else ""
    return f"{_format_process(op)}\t:{op['type']}\t:{op['f']}\t{format_edn(op['value'])}{error}"


def _format_logged(op: Fields) -> str:
    date = _to_date(op["time"]).isoformat(" ", "milliseconds")[:23].replace(".", ",")
    return f"{date}{{GMT}}\tINFO\t[jepsen worker 1] jepsen.print: {_format_printed(op)}"


def _write_csv(source: Path, target: Path, spell: Callable[[int], Any] = str, delimiter: str = ",") -> None:
    with target.open("w", newline="") as file:
        writer = csv.writer(file, delimiter=delimiter)
        writer.writerow(CSV_COLUMNS)
        for op in _read_ops(source):
            cells = op | {"time": spell(op["time"]), "value": "" if op["value"] is None else _format_json(op["value"])}
            writer.writerow(map(cells.get, CSV_COLUMNS))


def _write_array(source: Path, target: Path) -> None:
    target.write_bytes(b"[" + source.read_bytes().rstrip().replace(b"\n", b",\n") + b"]\n")


def _write_gzip(source: Path, target: Path) -> None:
    target.write_bytes(gzip.compress(source.read_bytes(), 1))


def _write_run_file(source: Path, target: Path) -> None:
    target.write_bytes(SYNTAXES["test.jepsen"](_read_ops(source)))


def _write_fastlin(source: Path, target: Path) -> None:
    """Write one queue, which must have no timeouts."""
    invoked_at: dict[int, int] = {}
    with target.open("w", buffering=1 << 20) as file:
        file.write("# queue\n")
        for op in _read_ops(source):
            if op["type"] == "invoke":
                invoked_at[op["process"]] = op["time"]
            elif op["type"] == "ok":
                file.write(f"{FASTLIN_METHODS[op['f']]} {op['value'] or -1} {invoked_at[op['process']]} {op['time']}\n")


def _read_sessions(source: Path) -> list[list[tuple[int, list[Any]]]]:
    """Return each process's committed transactions, with a number for each. There must be no timeouts."""
    sessions = defaultdict[int, list[tuple[int, list[Any]]]](list)
    for op in _read_ops(source):
        if op["type"] == "ok":
            sessions[op["process"]].append((op["index"], op["value"]))
    return list(sessions.values())


def _write_plume(source: Path, target: Path) -> None:
    with target.open("w", buffering=1 << 20) as file:
        for session, txns in enumerate(_read_sessions(source), 1):
            file.writelines(f"{f}({key},{value or 0},{session},{number})\n" for number, mops in txns for f, key, value in mops)


def _write_awdit(source: Path, target: Path) -> None:
    """Write 0 to each key first, since the format has no initial values."""
    sessions = _read_sessions(source)
    keys = sorted({key for txns in sessions for _, mops in txns for _, key, _ in mops})
    sessions.insert(0, [(0, [["w", key, 0] for key in keys])])
    texts = ("---\n".join("".join(f"{f} {key} {value or 0}\n" for f, key, value in mops) for _, mops in txns) for txns in sessions)
    target.write_text("===\n".join(texts))


def _write_dbcop(source: Path, target: Path) -> None:
    sessions = _read_sessions(source)
    with target.open("wb", buffering=1 << 20) as file:
        date = struct.pack("<Q", 25) + START.isoformat().encode()
        file.write(struct.pack("<6Q", 0, len(sessions), 1, 1, 1, 5) + b"bench" + 2 * date + struct.pack("<Q", len(sessions)))
        for txns in sessions:
            file.write(struct.pack("<Q", len(txns)))
            for _, mops in txns:
                events = b"".join(struct.pack("<?QQ?", f == "w", key, value or 0, True) for f, key, value in mops)
                file.write(struct.pack("<Q", len(mops)) + events + b"\1")


def _write_cobra(source: Path, target: Path) -> None:
    sessions = _read_sessions(source)
    writers = {value: number for txns in sessions for number, mops in txns for f, _, value in mops if f == "w"}

    def encode(f: str, key: int, value: int | None) -> bytes:
        if f == "w":
            return struct.pack(">c3Q", b"W", value, key, value)
        return struct.pack(">c4Q", b"R", writers.get(value, COBRA_INITIAL), value or COBRA_INITIAL, key, value or 0)

    target.mkdir(exist_ok=True)
    for session, txns in enumerate(sessions):
        with (target / f"T{session}.log").open("wb", buffering=1 << 20) as file:
            for number, mops in txns:
                file.write(struct.pack(">cQ", b"S", number) + b"".join(encode(*mop) for mop in mops) + struct.pack(">cQ", b"C", number))


_BERLIN = START.astimezone(timezone(timedelta(hours=1)))
WRITERS: dict[str, Writer] = {
    "json": _write_array,
    "csv": _write_csv,
    "edn": _by_line(_format_record),
    "history.txt": _by_line(_format_printed),
    "jepsen.log": _by_line(_format_logged),
    "test.jepsen": _write_run_file,
    "gzip": _write_gzip,
    "UTF-16": _by_line(_format_json, encoding="utf-16"),
    "an application's log": _by_line(lambda op: f"{_format_iso(op['time'])} INFO client {_format_json(op)}"),
    "no times": _by_line(lambda op: _format_json({name: op[name] for name in op if name not in ("index", "time")})),
    "seconds": _with_time(lambda time: round(START.timestamp() + time / 1e9, 6)),
    "dates in UTC": _with_time(_format_iso),
    "dates with a space and a zone": _with_time(lambda time: str(_to_date(time, _BERLIN))),
    "edn with #inst": _by_line(partial(_format_record, spell=lambda time: f'#inst "{_format_iso(time)}"')),
    "csv with dates": partial(_write_csv, spell=lambda time: _format_iso(time)[:-1].replace("T", " ")),
    "csv with decimal commas": partial(_write_csv, spell=lambda time: f"{time / 1e9:.6f}".replace(".", ","), delimiter=";"),
    "csv with serial dates": partial(_write_csv, spell=lambda time: f"{46395 + time / 86400e9:.10f}"),
    "txt": _write_fastlin,
    "plume": _write_plume,
    "awdit": _write_awdit,
    "dbcop": _write_dbcop,
    "cobra": _write_cobra,
}
