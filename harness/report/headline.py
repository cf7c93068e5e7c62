"""Reduces what a verdict says to its headline: one sentence of at most 120 characters. The rest is returned too, so no fact is lost."""

from __future__ import annotations

import re
from collections.abc import Iterable

from splitbrain.harness.core.verdict import HINT_SEPARATOR

MAX_HEADLINE_CHARS = 120
MIN_CLAUSE_CHARS = 20  # less than this does not say what happened
REST_LABEL, FULL_LABEL = "also", "in full"
_ENCLOSED = re.compile(r'"[^"]*"|`[^`]*`|\[[^\[\]]*\]|\((?:[^()]|\([^()]*\))*\)')
# What comes before such a place stays true without what follows, unless that begins with a condition.
_CLAUSE_END = re.compile(r"(?:, for example)?(?<!not confirmed): |, so |, and | \((?=_*(?:$|[:,]))")
_CONDITION = re.compile(r"(?:then|only|if|unless|except|but|first crash)\b")
_TOTAL = re.compile(r" among [\d,]+ \w+(?=: )")
_NAMES = re.compile(r" \(([\w-]+); [^()]*\)$")  # the specific name, and then the general one
_TRAILING_NAME = re.compile(r" \([\w-]+\)$")


def split_headline(text: str) -> tuple[str, list[tuple[str, list[str]]]]:
    """Return the headline of statements that are joined by semicolons, and (label, lines) pairs with all that it leaves out."""
    first, *others = split_statements(text)
    headline = shorten_sentence(first)
    return headline, [(FULL_LABEL, [first] if headline != first else []), (REST_LABEL, others)]


def split_hints(reason: str, parts: Iterable[str]) -> tuple[str, list[str]]:
    """Return a reason without its hints, and those. `parts` are the checkers' reasons that it was joined from; each may end in a hint."""
    hints = []
    for part in dict.fromkeys([*parts, reason]):
        problem, separator, hint = part.rpartition(HINT_SEPARATOR)
        if separator and part in reason:
            reason = reason.replace(part, problem)
            hints.append(hint)
    return reason, list(dict.fromkeys(hints))


def split_statements(text: str) -> list[str]:
    """Split a text at the semicolons that are not quoted or in brackets."""
    ends = [match.start() for match in re.finditer("; ", _mask_enclosed(text))]
    return [text[start + 2 : end] for start, end in zip([-2, *ends], [*ends, len(text)], strict=True)]


def shorten_sentence(text: str, limit: int = MAX_HEADLINE_CHARS, is_listed: bool = False) -> str:
    """Return the most clauses that fit in `limit` characters and hold no list, or else the first words and an ellipsis.

    An anomaly's name in parentheses at the end is kept. A short clause before the name is enough only for an item of a list.
    """
    text = _NAMES.sub(r" (\1)", text)
    masked = _mask_enclosed(text)
    lists = [match.start() - 1 for match in _ENCLOSED.finditer(text) if match[0][0] == "(" and "; " in match[0]]
    limit = min([limit, *(start for start in lists if start >= MIN_CLAUSE_CHARS)])
    if len(text) <= limit:
        return text
    if len(without_total := _TOTAL.sub("", text, 1)) <= limit:
        return without_total
    name = match[0] if (match := _TRAILING_NAME.search(text)) and len(match[0]) < limit // 3 else ""
    limit -= len(name)
    ends = (match.start() for match in _CLAUSE_END.finditer(masked) if not _CONDITION.match(text, match.end()))
    shortest = MIN_CLAUSE_CHARS if not name else 1 if is_listed else max(MIN_CLAUSE_CHARS, limit // 2 + 1)
    end = max((each for each in ends if shortest <= each <= limit), default=0)
    return (text[:end] if end else cut_words(text, limit)) + name


def cut_words(text: str, limit: int) -> str:
    """Return a text, or as many of its words as fit in `limit` characters with an ellipsis."""
    if len(text) <= limit:
        return text
    words = text[: limit - 1].rpartition(" ")[0]
    if words.count("(") > words.count(")"):  # half a list would say less than none
        words = words.rpartition(" (")[0]
    return f"{words.rstrip(',;:')} …" if len(words) > limit // 2 else f"{text[: limit - 1]}…"


def _mask_enclosed(text: str) -> str:
    """Blank out the inside of quotes and brackets, keeping all positions."""
    return _ENCLOSED.sub(lambda match: match[0][0].ljust(len(match[0]), "_"), text)
