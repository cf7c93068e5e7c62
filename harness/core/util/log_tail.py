"""Quotes the end of a node's log.

"connection refused" says that a node is down; its last log line usually says why. Every cluster writes the service's output to
logs/<node>/service.log, with time stamps and with secrets masked.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

from splitbrain.harness.core.colours import strip_colours

TAIL_BYTES, TAIL_LINES, MAX_LENGTH = 16384, 6, 300
LAST_LINE_MARKER = "; its last log line: "
STAMP = re.compile(r"^\d\d:\d\d:\d\d\.\d{3} ")
ERROR = re.compile(r"\b(error|fatal|panic|exception)\b", re.IGNORECASE)


def quote_log(logs: Path, node: str) -> str:
    """Return a clause for an error message with the node's last log line and any error just before it; "" if there is no log."""
    try:
        with open(logs / node / "service.log", "rb") as file:
            file.seek(max(0, os.fstat(file.fileno()).st_size - TAIL_BYTES))
            text = file.read().decode(errors="replace")
    except OSError:
        return ""
    lines = [line for raw in text.split("\n") if (line := clean_line(raw)[:MAX_LENGTH])][-TAIL_LINES:]
    if not lines:
        return ""
    error = next((line for line in reversed(lines) if ERROR.search(line)), lines[-1])
    return f'{LAST_LINE_MARKER}"{lines[-1]}"' + (f', after "{error}"' if error != lines[-1] else "")


def clean_line(line: str) -> str:
    """Return a line of a service's log without the run's time stamp, colours and repeated spaces."""
    return " ".join(strip_colours(STAMP.sub("", line)).split())
