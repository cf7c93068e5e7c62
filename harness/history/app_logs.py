"""Extracts operations from application logs, where they follow a date, a level or a host name as JSON or EDN.

Applications log operations with their usual logger: `2026-01-02T03:04:05Z INFO {"type": "invoke", ...}`. An operation must be on one line
with its type. Line numbers are preserved, so that errors name the right one.
"""

from __future__ import annotations

import re

from splitbrain.harness.core.util.formatting import format_count

HEAD_BYTES = 4096  # the first operation must be within this many bytes
_TYPE = re.compile(rb'(?i)\{[^\n]*(?:"type"\s*:\s*":?|:type\s+:)(?:invoke|ok|fail|info)\b')


def strip_log_prefixes(data: bytes) -> tuple[bytes, list[str]] | None:
    """Return (the log with only its operations left, notes on skipped lines), or None if it is not such a log."""
    head = data[:HEAD_BYTES].lstrip()
    # A file that begins like JSON or EDN is a plain history, not a log.
    if head[:1] in (b"{", b"#", b";", b"(", b"") or re.match(rb"\[\s*[\[{#]", head):
        return None
    # Take the text before the first operation. A quote in it means that the operation is inside a string. Without any
    # operation, the default makes the same test fail.
    first_prefix = next((line.partition(b"{")[0] for line in head.split(b"\n") if _TYPE.search(line)), b'"')
    if b'"' in first_prefix:
        return None
    lines = [line[line.find(b"{") :] if _TYPE.search(line) else b"" for line in data.split(b"\n")]
    skipped_count = sum(not line for line in lines) - data.endswith(b"\n")
    notes = (
        [f"{format_count(skipped_count, 'line')} of the log without an operation {'was' if skipped_count == 1 else 'were'} skipped"]
        if skipped_count
        else []
    )
    return b"\n".join(lines), notes
