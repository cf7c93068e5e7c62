"""The base class for a user's own history format.

To check their own logs, users only write a parser that yields operations as mappings. Missing fields are filled in and errors are reported
by the same code as for JSON and tables (raw_ops.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, ClassVar

from splitbrain.harness.core.errors import HistoryError, SplitbrainError
from splitbrain.harness.core.util.user_code import locate_in_user_code
from splitbrain.harness.history.history import History


class Format:
    """A format of history files. Implement `operations` (or, for full control, `read`), and optionally `recognises`.

    title  the line in `splitbrain list formats`
    """

    title: ClassVar[str] = ""

    def recognises(self, head: bytes) -> bool:
        """Return whether a file that begins with `head` (up to 4096 bytes) has this format. By default it must be named."""
        return False

    def operations(self, text: str) -> Iterable[Mapping[str, Any]]:
        """Yield each invocation and each completion, in the order in which they happened, as a mapping:

        process  the number of the client, which has one operation pending at a time
        type     invoke; then ok (it happened), fail (it certainly did not) or info (unknown)
        f        the operation: read, write, ...; a completion may leave it out
        value    what was sent, or what came back

        Optional fields: time (a date, or ns), node, error, and key (if there are several objects).
        """
        raise NotImplementedError

    def read(self, path: Path, data: bytes) -> History:
        """Return the history. Raise HistoryError, naming the file and the operation, if one cannot be read."""
        from splitbrain.harness.history.raw_ops import convert_raw_ops, to_raw_op

        raws = []
        try:
            for operation in _fill_in_f(self.operations(data.decode())):
                raws.append(to_raw_op(operation))
        except (SplitbrainError, UnicodeDecodeError, MemoryError, RecursionError):
            raise
        except Exception as error:  # an unexpected line may raise anything
            location = f" ({line})" if (line := locate_in_user_code(error)) else ""
            message = f"{path}, operation {len(raws)} cannot be read: {type(error).__name__}: {error}{location}"
            raise HistoryError(message, way_out=f"correct the file, or {type(self).__name__}.operations") from error
        return History(convert_raw_ops(path, raws, 0))


def _fill_in_f(operations: Iterable[Mapping[str, Any]]) -> Iterator[dict[str, Any]]:
    """Yield the operations, giving each completion without an `f` that of its invocation."""
    pending_f: dict[Any, Any] = {}
    for operation in operations:
        process = operation.get("process")
        if operation.get("type") == "invoke":
            pending_f[process] = operation.get("f")
        yield {"f": pending_f.get(process), **operation}
