"""The text format of Plume and IsoVista: one line per micro-op, `r(key,value,session,txn)` or `w(key,value,session,txn)`.

PolySI and AWDIT's benchmarks use it too. A txn of -1 marks an aborted transaction; consecutive such lines of one session form one
transaction. Keys are initially 0, unless the history writes 0 to them. IsoVista writes the initial values in transaction 0, alone in
session 0. That transaction precedes all others if the file begins with it and it writes every key of the file.
"""

from __future__ import annotations

import re
from pathlib import Path

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.core.util.memory import SESSION_FACTOR, check_fits_as_objects
from splitbrain.harness.core.util.text_encoding import normalize_text
from splitbrain.harness.history.history import History
from splitbrain.harness.history.sessions import (
    ABORTED_ERROR,
    SessionMicroOp,
    SessionTxn,
    build_session_history,
    is_initial_txn,
    mark_initial_reads,
)

MIN_COLUMN_BYTES = 250_000  # bytes; smaller files are read faster line by line than the kernels are loaded
_LINE = re.compile(rb"([rw])\(\s*(-?\d{1,18})\s*,\s*(-?\d{1,18})\s*,\s*(\d{1,18})\s*,\s*(-1|\d{1,18})\s*\)")
ABORTED = -1


def recognises(head: bytes) -> bool:
    """Return whether the first line is a micro-op."""
    return re.match(rb"\s*[rw]\(\s*-?\d+\s*,", head) is not None


def read(path: Path, data: bytes) -> History:
    """Return the history, as columns if the file is large."""
    return (read_large(path, data) if len(data) >= MIN_COLUMN_BYTES else None) or read_lines(path, data)


def read_large(path: Path, data: bytes) -> History | None:
    """Return the history as columns, or None if the array reader does not accept a line. `data` is bytes or a memory map."""
    from splitbrain.harness.history.arrays.session_columns import read_plume

    return read_plume(data, lambda: read_lines(path, normalize_text(path, data[:])))


def read_lines(path: Path, data: bytes) -> History:
    """Return the history, parsed line by line: sessions by number, and their transactions in the order of their first lines."""
    check_fits_as_objects(path, data, SESSION_FACTOR)
    sessions: dict[int, dict[int, SessionTxn]] = {}
    open_aborted_txn: dict[int, int] = {}  # session -> id of the aborted transaction that its next line may continue
    for line_number, line in enumerate(data.split(b"\n"), 1):
        if not line.strip():
            continue
        match = _LINE.fullmatch(line.strip())
        if match is None:
            message = f"{path}, line {line_number}: not a micro-op: {line.strip()[:60].decode(errors='replace')!r}"
            raise HistoryError(message, way_out="lines look like w(key,value,session,txn) or r(key,value,session,txn), with integers only")
        f, key, value, session, txn = match[1].decode(), *map(int, match.groups()[1:])
        session_txns = sessions.setdefault(session, {})
        if txn == ABORTED:
            txn = open_aborted_txn.setdefault(session, -2 - len(session_txns))  # a new negative id
        else:
            open_aborted_txn.pop(session, None)
        if txn not in session_txns:
            session_txns[txn] = SessionTxn(session, FAIL if txn < 0 else OK, [], ABORTED_ERROR if txn < 0 else None)
        mop: SessionMicroOp = [f, key, value]
        session_txns[txn].mops.append(mop)
    return _build_history(sessions, data.lstrip())


def _build_history(sessions: dict[int, dict[int, SessionTxn]], data: bytes) -> History:
    txns = [txn for session in sorted(sessions) for txn in sessions[session].values()]
    mark_initial_reads(txns)
    head = _LINE.match(data)
    begins_with_txn_0 = head is not None and (head[4], head[5]) == (b"0", b"0")
    has_initial_txn = begins_with_txn_0 and list(sessions[0]) == [0] and is_initial_txn(txns[0], txns)
    return build_session_history(txns, has_initial_txn)
