"""Tells which errors in the output of a copy keep repeating, and are the project's own.

Only what comes during a *watch* counts, in which nothing is asked of the copy. So neither its start nor a probe can cause it.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import pairwise

from splitbrain.harness.check.explanations.new_lines import MAX_COMPARED_CHARS, SEVERITIES, rank_severity
from splitbrain.harness.check.timeline.log_evidence import quote_text, strip_line
from splitbrain.harness.core.records.repeated_errors import RepeatingError
from splitbrain.harness.core.util.log_templates import make_log_template
from splitbrain.harness.run.watchers.absent_node import HARMLESS_LEVEL, MAX_PAUSES, MIN_PAUSE_S, MIN_REPEATS

MAX_SILENCE_S = 6.0  # most servers retry every 5 s
TOGETHER_S = 0.25  # lines this close are parts of one error
MIN_WATCHED_REPEATS = 2
MAX_ERRORS, MAX_LINES = 2, 5  # of one service; of one error
ERROR_WORD, FAILURE_WORD, WARNING_WORD = SEVERITIES
OTHER_FAILURE = re.compile(r"\w(?:Error|Exception):|\b(?:not able|not found|No such file|Read-only file system)\b")
OTHER_HARMLESS_LEVEL = re.compile(r'\b(?:LOG|DETAIL|HINT|STATEMENT|NOTICE):|"s": ?"[ID]\d?"')
NO_FAILURE = re.compile(  # an empty field, a count of 0, or a part of a path
    r"""(?:error|fail(?:ed|ure))["']?\s*[:=]\s*(?:0\b|null|nil|<nil>|none|false|""|'')|\b(?:0|no) (?:error|fail)\w*|/\w*error\w*""",
    re.IGNORECASE,
)
ABOUT_NETWORK = re.compile(
    r"://|\bconn|\bdial|resol[uv]|\bDNS|lookup|\bhost|getaddrinfo|name or service|\bE(?:CONN|NOTFOUND|AI_|NET|HOST|TIMEDOUT)|network"
    r"|reach|no route|time.?out|timed out|deadline|download|fetch|upload|\b(?:[a-z][\w-]*\.)+(?:com|org|net|io|dev|cloud)\b(?!\.\w)",
    re.IGNORECASE,
)
LOOPBACK = ("localhost", "127.0.0.1")


@dataclass
class _Series:
    """The lines of one shape in one service: the latest, and when each burst of them began."""

    text: str
    is_of_outside: bool = False
    times: list[float] = field(default_factory=list)

    def has_ceased(self, now: float) -> bool:
        pauses = [later - earlier for earlier, later in pairwise(self.times[-MIN_REPEATS:])]
        patience_s = MAX_PAUSES * max(MIN_PAUSE_S, *pauses) if pauses else MAX_SILENCE_S
        return now - self.times[-1] > min(patience_s, MAX_SILENCE_S)

    def comes_with(self, other: _Series, since: float) -> bool:
        return all(any(abs(time - then) <= TOGETHER_S for then in other.times) for time in self.times if time >= since)


class ErrorTally:
    """Counts the errors of a copy whose containers have these `hosts`, for a watch that `began` at this Unix time."""

    def __init__(self, hosts: Collection[str], began: float) -> None:
        self._began = began
        names = "|".join(map(re.escape, [*hosts, *LOOPBACK]))
        self._own_host = re.compile(
            rf"""(?<![\w.-])(?:{names})["')\]]*(?::|,? port[ =]| \()\d|\bhost ?(?:name)?[ ="']+(?:{names})(?![\w.-])"""
        )
        self._series: dict[str, dict[str, _Series]] = defaultdict(dict)  # by service and shape

    def note(self, service: str, time: float, text: str) -> None:
        """Take note of a line, if it is an error."""
        if not _is_error(text):
            return
        series = self._series[service].setdefault(make_log_template(strip_line(text)[:MAX_COMPARED_CHARS]), _Series(text))
        series.text = text
        series.is_of_outside |= bool(ABOUT_NETWORK.search(text)) and not self._own_host.search(text)
        if not series.times or time - series.times[-1] > TOGETHER_S:
            series.times.append(time)

    def may_repeat(self, now: float) -> bool:
        """Return whether any of the project's own errors has yet to cease."""
        return any(self._list_current(service, now) for service in self._series)

    def list_repeating(self, now: float) -> list[RepeatingError]:
        """Return the errors that have repeated until now, the worst of each service first."""
        errors = []
        for service in sorted(self._series):
            repeated = [each for each in self._list_current(service, now) if self._has_repeated(each)]
            for group in self._group(repeated)[:MAX_ERRORS]:
                lines = [quote_text(each.text) for each in group[:MAX_LINES]]
                errors.append(RepeatingError(service, lines, self._count_watched(group[0]), round(now - self._began, 1)))
        return errors

    def _list_current(self, service: str, now: float) -> list[_Series]:
        """Leave out what the copy's isolation may cause, with the lines that accompany it."""
        current = [each for each in self._series[service].values() if not each.has_ceased(now)]
        outside = [each for each in self._series[service].values() if each.is_of_outside]
        own = [each for each in current if not each.is_of_outside]
        return [each for each in own if not any(each.comes_with(other, min(self._began, each.times[-1])) for other in outside)]

    def _count_watched(self, series: _Series) -> int:
        return sum(time >= self._began for time in series.times)

    def _has_repeated(self, series: _Series) -> bool:
        return len(series.times) >= MIN_REPEATS and self._count_watched(series) >= MIN_WATCHED_REPEATS

    def _group(self, repeated: list[_Series]) -> list[list[_Series]]:
        groups: list[list[_Series]] = []
        for series in sorted(repeated, key=lambda each: rank_severity(each.text)):
            if group := next((group for group in groups if series.comes_with(group[0], self._began)), None):
                group.append(series)
            else:
                groups.append([series])
        return groups


def _is_error(line: str) -> bool:
    """Return whether a line reports a failure. One that is marked as mere information does not, nor a warning that only has the word."""
    line = NO_FAILURE.sub("", line[:MAX_COMPARED_CHARS])
    error = ERROR_WORD.search(line)
    before_error = line[: error.start()] if error else line
    if HARMLESS_LEVEL.search(before_error) or OTHER_HARMLESS_LEVEL.search(before_error):
        return False
    if FAILURE_WORD.search(line) or OTHER_FAILURE.search(line):
        return True
    return error is not None and not WARNING_WORD.search(before_error)
