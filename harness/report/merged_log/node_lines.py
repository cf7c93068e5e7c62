"""Reads a node's service.log as entries of the merged log, in constant memory.

The file may come from anybody. Its lines keep their order and their numbers, whatever their bytes, lengths and time stamps are.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple

from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.secrets.masking import mask_distinctive
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.merged_log.entries import MAX_TEXT_CHARS, NO_TIME, NS_PER_MS, Entry, make_own_entry
from splitbrain.harness.store.logs import DAY_NS, STAMP_LENGTH

MAX_LINE_BYTES = 1 << 16  # far more than is shown, so that a secret at the cut is still recognized
MAX_STEP_BACK_NS = DAY_NS // 24  # in a run of several days, a time of day that is earlier by more is on the next day
MIN_NOTED_STEP_NS = 100 * NS_PER_MS
_STAMP = re.compile(rb"([01]\d|2[0-3]):([0-5]\d):([0-5]\d)\.(\d{3}) ")


class RunClock(NamedTuple):
    """Relates the time of day to the run's time. `origin` is the wall clock's ns at its start, or None if that was not recorded."""

    origin: int | None
    duration: int

    @property
    def spans_days(self) -> bool:
        """Whether a time of day may mean several moments of the run."""
        return self.duration > DAY_NS - 2 * MAX_STEP_BACK_NS

    def convert(self, stamp: re.Match[bytes], previous: int) -> int:
        """Return the run's time at a line's stamp. `previous` is that of the line before."""
        if self.origin is None:
            return NO_TIME
        hours, minutes, seconds, thousandths = map(int, stamp.groups())
        # A stamp is rounded down. Taking the end of its millisecond keeps a line from appearing before its cause.
        time_of_day = (((hours * 60 + minutes) * 60 + seconds) * 1000 + thousandths + 1) * NS_PER_MS - 1
        # Choose the day: the one that follows the previous line in a long run, and otherwise the one nearest to the run.
        earliest = previous - MAX_STEP_BACK_NS if self.spans_days else (self.duration - DAY_NS) // 2
        return earliest + (time_of_day - self.origin - earliest) % DAY_NS


def read_clock(events: Events) -> RunClock:
    """Return the clock of the run that had these events."""
    duration = max((event.time for event in events), default=0)
    return RunClock(events.wall_origin_ns, duration)


def read_node_entries(path: Path, name: str, clock: RunClock) -> Iterator[Entry]:
    """Yield a node's lines, with times that never decrease. A line without a stamp gets the time of the one before it."""
    time = NO_TIME if clock.origin is None else 0
    was_behind = False
    try:
        with path.open("rb") as file:
            for number, (line, is_cut) in enumerate(_read_lines(file), 1):
                if stamp := _STAMP.match(line):
                    stamped = clock.convert(stamp, time)
                    time = max(time, stamped) if number > 1 else stamped
                    is_behind = time - stamped >= MIN_NOTED_STEP_NS
                    if is_behind and not was_behind:
                        step = f"the time stamps of {name} go back by {(time - stamped) / 1e9:.1f} s at line {number}"
                        yield make_own_entry(time, "note", f"{step}: its times are unreliable from here on")
                    was_behind = is_behind
                yield Entry(time, f"{name}:{number}", _clean_text(line[STAMP_LENGTH:] if stamp else line, is_cut))
    except OSError as error:
        yield make_own_entry(time, "note", f"the log of {name} cannot be read: {error.strerror}")


def _read_lines(file: BinaryIO) -> Iterator[tuple[bytes, bool]]:
    """Yield the beginning of each line, and whether the line goes on."""
    while line := file.readline(MAX_LINE_BYTES):
        rest, is_cut = line, False
        while len(rest) == MAX_LINE_BYTES and not rest.endswith(b"\n"):
            rest, is_cut = file.readline(MAX_LINE_BYTES), True
        yield line, is_cut


def _clean_text(line: bytes, is_cut: bool) -> str:
    """Return a line as printable text of limited length, without colours and secrets."""
    text = line.rstrip().decode(errors="backslashreplace")
    if not text.isprintable():
        text = mask_distinctive(strip_colours(text)).replace("\t", "    ")  # a secret may contain a tab
    if is_cut or len(text) > MAX_TEXT_CHARS:
        text = f"{mask_distinctive(text)[:MAX_TEXT_CHARS]}… (cut: service.log has the whole line)"
    return escape_line(text)
