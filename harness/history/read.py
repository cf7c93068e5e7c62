"""Reads a history of any format from a file or folder.

All commands that check, explain or convert use this, so they interpret and reject paths in the same way.
"""

from __future__ import annotations

import gc
from pathlib import Path

from splitbrain.harness import history as history_package
from splitbrain.harness.errors import HistoryError
from splitbrain.harness.history import maelstrom, mapped, memory, txn_columns, write_edn
from splitbrain.harness.history.columns import read_columns
from splitbrain.harness.history.formats import OF_FOLDERS, OF_NUMBERS, Format, format_named, recognise
from splitbrain.harness.history.history import History
from splitbrain.harness.history.log_lines import without_prefixes
from splitbrain.harness.history.saved import as_text, refuse_old_encoding

WANTED = "give a run's folder or a history file"
OF_JEPSEN = ("history.edn", "test.jepsen", "history.txt", "jepsen.log")  # the files of a run; a crashed run lacks the first and third


def read_history(path: Path, format: str = "auto", *, every_op: bool = False) -> History:
    """Return the history in a file or a run's folder. With `every_op` all ops are needed as objects, so arrays are skipped.

    Raise HistoryError, naming the file, the line and what was expected, if it is invalid. An incomplete last line is dropped with a note.
    """
    named_format = format_named(format) if format != "auto" else None
    path, names = _place(path, format)
    size_before = _size(path)
    if not names and not every_op and history_package.own_process and size_before >= mapped.LEAST:
        _refuse_large(path, size_before, copies=0)
        if (history := mapped.read_mapped(path, size_before, format)) is not None:
            maelstrom.add_promise(history, path)
            return _unchanged(path, size_before, history)
    history = _read(path, format, named_format, names, every_op)
    maelstrom.add_promise(history, path)
    return history if names else _unchanged(path, size_before, history)


def _unchanged(path: Path, size_before: int, history: History) -> History:
    """Return the history, with a note if the file grew while it was read. Raise HistoryError if it shrank."""
    if (after := _size(path)) < size_before:
        raise mapped.shortened(path)
    if after > size_before:
        history.notes.append("the file grew while it was read: operations written since then may be missing")
    return history


def _read(path: Path, format: str, named_format: Format | None, names: bytes, every_op: bool) -> History:
    """Read the history with its format's reader. `names` lists the files if the path is a folder."""
    data = b"" if names else _content(path)
    head, folder = names or data, bool(names)
    chosen = recognise(head, folder) if format == "auto" else format
    notes: list[str] = []
    if chosen in ("jsonl", "edn") and (log := without_prefixes(data)) is not None:
        data, notes = log
        chosen = recognise(data) if format == "auto" else format
    if not chosen or folder != (chosen in OF_FOLDERS):
        raise HistoryError(f"{path} is a {'folder' if folder else 'file'} in no known format", way_out=WANTED)
    collecting = gc.isenabled()
    # Reading creates millions of lists and no garbage: repeated garbage collection would take longer than reading. gc.freeze excludes them
    # for good, and avoids copying their pages in forked checkers.
    gc.disable()
    try:
        reader = named_format or format_named(chosen)
        history: History = (getattr(reader, "read_every_op", reader.read) if every_op else reader.read)(path, data)
        history.notes.extend(notes)
        return history
    except (HistoryError, UnicodeDecodeError) as error:
        if chosen not in OF_NUMBERS:
            refuse_old_encoding(path, data)  # an old encoding is the cause of any other error
        if isinstance(error, HistoryError):
            raise
        raise HistoryError(f"{path} is not text (byte {error.start})", way_out="give a history file") from error
    except MemoryError as error:
        memory.refuse_objects(path, data)
        available = memory.free()
        message = f"{path} needs more memory than the {memory.text(available.size)} that are free: {available.bound}"
        raise HistoryError(message, "nothing was judged", "give it more memory") from error
    except RecursionError as error:
        raise HistoryError(f"{path} is nested too deeply for a history", way_out="give a history file") from error
    finally:
        if collecting:
            gc.freeze()
            gc.enable()


def _place(path: Path, format: str) -> tuple[Path, bytes]:
    """Return (the history file, b""), or (the folder, its file names) for a format that reads a whole folder."""
    try:
        if path.is_dir():
            names = "\n".join(sorted(entry.name for entry in path.iterdir())).encode()
            history_file = _history_in(path)
            if format in OF_FOLDERS or (format == "auto" and history_file is None and recognise(names, folder=True)):
                return path, names
            if history_file is None:
                message = f"{path} is a folder without a history.jsonl (a run), {', '.join(OF_JEPSEN)} (Jepsen's) or T*.log (Cobra's)"
                raise HistoryError(message, way_out=WANTED)
            path = history_file
        return path, b""
    except OSError as error:
        raise _unread(path, error) from error


def _content(path: Path) -> bytes:
    """Return the file's text as UTF-8, after checking that there is enough memory."""
    try:
        _refuse_large(path, path.stat().st_size)
        data = as_text(path, path.read_bytes())
    except OSError as error:
        raise _unread(path, error) from error
    if not data or data.isspace():  # strip() would copy a large file
        raise HistoryError(f"{path} is empty: it has no operations", way_out=WANTED)
    return data


def _refuse_large(path: Path, size: int, copies: int = 1) -> None:
    if size > memory.SMALL:
        with path.open("rb") as file:
            memory.refuse_large(path, size, file.read(memory.HEAD), copies)


def _size(path: Path) -> int:
    try:
        return path.stat().st_size if path.is_file() else 0
    except OSError as error:
        raise _unread(path, error) from error


def _history_in(folder: Path) -> Path | None:
    """Return the history file in a run's folder: ours, or else the first of a Jepsen run's files that is not empty."""
    files = [folder / name for name in ("history.jsonl", *OF_JEPSEN)]
    return next((file for file in files if file.is_file() and file.stat().st_size), files[0] if files[0].is_file() else None)


def _unread(path: Path, error: OSError) -> HistoryError:
    return HistoryError(f"{path} cannot be read: {error.strerror or error}", way_out=WANTED)


def compile_kernels() -> None:
    """Compile and cache all kernels by reading and checking small histories."""
    from splitbrain.harness.history.edn_lines import raws_of_lines
    from splitbrain.harness.history.formats import text_objects
    from splitbrain.harness.history.run_lines import read_run_lines
    from splitbrain.harness.registry import find, names

    line = '{"index":%d,"time":0,"process":0,"type":"%s","f":"%s","value":{"key":"a","value":%s},"error":null,"node":"n1","ext":null}\n'
    ops = [("invoke", "write", 1), ("ok", "write", 1), ("invoke", "read", "null"), ("ok", "read", 1)]
    data = "".join(line % (i, *op) for i, op in enumerate(ops)).encode()
    columns, timed = read_columns(data, 0), read_columns(data.replace(b'"index"', b'"line"'), 0)
    text = text_objects.read_large(Path(), b"# queue\nenq 1 0 1\n")
    assert columns is not None and timed is not None and text is not None, "the small histories must be regular"
    read_run_lines(data, 0)
    raws_of_lines(b"{:type :invoke}\n")
    txn_columns.compile_kernels()
    write_edn.compile_kernels()
    for name in names("checkers"):
        if (compile_own := getattr(find("checkers", name), "compile_kernels", None)) is not None:
            compile_own(columns)
