"""Reads a history of any format from a file or folder.

All commands that check, explain or convert use this, so they interpret and reject paths in the same way.
"""

from __future__ import annotations

import gc
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from splitbrain.harness import history as history_package
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util import memory
from splitbrain.harness.core.util.text_encoding import check_utf8, normalize_text
from splitbrain.harness.history import mmap_reader
from splitbrain.harness.history.app_logs import strip_log_prefixes
from splitbrain.harness.history.formats import FOLDER_FORMATS, NON_TEXT_FORMATS, Format, detect_format, load_format
from splitbrain.harness.history.history import History
from splitbrain.harness.history.jepsen import maelstrom
from splitbrain.harness.history.limits import check_depth, make_depth_error
from splitbrain.harness.history.pipes import read_bytes
from splitbrain.harness.history.route import collect_reasons

PATH_HINT = "give a run's folder or a history file"
PARTLY_READ_FORMATS = frozenset({"porcupine", "csv"})  # their readers check the encoding of the parts that they use
JEPSEN_FILES = ("history.edn", "test.jepsen", "history.txt", "jepsen.log")  # the files of a run; a crashed run lacks the first and third


def read_history(path: Path, format: str = "auto", *, every_op: bool = False) -> History:
    """Return the history in a file or a run's folder. With `every_op` all ops are needed as objects, so arrays are skipped.

    Raise HistoryError, naming the file, the line and what was expected, if it is invalid. An incomplete last line is dropped with a note.
    """
    named_format = load_format(format) if format != "auto" else None
    path, folder_listing = _resolve_path(path, format)
    size_before = _get_size(path)
    # Map the file only in Splitbrain's own process, since truncating a mapped file ends the process (mmap_reader.py).
    with collect_reasons() as reasons, _refuse_recursion(path):
        history = None
        if not folder_listing and not every_op and history_package.own_process and size_before >= mmap_reader.MIN_MAPPED_BYTES:
            _check_memory(path, size_before, copies=0)
            history = mmap_reader.read_mapped(path, size_before, format)
        if history is None:
            history = _read_with_format(path, format, named_format, folder_listing, every_op)
    check_depth(path, _list_unchecked_ops(history))
    if not history.route:
        reason = reasons[-1] if reasons else "its format has no compiled reader"
        history.route = f"Python read the file, because {reason}" if isinstance(history.ops, list) else "compiled code read the file"
    maelstrom.add_consistency_header(history, path)
    return history if folder_listing else _check_size_unchanged(path, size_before, history)


def _list_unchecked_ops(history: History) -> Sequence[Op]:
    """Return the ops that Python has decoded. The compiled readers accept no deep ones."""
    if history.table is not None or history.txns is not None:
        return history.of_nemesis()
    return history.ops if isinstance(history.ops, list) else ()


@contextmanager
def _refuse_recursion(path: Path) -> Iterator[None]:
    try:
        yield
    except RecursionError as error:
        raise make_depth_error(str(path)) from error


def _check_size_unchanged(path: Path, size_before: int, history: History) -> History:
    """Return the history, with a note if the file grew while it was read. Raise HistoryError if it shrank."""
    if (size_after := _get_size(path)) < size_before:
        raise mmap_reader.make_truncation_error(path)
    if size_after > size_before:
        history.notes.append("the file grew while it was read: operations written since then may be missing")
    return history


