"""The file formats of histories, one per module, recognised by content.

A new format needs one module and an entry here; other packages register theirs in the entry point group `splitbrain.formats`. Each module
has `recognises(head)`, which gets the first bytes of a file (for a folder: its sorted file names, one per line), and `read(path, data)`
(for a folder, `data` is empty). The first format that recognises a file reads it.
"""

from __future__ import annotations

from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, cast

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.settings.registry import find, list_registered

if TYPE_CHECKING:
    from splitbrain.harness.history.history import History

HEAD_BYTES = 4096  # bytes passed to `recognises`
FILE_FORMATS = {  # name -> module, in order of priority; the last one reports why a file is not a history
    "json": "json_array",
    "jsonl": "jsonl",
    "porcupine": "porcupine",
    "csv": "csv_table",
    "txt": "text_objects",
    "plume": "plume",
    "awdit": "awdit",
    "dbcop": "dbcop",
    "jepsen": "jepsen",
    "edn": "jepsen_edn",
}
FOLDER_FORMATS = {"cobra": "cobra"}
NON_TEXT_FORMATS = frozenset({"txt", "plume", "awdit", "dbcop", "jepsen"})  # binary or numeric, so their encoding is never the problem
OWN_HEADER = b'{"splitbrain"'  # how a run's history begins; other packages' formats are not asked about such a file


class Format(Protocol):
    """A module of this package, or an instance of a user's format class (format.py)."""

    def recognises(self, head: bytes) -> bool:
        """Return whether a file that begins with `head` has this format."""
        ...

    def read(self, path: Path, data: bytes) -> History:
        """Return the history. Raise HistoryError, naming the file and the place in it, if it is invalid."""
        ...


def list_format_names() -> list[str]:
    """Return the names that `--format` accepts besides `auto` and files: the built-in ones, then those of other packages."""
    built_in = [*FILE_FORMATS, *FOLDER_FORMATS]
    return [*built_in, *(name for name in list_registered("formats") if name not in built_in)]


def load_format(name: str) -> Format:
    """Return the format with this name, or from a user's `FILE.py[:Class]`. Raise HistoryError or UsageError if there is none."""
    if name in FILE_FORMATS or name in FOLDER_FORMATS:
        return cast(Format, import_module(f"splitbrain.harness.history.formats.{(FILE_FORMATS | FOLDER_FORMATS)[name]}"))
    if ".py" not in name and name not in list_registered("formats"):
        available = ", ".join(["auto", *list_format_names()])
        raise HistoryError(f"unknown format {name!r}", way_out=f"choose one of: {available}; or give a file, ./my.py")
    loaded = find("formats", name)
    return cast(Format, loaded() if isinstance(loaded, type) else loaded)


def detect_format(head: bytes, folder: bool = False) -> str:
    """Return the name of the format that recognises `head`, or "" if none does."""
    if folder:
        return next((name for name in FOLDER_FORMATS if load_format(name).recognises(head)), "")
    head = head[:HEAD_BYTES]
    # plugins go first, since some built-in formats accept any JSON or EDN
    for name in list_registered("formats") if not head.startswith(OWN_HEADER) else ():
        with suppress(Exception):  # a broken plugin must not block other formats; its error shows when it is named
            if name not in FILE_FORMATS and load_format(name).recognises(head):
                return name
    return next((name for name in FILE_FORMATS if load_format(name).recognises(head)), "")
