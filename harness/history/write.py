"""Writes a history to a file: our JSON lines, EDN for Jepsen, Elle and Knossos, or elle-cli's JSON array.

Reading the file back gives the same ops; this is tested for every format with random values. EDN and arrays cannot express that only the
order within sessions is known. Such a history is rejected, since it would gain a real-time order that it never had.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from pathlib import Path

import msgspec

from splitbrain.harness.core.errors import HistoryError, SetupError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.atomic_file import write_atomically
from splitbrain.harness.history import write_edn
from splitbrain.harness.history.formats.jepsen_edn import HEADER
from splitbrain.harness.history.history import History

FORMAT_BY_SUFFIX = {".jsonl": "jsonl", ".json": "json", ".edn": "edn"}
VERDICT_HEADERS = frozenset({"order", "first_txn", "model"})  # headers that affect the verdict, but cannot be expressed in an array


def write_history(history: History, path: Path, format: str = "") -> str:
    """Write a history as jsonl, edn or json, by default according to the file's extension. Return the format.

    Raise HistoryError if the format is unknown or cannot express the history, and SetupError if the file cannot be written.
    """
    format_name = format or FORMAT_BY_SUFFIX.get(path.suffix, "")
    # An array would lose these headers, so write JSON lines unless the user asked for an array explicitly.
    if format_name == "json" and not format and VERDICT_HEADERS & history.header.keys():
        format_name = "jsonl"
    if format_name not in WRITERS:
        message = f"{format_name!r} is not an output format" if format_name else f"the extension of {path} does not select a format"
        raise HistoryError(message, way_out="use .jsonl, .edn or .json, or --to jsonl | edn | json")
    try:
        write_atomically(path, WRITERS[format_name](history, path))
    except OSError as error:
        raise SetupError(f"{path} cannot be written: {error.strerror or error}", "nothing was written", "give another path") from error
    return format_name


def encode_jsonl(history: History, path: Path) -> Iterable[bytes]:
    """Yield our own JSON lines, after a header."""
    encoder = msgspec.json.Encoder(enc_hook=str)
    yield encoder.encode({"splitbrain": 1, **history.header}) + b"\n"
    ops = iter(history.ops)
    while batch := list(islice(ops, 1000)):
        yield encoder.encode_lines(batch)


def encode_edn(history: History, path: Path) -> Iterable[bytes]:
    """Yield one EDN map per line."""
    if history.by_sessions:
        raise HistoryError(
            f"{path}: EDN implies real-time order, but this history has only the order within each session",
            way_out="convert it to .jsonl, whose header records that",
        )
    if header_fields := {name: history.header[name] for name in ("model", "consistency") if name in history.header}:
        yield HEADER + msgspec.json.encode(header_fields) + b"\n"  # the operations may not show these; other tools ignore this comment
    yield from write_edn.format_edn_lines(history.ops)


def encode_json_array(history: History, path: Path) -> Iterable[bytes]:
    """Yield one JSON array for elle-cli, omitting empty fields."""
    if history.by_sessions:
        raise HistoryError(
            f"{path}: an array implies real-time order, but this history has only the order within each session",
            way_out="convert it to .jsonl, whose header records that",
        )
    encode = msgspec.json.Encoder(enc_hook=str).encode
    separator = b"["
    for op in history.ops:
        fields = {name: field_value for name in Op.__struct_fields__ if (field_value := getattr(op, name)) is not None or name == "value"}
        if not op.f:
            del fields["f"]
        yield separator + encode(fields)
        separator = b",\n"
    yield b"]\n" if separator != b"[" else b"[]\n"


WRITERS: dict[str, Callable[[History, Path], Iterable[bytes]]] = {"jsonl": encode_jsonl, "edn": encode_edn, "json": encode_json_array}
