"""Chooses the line that stands for a command's output in a verdict."""

from __future__ import annotations

import re

TABLE_LINE = re.compile(r"[|+│┃┌├└╭╰].*[|+│┃┐┤┘╮╯]")


def find_last_message(output: str) -> str:
    """Return the last line with words, if possible outside a table: tools such as patronictl print one after their message."""
    lines = [line.strip() for line in output.strip().split("\n")]
    worded = [line for line in lines if any(map(str.isalnum, line))]
    messages = [line for line in worded if not TABLE_LINE.fullmatch(line)]
    return (messages or worded or lines)[-1]
