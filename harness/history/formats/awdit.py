"""AWDIT's text: one `w key value` or `r key value` per line, a line of dashes between transactions, one of equals signs between sessions.

AWDIT's tests use this format, and it is the shortest to write by hand. Keys have no initial value: 0 is a value like any other.
Transactions and sessions without a micro-op are ignored.
"""

from __future__ import annotations

import re
from pathlib import Path

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.util.memory import SESSION_FACTOR, check_fits_as_objects
from splitbrain.harness.core.util.text_encoding import normalize_text
from splitbrain.harness.history.history import History
from splitbrain.harness.history.sessions import SessionTxn, build_session_history

MIN_COLUMN_BYTES = 250_000  # bytes; smaller files are read faster line by line than the kernels are loaded
_LINE = re.compile(rb"([rw])[ \t]+(\d{1,18})[ \t]+(\d{1,18})")
_SEPARATOR = re.compile(rb"-+|=+")


def recognises(head: bytes) -> bool:
    """Return whether the file begins with a micro-op, possibly after separators."""
    return re.match(rb"\s*(?:-+\s*\n\s*|=+\s*\n\s*)*[rw][ \t]+\d+[ \t]+\d+[ \t\r]*(?:\n|$)", head) is not None


def read(path: Path, data: bytes) -> History:
    """Return the history, as columns if the file is large."""
    return (read_large(path, data) if len(data) >= MIN_COLUMN_BYTES else None) or read_lines(path, data)


def read_large(path: Path, data: bytes) -> History | None:
    """Return the history as columns, or None if the array reader does not accept a line. `data` is bytes or a memory map."""
    from splitbrain.harness.history.arrays.session_columns import read_awdit

    return read_awdit(data, lambda: read_lines(path, normalize_text(path, data[:])))


def read_lines(path: Path, data: bytes) -> History:
    """Return the history, parsed line by line. Sessions are numbered in order."""
    check_fits_as_objects(path, data, SESSION_FACTOR)
    txns: list[SessionTxn] = []
    session, txn_ended = 0, True
    for line_number, line in enumerate(data.split(b"\n"), 1):
        line = line.strip()
        if not line:
            continue
        match = _LINE.fullmatch(line)
        if match is not None:
            if txn_ended:
                txns.append(SessionTxn(session, OK, []))
                txn_ended = False
            txns[-1].mops.append([match[1].decode(), int(match[2]), int(match[3])])
        elif _SEPARATOR.fullmatch(line):
            txn_ended = True
            if line.startswith(b"=") and txns and txns[-1].session == session:
                session += 1
        else:
            message = f"{path}, line {line_number}: not a micro-op: {line[:60].decode(errors='replace')!r}"
            raise HistoryError(message, way_out="lines look like `w key value` or `r key value`; ----- ends a transaction, ===== a session")
    return build_session_history(txns)
