"""Writes the history, one op per line, so that a killed harness loses no op that had any consequence.

An invocation is flushed before its op is dispatched, and a completion with the next flush at the latest. The operating system keeps written
data when the process dies, so no fsync is needed.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.secrets.masking import mask_data, mask_value, may_hold_secret


class NotJson(UsageError):
    """An op of a workload or client that cannot be stored as JSON."""


class Journal:
    """Appends ops to history.jsonl and gives them their index."""

    def __init__(self, path: Path, header: dict[str, Any] | None = None) -> None:
        self.path = path
        self.index = 0
        self._encode = msgspec.json.Encoder().encode
        self._pending: list[bytes] = []
        self._truncated_size: int | None = None  # set by a write error; after that, nothing more is written
        self._errno = 0
        try:
            self._fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        except OSError as error:
            raise SetupError(
                f"{path} cannot be written: {error.strerror}", "nothing was run", "free some space, or use --store DIR"
            ) from error
        if header is not None:
            self._pending.append(self._encode(header) + b"\n")
            self.flush()

    def record(self, op: Op) -> None:
        """Give the op its index and queue its line for `flush`. Raise NotJson, recording nothing, if it is not JSON."""
        op.index = self.index
        try:
            line = self._encode(op)
            if may_hold_secret(line):
                line = self._encode(_mask_op(op, line))
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise NotJson(f"{op.f} of process {op.process} has a value that is not JSON: {error}", way_out="give JSON values") from error
        self.index += 1
        self._pending.append(line + b"\n")

    def flush(self) -> None:
        """Write the queued lines. Raise SetupError on a full disk; earlier lines stay intact, and no line is written after a gap."""
        if not self._pending:
            return
        data = b"".join(self._pending)
        try:
            if self._truncated_size is not None:
                raise OSError(self._errno, os.strerror(self._errno))
            while data:
                data = data[os.write(self._fd, data) :]
        except OSError as error:
            self._truncate(error)
            message = f"{self.path} cannot be written: {error.strerror}"
            raise SetupError(
                message, "the history up to here is stored", f"free some space, then splitbrain check {self.path.parent}"
            ) from error
        self._pending.clear()

    def _truncate(self, error: OSError) -> None:
        """Remove a partially written line."""
        if self._truncated_size is None:
            self._truncated_size, self._errno = self._measure_complete_size(), error.errno or 0
            with contextlib.suppress(OSError):
                os.ftruncate(self._fd, self._truncated_size)

    def _measure_complete_size(self) -> int:
        """Return the file's size up to the end of its last complete line."""
        data = self.path.read_bytes()
        return data.rfind(b"\n") + 1

    def close(self) -> None:
        try:
            self.flush()
        finally:
            os.close(self._fd)


def _mask_op(op: Op, line: bytes) -> Op:
    """Return a masked copy of the op. The original keeps its value for the generator and the client, but its error is masked too."""
    stored = msgspec.json.decode(line)
    op.error = mask_data(stored["error"])
    mask = mask_value if op.is_client else mask_data
    return msgspec.structs.replace(op, value=mask(stored["value"]), ext=mask(stored["ext"]))
