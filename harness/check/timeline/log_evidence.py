"""Selects the nodes' log lines that bear on a finding: discarded data, a new primary, a crash, or a lost member.

"MASTER <-> REPLICA sync: Flushing old data" explains a loss better than a fault's name, but stands among thousands of lines. Lines are
recognised by the words that databases use for these events. Others are left out, so the absence of a line means nothing.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from functools import cache
from typing import NamedTuple

import msgspec

from splitbrain.harness.core.secrets.masking import mask_output
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.core.verdicts.verdict import Wrote
from splitbrain.harness.store.logs import LogLine

MAX_QUOTE_LENGTH, MAX_FINDING_QUOTE_LENGTH = 85, 160
_DATA = r"(?:data|entries|messages|transactions|records|writes|changes|commits|oplog|wal|log|journal)"
_PRIMARY = r"(?:leader|primary|master)"
EVENT_PATTERNS = (  # by kind of event; both the kinds and their patterns are ordered by relevance
    (  # data was discarded
        rf"(?:flush|discard|truncat|los|rolling back|rolled back)\w* (?:\S+ ){{0,4}}?(?:old |all |the |its |local )*{_DATA}\b",
        r"\brollback (?:started|complete|of)|pg_rewind|data (?:loss|lost|is corrupt)|checksum (?:mismatch|error)|corrupted",
        r"full resync from|resetting (?:stream|raft|cluster|wal)|autoheal: .*(?:restart|los)",
    ),
    (  # another primary
        r"\bmaster mode enabled|transition to primary|promote request|(?:became|becomes) (?:the )?(?:leader|primary)|\bleading - ",
        rf"\+switch-master|selected new timeline|new (?:\S+ ){{0,3}}?leader\b|{_PRIMARY} (?:changed|elected)|election won",
        rf"(?:becoming|elected|promot\w+|acquired) (?:\S+ ){{0,4}}?{_PRIMARY}\b",
    ),
    (  # a crash, or a start after one
        r"\bpanic|\bfatal error|\bfatal:|segmentation fault|\bsig(?:segv|abrt|bus)|core dumped|out of memory|oom-kill",
        r"assert\w* .*failed|crashed by|terminated by signal|crash recovery|was interrupted; last",
        r"not (?:been )?(?:properly|cleanly) shut ?down|unclean shutdown",
    ),
    (  # a member was lost
        r"quorum is not active|lost (?:the )?quorum|\bno quorum|network partition|partitioned network|non-primary view",
        rf"lost (?:the )?(?:{_PRIMARY}|connection (?:to|with))|connection (?:to|with) (?:\S+ )?lost|stepp(?:ed|ing) down|\+[so]down",
        r"(?:node|member|peer|server|replica|broker|follower)\b .*(?:down|unreachable|inactive|disconnected)\b",
    ),
)
_STAMP = r"(?:\d{4}[-/.]\d\d[-/.]\d\d[T ,]\d\d:\d\d:\d\d\S*|\d\d \w{3} \d{4} \d\d:\d\d:\d\d\.\d+)"
_LINE_PREFIX = re.compile(
    rf"^.{{0,20}}?{_STAMP}[\])]?\s+(?:[.*#-] |\[?(?:[A-Z] \||INFO|WARN(?:ING)?|LOG|ERROR|DEBUG)\b[\]:]*\s*)?"
)  # its time and level
_ZONE_AND_PROCESS = re.compile(r"^[A-Z]{3,4} \[\d+\] ")  # what may be left of that
PREFILTER_WORDS = (  # each of the patterns needs one of these; most lines have none, and words are found fast
    "flush", "discard", "truncat", "lost", "losing", "loss", "roll", "rewind", "corrupt", "checksum", "resync", "resetting", "autoheal",
    "master", "primary", "leader", "leading", "timeline", "election", "promot",
    "panic", "fatal", "fault", "sigsegv", "sigabrt", "sigbus", "dumped", "memory", "oom", "assert", "crash", "terminated", "interrupted",
    "shut", "quorum", "partition", "down", "unreachable", "inactive", "disconnected",
)  # fmt: skip


class PatternMatch(NamedTuple):
    """A match in a log line. `kind` indexes EVENT_PATTERNS, `words` is the pattern's index within that kind, and `at` the offset in the
    line.
    """

    kind: int
    words: int
    at: int


def select_relevant_lines(lines: Iterable[LogLine], nodes: Collection[str], max_lines: int) -> list[Wrote]:
    """Return the best line for each kind of event, most relevant first, up to the given number. Lines of `nodes` win ties."""
    # kind -> (pattern index, whether it is from another node, time, node, quote). The smallest tuple is the best line.
    best: dict[int, tuple[int, bool, int, str, str]] = {}
    for line in lines:
        lower = line.text.lower()
        if not any(word in lower for word in PREFILTER_WORDS):
            continue
        text = strip_line(line.text)
        if (match := _match_patterns(text)) is not None:
            ranked = (match.words, line.node not in nodes, line.time, line.node, _shorten_around(text, match.at))
            best[match.kind] = min(ranked, best.get(match.kind, ranked))
    return [Wrote(node, round(time / 1e9, 1), text) for _, _, time, node, text in (best[kind] for kind in sorted(best)[:max_lines])]


def quote_line(line: LogLine) -> Wrote:
    """Return a line without its time and level, shortened."""
    return Wrote(line.node, round(line.time / 1e9, 1), _shorten_around(strip_line(line.text), 0))


def quote_text(text: str) -> str:
    """Return a log line for a finding: without its time, its level and secrets, and shortened."""
    return shorten(" ".join(_ZONE_AND_PROCESS.sub("", strip_line(mask_output(text))).split()), MAX_FINDING_QUOTE_LENGTH)


def strip_line(text: str) -> str:
    """Return what a log line says, without its time and level."""
    return _LINE_PREFIX.sub("", _extract_message(text)).strip()


@cache
def _compile_patterns() -> list[list[re.Pattern[str]]]:
    """Compile EVENT_PATTERNS. Doing that on import would delay every check, also of a file without logs."""
    return [[re.compile(words, re.IGNORECASE) for words in kind] for kind in EVENT_PATTERNS]


def _match_patterns(text: str) -> PatternMatch | None:
    matches = (
        PatternMatch(kind, pattern_index, match.start())
        for kind, patterns in enumerate(_compile_patterns())
        for pattern_index, pattern in enumerate(patterns)
        if (match := pattern.search(text))
    )
    return next(matches, None)


def _shorten_around(text: str, offset: int) -> str:
    """Shorten a line to the part around the given offset."""
    if len(text) <= MAX_QUOTE_LENGTH:
        return text
    begin = max(0, min(offset, len(text) - MAX_QUOTE_LENGTH))
    return ("…" if begin else "") + text[begin : begin + MAX_QUOTE_LENGTH].strip() + ("…" if begin + MAX_QUOTE_LENGTH < len(text) else "")


def _extract_message(text: str) -> str:
    """Return the message of a JSON log line, or any other line unchanged."""
    if not text.startswith("{"):
        return text
    try:
        fields = msgspec.json.decode(text, type=dict[str, object])
    except (msgspec.DecodeError, msgspec.ValidationError, RecursionError):
        return text
    return next((message for name in ("msg", "message") if isinstance(message := fields.get(name), str)), text)
