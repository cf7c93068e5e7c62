"""Parses the condition of a line that waits for a crash point (docs/reference/schedules.md#crash-points).

    before|after CALL [PATH] [to PATH] [#N] [following CALL [PATH] [to PATH]] [on NODES] [since NAME EVENT] [within TIME]
    rare call [while starting] [on NODES] [since NAME EVENT] [within TIME]

Words are quoted as in a shell, and a quoted word is never a keyword. This module only splits the text; `line.py` resolves
the names of nodes and lines.
"""

from __future__ import annotations

import re
import shlex
from typing import NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.points import CALLS, FILE_CALLS, KEYWORDS, RARE_CALL, CallPattern, Point, RareCall, translate_glob

POINT_HINT = """write, for example, "before fsync wal/*.log", "after rename *.tmp to data #3" or "after log 'saved snapshot'\""""
FIRST_WORDS = ("before", "after", "rare")
RARE_CALLS = {"call": RareCall(), "call while starting": RareCall(while_starting=True)}
MAX_PATTERN_LENGTH = 1000
_WORD = re.compile(r"""(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\])+""", re.DOTALL)


class PointText(NamedTuple):
    """A point, and the words after `on`, `since` and `within`; "" if they are absent."""

    point: Point | RareCall
    on: str
    since: str
    within: str


def is_point(text: str) -> bool:
    """Return True if the condition is meant to name a point. A line may be called "before", as in "before ends"."""
    words = text.split()
    if (len(words) == 2 and words[1] in ("begins", "heals", "ends", "done")) or words[1:-1] == ["stops"]:
        return False
    return bool(words) and (
        words[0] in FIRST_WORDS or (words[0] in CALLS and words[1:2] not in (["acknowledged"], ["failed"], ["unknown"]))
    )


def split_point(text: str, location: str) -> PointText:
    """Parse a condition for which `is_point` holds. Raise a UsageError that names `location` if it is invalid."""

    def reject(problem: str, hint: str = POINT_HINT) -> UsageError:
        return UsageError(f"{location}: {text!r} {problem}", way_out=hint)

    if _WORD.sub("", text).strip():
        raise reject("has an unclosed quote")
    moment, *words = _WORD.findall(text)
    if moment not in FIRST_WORDS:
        raise reject("does not say whether to stop before or after the call", f"begin with before or after: after {text.strip()}")
    counts = [word for word in words if word.startswith("#")]
    if len(counts) > 1 or not all(re.fullmatch(r"#[1-9]\d{0,8}", count, re.ASCII) for count in counts):
        raise reject("has an invalid count", "give one count, from 1: #3 is the third matching call")
    clauses: dict[str, list[str]] = {"": []}  # keyword -> the words after it
    for word in (word for word in words if word not in counts):
        if word not in KEYWORDS or word == "to":
            clauses[next(reversed(clauses))].append(word)
        elif word in clauses:
            raise reject(f"has `{word}` twice")
        else:
            clauses[word] = []
    if empty := next((keyword or moment for keyword, rest in clauses.items() if not rest), ""):
        raise reject(f"has nothing after `{empty}`")
    scope = [" ".join(clauses.get(keyword, ())) for keyword in ("on", "since", "within")]
    if moment == "rare":
        rare = RARE_CALLS.get(" ".join(clauses[""]))
        if rare is None or counts or "following" in clauses:
            raise reject("is not a valid condition", f'write "{RARE_CALL}" or "{RARE_CALL} while starting"')
        return PointText(rare, *scope)
    try:
        pattern = _parse_pattern(clauses[""], CALLS)
        following = _parse_pattern(clauses["following"], (*FILE_CALLS, "sync")) if "following" in clauses else None
    except ValueError as error:
        raise reject(*error.args) from error
    point = Point(moment, pattern, int(counts[0][1:]) if counts else 1, following)
    return PointText(point, *scope)


def _parse_pattern(words: list[str], calls: tuple[str, ...]) -> CallPattern:
    """Parse `CALL [PATH] [to PATH]`. Raise ValueError(problem, hint) if it is invalid."""
    call, *paths = words
    if call not in calls:
        raise ValueError(f"names the call {call!r}, which cannot be used there", f"available: {', '.join(calls)}")
    to = ""
    if call in ("rename", "link") and paths[-2:-1] == ["to"]:
        *paths, _, to = paths
    if len(paths) > (call != "send") or "to" in paths:
        hint = "`send` takes no path" if call == "send" else "quote a text or path that has spaces; only a rename or link has `to PATH`"
        raise ValueError(f"has an unexpected word, {paths[-1]!r}", hint)
    pattern = CallPattern(call, *("".join(shlex.split(word)) for word in (paths[0] if paths else "", to)))
    if call == "log" and not pattern.path:
        raise ValueError("does not say which log line", "after log 'saved snapshot'")
    for glob in (pattern.path, pattern.to) if call != "log" else ():
        _check_glob(glob)
    return pattern


def _check_glob(glob: str) -> None:
    if glob.startswith("/") or ".." in glob.split("/"):
        raise ValueError("has a path outside the node's data folder", "write it relative to that folder: wal/*.log")
    if len(glob) > MAX_PATTERN_LENGTH:
        raise ValueError(f"has a pattern of more than {MAX_PATTERN_LENGTH} characters", "use * for the parts that vary")
    try:
        re.compile(translate_glob(glob))
    except re.error as error:
        raise ValueError(f"has an invalid pattern, {glob!r}", "patterns have *, **, ? and ranges such as [0-9]") from error
