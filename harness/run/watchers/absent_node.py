"""Tells a broken node from a slow one, by its log and by its replies to `ready`.

Anything that a node says for the first time is progress, even if only a number differs. Silence proves nothing. A node is *stuck* while it
makes no progress and repeats an error that it did not log when it was healthy, and that does not say that it is waiting for something.

Each start logs some new numbers. That is no progress for a node that keeps exiting at a lasting error.
A start script's retry loop may repeat a line that names no error. That counts only if no server is running, which the caller must check.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.log_tail import ERROR, MAX_LENGTH, clean_line

MAX_READ_BYTES, MAX_REMEMBERED = 262_144, 10_000
MIN_REPEATS = 3
MAX_PAUSES = 2.5  # an error has ceased once it has not come for this many times its longest pause
MIN_PAUSE_S = 1.0
# What differs between two attempts at the same thing: dates, times, process ids and counts of attempts.
INCIDENTAL = re.compile(
    r"\d{4}[-/]\d\d[-/]\d\d|\d\d?:\d\d:\d\d(?:[.,]\d+)?|\b1\d{9}\.\d+|\[\d+\]|^\d+:[A-Z] |\b(?:pid|attempt|retry|try)\W{0,3}\d+", re.I
)
# Errors about a node's own files or state, which no retry cures.
LASTING = re.compile(
    r"(?:dir|folder|/).{0,200}is not empty|has already been removed|not in this server's history|is not a child of|forked off"
    r"|(?<!\bfor )(?<!\bno )(?<!\bnot )(?<!\b0 )corrupt"  # not a search for it, nor its absence
    r"|identifier differs|bad file format|checksum mismatch|permission denied|no space left|replication has stopped"
    r"|remains a second primary|at their former addresses",
    re.I,
)
HARMLESS_LEVEL = re.compile(r"\b(?:INFO|INF|DEBUG|DBG|TRACE)\b|(?:\[|\blevel\W{1,4})(?i:info|debug|trace|note)\b")
BUSY = re.compile(r"starting|loading|recover|replay|restor|sync|initiali[sz]|joining|catching up|in progress|shutting down|\byet\b", re.I)
WAITING = re.compile(r"connect|time.?out|timed out|deadline|unreachable|unavailable|resolv|leader|quorum|elect|\block|lease|wait", re.I)


class RepeatedError(NamedTuple):
    """What a stuck node repeats, in its log or as its reply. `since` is the clock.monotonic() of its last progress."""

    line: str
    since: float
    is_lasting: bool
    is_logged: bool = True


class LogReader:
    """Returns the new lines of a node's log. Of a flood, it returns only the end."""

    def __init__(self, path: Path) -> None:
        self._path, self._position = path, 0

    def read(self) -> list[str]:
        """Return the complete lines since the last call, without the run's time stamps and without colours."""
        try:
            with self._path.open("rb") as file:
                start = file.seek(max(self._position, os.fstat(file.fileno()).st_size - MAX_READ_BYTES))
                block = file.read(MAX_READ_BYTES)
        except OSError:
            return []
        length = block.rfind(b"\n") + 1
        self._position = start + length
        return [clean_line(line) for line in block[:length].decode(errors="replace").splitlines()]


def generalize_line(line: str) -> str:
    """Return what is equal for each repetition of a line."""
    return INCIDENTAL.sub("#", line)


class _Line(NamedTuple):
    line: str
    seen_at: float
    longest_pause_s: float


class AbsentNode:
    """What a node has said since it stopped serving. `after` is the index of the fault that was lifted last before that."""

    def __init__(self, usual_lines: frozenset[str], after: int | None) -> None:
        self._usual_lines, self.after = usual_lines, after
        self.since = self._progressed_at = self._reply_since = clock.monotonic()
        self.reply = ""
        self.exits = 0  # by itself
        self._counts: Counter[str] = Counter()  # in how many polls each text came
        self._errors: dict[str, _Line] = {}
        self._remarks: dict[str, _Line] = {}  # the other new lines, unless they say that it is busy or waiting

    def note(self, reply: str, lines: list[str]) -> None:
        """Take note of one poll: why the node is not ready, and what it has logged since the last one."""
        now = clock.monotonic()
        if reply != self.reply:
            self.reply, self._reply_since = reply, now
        if len(self._counts) > MAX_REMEMBERED:
            self._counts.clear()
            self._errors.clear()
            self._remarks.clear()
        logged = {generalize_line(line): line for line in lines}
        texts = {generalize_line(reply), *logged}
        if any(text not in self._counts for text in texts) and not self._is_in_crash_loop():
            self._progressed_at = now
        self._counts.update(texts)
        for text, line in logged.items():
            if text in self._usual_lines:
                continue
            if _is_own_error(line):
                _note_line(self._errors, text, line, now)
            elif _is_remark(line):
                _note_line(self._remarks, text, line, now)

    def _is_in_crash_loop(self) -> bool:
        repeated = (text for text in self._errors if self._counts[text] >= MIN_REPEATS)
        return self.exits >= MIN_REPEATS and any(map(LASTING.search, repeated))

    def has_lasting_error(self) -> bool:
        """Return whether it has named an error that no retry cures, even once."""
        return any(LASTING.search(text) for text in (self.reply, *self._errors))

    def find_repeated_error(self) -> RepeatedError | None:
        """Return the error at which the node is stuck now, if it is."""
        if BUSY.search(self.reply.partition("replication has stopped")[0]):  # what follows that is the server's own text
            return None
        if LASTING.search(self.reply):
            return RepeatedError(self.reply, self._reply_since, is_lasting=True, is_logged=False)
        repeated = [
            RepeatedError(error.line, self._progressed_at, bool(LASTING.search(text)))
            for text, error in self._errors.items()
            if self._counts[text] >= MIN_REPEATS and self._is_current(error)
        ]
        return max(repeated, key=lambda error: error.is_lasting, default=None)

    def find_repeated_remark(self) -> RepeatedError | None:
        """Return a line that it keeps logging without any progress, although that line names no error."""
        for text, remark in self._remarks.items():
            if self._counts[text] >= MIN_REPEATS and self._is_current(remark):
                return RepeatedError(remark.line, self._progressed_at, is_lasting=False)
        return None

    def _is_current(self, error: _Line) -> bool:
        return error.seen_at > self._progressed_at and clock.monotonic() - error.seen_at <= MAX_PAUSES * error.longest_pause_s


def _note_line(seen: dict[str, _Line], text: str, line: str, now: float) -> None:
    previous = seen.get(text, _Line(line, now, MIN_PAUSE_S))
    seen[text] = _Line(line[:MAX_LENGTH], now, max(previous.longest_pause_s, now - previous.seen_at))


def _is_own_error(line: str) -> bool:
    level = HARMLESS_LEVEL.search(line)
    if level is not None and not ERROR.search(line[: level.start()]):
        return False
    if LASTING.search(line):
        return True
    return bool(ERROR.search(line)) and not BUSY.search(line) and not WAITING.search(line)


def _is_remark(line: str) -> bool:
    has_words = any(map(str.isalpha, generalize_line(line)))  # a row of dots is a sign of life
    return has_words and not BUSY.search(line) and not WAITING.search(line)
