"""Removes what a program's output tells a terminal."""

from __future__ import annotations

import re

_ESCAPE_SEQUENCE = re.compile(
    r"\x1b\[[0-?]*[ -/]*[@-~]"  # colours, erasing and moving the cursor (ECMA-48)
    r"|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)"  # titles and links
    r"|\x1b[()][0-9A-B]"  # the character set, which `tput sgr0` resets
)


def strip_colours(text: str) -> str:
    """Return the text without colours and other escape sequences."""
    return _ESCAPE_SEQUENCE.sub("", text) if "\x1b" in text else text
