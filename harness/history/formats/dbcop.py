"""dbcop's files: one history in Rust's bincode format, little-endian, with 8-byte lengths.

dbcop, PolySI and AWDIT exchange histories in this format. Its layout is 5 u64 (id, nodes, variables, transactions, events), 3 strings
(info, start, end), and a list of sessions. A session is a list of transactions; a transaction is a list of events {write u8, variable u64,
value u64, success u8} followed by its own success u8.

The success flags are trusted. An unsuccessful transaction is `fail`. In a successful one, an unsuccessful write becomes a separate failed
transaction, and an unsuccessful read is dropped. Keys are initially 0, unless the history writes 0 to them.
"""

from __future__ import annotations

import re
from pathlib import Path
from struct import Struct
from typing import NoReturn

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.core.util.memory import SESSION_FACTOR, check_fits_as_objects
from splitbrain.harness.history.history import History
from splitbrain.harness.history.sessions import (
    FAILED_WRITES_ERROR,
    WITHOUT_SUCCESS_ERROR,
    SessionTxn,
    build_session_history,
    mark_initial_reads,
)

_EVENT, _U64 = Struct("<?QQ?"), Struct("<Q")
_DATE = re.compile(rb"\d{4}-\d\d-\d\d[T ]")
MIN_COLUMN_BYTES = 250_000  # smaller files are read faster event by event than the kernels are loaded
PARAMS_BYTES = 40  # bytes of the five numbers at the start
_HINT = "give the complete file that dbcop wrote (history.bincode)"


def recognises(head: bytes) -> bool:
    """Return whether a date follows the five numbers and the first string."""
    if len(head) < PARAMS_BYTES + 16:
        return False
    date_offset = PARAMS_BYTES + 8 + _U64.unpack_from(head, PARAMS_BYTES)[0]
    return (
        date_offset + 18 <= len(head)
        and 10 <= _U64.unpack_from(head, date_offset)[0] <= 64
        and _DATE.match(head, date_offset + 8) is not None
    )


def read(path: Path, data: bytes) -> History:
    """Return the history, as columns if the file is large."""
    return (read_large(path, data) if len(data) >= MIN_COLUMN_BYTES else None) or read_events(path, data)


def read_large(path: Path, data: bytes) -> History | None:
    """Return the history as columns, or None if its sessions are malformed. `data` is bytes or a memory map."""
    from splitbrain.harness.history.arrays.session_columns import read_dbcop

    cursor = _Cursor(path, data)
    cursor.skip_header()
    return read_dbcop(data, cursor.at, lambda: read_events(path, data))


def read_events(path: Path, data: bytes) -> History:
    """Return the history, parsed event by event. Sessions are numbered in order."""
    check_fits_as_objects(path, data, SESSION_FACTOR)
    txns = _Cursor(path, data).read_transactions()
    mark_initial_reads(txns)
    return build_session_history(txns)


class _Cursor:
    """A read position in the file. Its methods raise HistoryError if the expected data is not there."""

    def __init__(self, path: Path, data: bytes) -> None:
        self.path, self.data, self.at = path, data, 0

    def skip_header(self) -> None:
        self.skip(PARAMS_BYTES, "five numbers")
        for description in ("info", "start", "end"):
            self.skip(self.read_u64(f"the length of {description}"), description)

    def read_transactions(self) -> list[SessionTxn]:
        self.skip_header()
        txns: list[SessionTxn] = []
        for session in range(self.read_u64("the number of sessions")):
            for _ in range(self.read_u64(f"the number of transactions of session {session}")):
                txns += self.transaction(session)
        if self.at != len(self.data):
            self.fail(f"the history ends here, {len(self.data) - self.at} bytes before the end of the file")
        return txns

    def transaction(self, session: int) -> list[SessionTxn]:
        count = self.read_u64("the number of events of a transaction")
        if count * _EVENT.size > len(self.data) - self.at:
            self.fail(f"{count} events of {_EVENT.size} bytes were expected, {len(self.data) - self.at} bytes are left")
        successful, failed_writes = SessionTxn(session, OK, []), SessionTxn(session, FAIL, [], FAILED_WRITES_ERROR)
        for _ in range(count):
            self.check_flag(self.at, "whether an event is a write")
            self.check_flag(self.at + _EVENT.size - 1, "whether an event succeeded")
            write, key, value, success = _EVENT.unpack_from(self.data, self.at)
            self.at += _EVENT.size
            if success:
                successful.mops.append(["w" if write else "r", key, value])
            elif write:
                failed_writes.mops.append(["w", key, value])
        self.check_flag(self.at, "whether a transaction succeeded")
        self.at += 1
        if not self.data[self.at - 1]:
            mops = [mop for mop in successful.mops if mop[0] == "w"] + failed_writes.mops
            return [SessionTxn(session, FAIL, mops, WITHOUT_SUCCESS_ERROR)]
        return [successful, failed_writes] if failed_writes.mops else [successful]

    def check_flag(self, at: int, description: str) -> None:
        if at >= len(self.data):
            self.fail(f"a byte was expected ({description}), and the file ends")
        if self.data[at] > 1:
            self.at = at
            self.fail(f"0 or 1 was expected ({description}), not {self.data[at]}")

    def read_u64(self, description: str) -> int:
        if self.at + 8 > len(self.data):
            self.fail(f"8 bytes were expected ({description}), {len(self.data) - self.at} are left")
        self.at += 8
        return int(_U64.unpack_from(self.data, self.at - 8)[0])

    def skip(self, length: int, description: str) -> None:
        if self.at + length > len(self.data):
            self.fail(f"{length} bytes were expected ({description}), {len(self.data) - self.at} are left")
        self.at += length

    def fail(self, problem: str) -> NoReturn:
        raise HistoryError(f"{self.path}, byte {self.at}: {problem}", way_out=_HINT)
