"""Copies the nodes' stderr and messages to the terminal, for --log-stderr, --log-net-send and --log-net-recv.

Maelstrom's tutorial debugs nodes by watching this output. The cluster writes each node's stderr to logs/NODE/service.log. Node output is
untrusted, so each line gets our own prefix and is made printable.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable
from pathlib import Path

from splitbrain.harness.core.util.formatting import escape_line

STDERR, SEND, RECEIVE = "stderr", "net-send", "net-recv"
KINDS = (STDERR, SEND, RECEIVE)


class Console:
    """Prints the selected `kinds` of output, a subset of KINDS."""

    def __init__(self, kinds: Collection[str] = ()) -> None:
        self.kinds = kinds
        self._shown: dict[str, int] = {}  # node -> bytes of its log that have been printed

    def show_message(self, kind: str, line: bytes) -> None:
        """Show a message that is sent or received now."""
        if kind in self.kinds:
            _show(kind, line)

    def show_logs(self, logs: Path, nodes: Iterable[str]) -> None:
        """Show the complete lines that the nodes have written since the last call."""
        for node in nodes if STDERR in self.kinds else ():
            try:
                with (logs / node / "service.log").open("rb") as log:
                    log.seek(self._shown.get(node, 0))
                    complete, newline, _ = log.read().rpartition(b"\n")
            except OSError:  # the node has not started yet
                continue
            self._shown[node] = self._shown.get(node, 0) + len(complete) + len(newline)
            for line in complete.splitlines():
                _show(node, line)


def _show(label: str, line: bytes) -> None:
    print(label, escape_line(line.decode(errors="replace")), file=sys.stderr, flush=True)
