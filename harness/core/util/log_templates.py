"""Reduces a log line to its shape, so that lines which differ only in times, numbers and names compare as equal."""

from __future__ import annotations

import contextlib
import json
import re

MAX_TEMPLATE_CHARS = 80
_CALENDAR = "Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec|Mon|Tue|Wed|Thu|Fri|Sat|Sun"
# months, weekdays, hex ids, and quoted or bracketed text
_NAMES = re.compile(rf"\b(?:{_CALENDAR})\b|\b[a-f]{{6,}}\b|'[^' ]*'|\"[^\" ]*\"|\([^)]*\)|\[[^\]]*\]")
_NUMBERS = re.compile(r"[^\s=,;:]*\d[^\s=,;]*")  # any word with a digit
_REPEATED = re.compile(r"#(?:[\s,:;.-]*#)+")
_SPACE = re.compile(r"\s+")


def make_log_template(text: str) -> str:
    """Reduce a log line (or a JSON line's message) to a template, such as `Replica # asks for synchronization`."""
    if text.startswith("{"):
        with contextlib.suppress(ValueError, RecursionError):
            fields = json.loads(text)
            text = str(fields.get("msg") or fields.get("message") or " ".join(fields))
    return _SPACE.sub(" ", _REPEATED.sub("#", _NUMBERS.sub("#", _NAMES.sub("#", text)))).strip()[:MAX_TEMPLATE_CHARS]