def _read_with_format(path: Path, format: str, named_format: Format | None, folder_listing: bytes, every_op: bool) -> History:
    """Read the history with its format's reader. `folder_listing` has the file names if the path is a folder."""
    data = b"" if folder_listing else _read_text(path)
    head, is_folder = folder_listing or data, bool(folder_listing)
    format_name = detect_format(head, is_folder) if format == "auto" else format
    notes: list[str] = []
    if format_name in ("jsonl", "edn") and (log := strip_log_prefixes(data)) is not None:
        data, notes = log
        format_name = detect_format(data) if format == "auto" else format
    if not format_name or is_folder != (format_name in FOLDER_FORMATS):
        raise HistoryError(f"{path} is a {'folder' if is_folder else 'file'} in no known format", way_out=PATH_HINT)
    gc_was_enabled = gc.isenabled()
    # Reading creates millions of lists and no garbage: repeated garbage collection would take longer than reading. gc.freeze excludes them
    # for good, and avoids copying their pages in forked checkers.
    gc.disable()
    try:
        reader = named_format or load_format(format_name)
        history: History = (getattr(reader, "read_every_op", reader.read) if every_op else reader.read)(path, data)
        history.notes.extend(notes)
        return history
    except (HistoryError, UnicodeDecodeError) as error:
        if format_name not in NON_TEXT_FORMATS | PARTLY_READ_FORMATS:
            check_utf8(path, data)  # if the text is not UTF-8, report that as the cause instead
        if format == "auto" and format_name == "edn":  # the last format gets every file that no other one has recognised
            from splitbrain.harness.history.formats.csv_table import reject_other_table

            reject_other_table(path, data)
        if isinstance(error, HistoryError):
            raise
        raise HistoryError(f"{path} is not text (byte {error.start})", way_out="give a history file") from error
    except MemoryError as error:
        memory.check_fits_as_objects(path, data)
        available = memory.measure_free_memory()
        message = f"{path} needs more memory than the {memory.format_bytes(available.size)} available: {available.bound}"
        raise HistoryError(message, "nothing was checked", "free some memory, or raise the limit") from error
    finally:
        if gc_was_enabled:
            gc.freeze()
            gc.enable()


def _resolve_path(path: Path, format: str) -> tuple[Path, bytes]:
    """Return (the history file, b""), or (the folder, its file names) for a format that reads a whole folder."""
    try:
        if path.is_dir():
            folder_listing = "\n".join(sorted(entry.name for entry in path.iterdir())).encode()
            history_file = find_history_file(path)
            if format in FOLDER_FORMATS or (format == "auto" and history_file is None and detect_format(folder_listing, folder=True)):
                return path, folder_listing
            if history_file is None:
                message = f"{path} is a folder without a history.jsonl (a run), {', '.join(JEPSEN_FILES)} (Jepsen's) or T*.log (Cobra's)"
                raise HistoryError(message, way_out=PATH_HINT)
            path = history_file
        return path, b""
    except OSError as error:
        raise _make_read_error(path, error) from error


def _read_text(path: Path) -> bytes:
    """Return the file's text as UTF-8, after checking that there is enough memory."""
    try:
        _check_memory(path, path.stat().st_size)
        data = normalize_text(path, read_bytes(path))
    except OSError as error:
        raise _make_read_error(path, error) from error
    if not data or data.isspace():  # strip() would copy a large file
        raise HistoryError(f"{path} is empty: it has no operations", way_out=PATH_HINT)
    return data


def _check_memory(path: Path, size: int, copies: int = 1) -> None:
    if size > memory.MAX_UNCHECKED_BYTES:
        with path.open("rb") as file:
            memory.check_fits_as_arrays(path, size, file.read(memory.HEAD_BYTES), copies)


def _get_size(path: Path) -> int:
    try:
        return path.stat().st_size if path.is_file() else 0
    except OSError as error:
        raise _make_read_error(path, error) from error


def find_history_file(folder: Path) -> Path | None:
    """Return the history file in a run's folder: ours, or else the first of a Jepsen run's files that is not empty."""
    files = [folder / name for name in ("history.jsonl", *JEPSEN_FILES)]
    return next((file for file in files if file.is_file() and file.stat().st_size), files[0] if files[0].is_file() else None)


def _make_read_error(path: Path, error: OSError) -> HistoryError:
    return HistoryError(f"{path} cannot be read: {error.strerror or error}", way_out=PATH_HINT)
