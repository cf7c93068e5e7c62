"""Learns which words of names are users' data, and replaces them.

Paths, Redis keys, queues and the keys of JSON mix the application's words with data, and spelling does not tell `score:ann` from
`score:best`. But data also occurs as a whole value: in a request, a row, a statement or its result. `Origin` ranks these places.

Each spelling gets a pseudonym of its own, so two names are equal after masking exactly if they were equal before:

    HINCRBY score:ann, HINCRBY score:bob   become   HINCRBY score:<data1>, HINCRBY score:<data2>
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from enum import IntEnum
from typing import Any

from splitbrain.harness.apps.scenarios.cells import EMAIL, flatten, is_status
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.vocabulary import has_role, is_common
from splitbrain.harness.apps.verdict.facts import generalize_name
from splitbrain.harness.apps.verdict.roles import make_singular

Phrase = tuple[str, ...]  # the words of a value, in lower case
WORD = re.compile(r"\d+|[A-Z]+(?![^\W\d_A-Z])|[A-Z]?[^\W\d_A-Z]+")  # camelCase has two
SEGMENT = re.compile(r"<masked \w+>|[\w .'+-]+")  # no value reaches across the `/` of a path or the `:` of a key
STATEMENT = re.compile(r"(SELECT|INSERT|UPDATE|DELETE|REPLACE|MERGE|find|insert|update|delete|aggregate|findAndModify) ")
MAX_PHRASE_WORDS = 8
MAX_VALUE_CHARS = 200
MAX_DEPTH = 8


class Origin(IntEnum):
    """Where a phrase was seen. If it was seen in several places, the highest decides whether it is data."""

    PASSING = 1  # data: a value in a statement, a result or an answer, whose meaning is unknown
    LABEL = 2  # no data: a status, a field of a document, or a part of a table's name
    USER = 3  # data: a value that a request has sent, or a masked value of a row
    SCHEMA = 4  # no data: the name of a table, a column, a service or an operation


class NameMasker:
    """Masks the names of one run. What it has learned stays in memory."""

    def __init__(self) -> None:
        self._origins: dict[Phrase, Origin] = {}
        self._learned: set[tuple[str, Origin]] = set()
        self._pseudonyms: dict[str, str] = {}
        self._quotable: set[str] = set()
        self._fixed_routes: dict[str, str] = {}

    def note_identifiers(self, names: Iterable[str]) -> None:
        """Learn names that the application's developers have chosen."""
        for phrase in filter(None, map(split_phrase, names)):
            self._note_phrase(phrase, Origin.SCHEMA)
            self._note_phrase((*phrase[:-1], make_singular(phrase[-1])), Origin.SCHEMA)
            for word in phrase:
                self._note_phrase((word,), Origin.LABEL)

    def note_value(self, value: Any, origin: Origin) -> None:
        """Learn the texts in a value, which may be JSON, or JSON as text."""
        for text in _list_texts(value, MAX_DEPTH):
            if (text, origin) not in self._learned:
                self._learned.add((text, origin))
                for phrase in _list_phrases(text):
                    self._note_phrase(phrase, origin)

    def note_row(self, row: RowChange, table: Table) -> None:
        """Learn from all values of a changed row, also the old and the unchanged ones."""
        self.note_quotable(row.table)
        if table.kind != "keys":
            self.note_identifiers([row.table.rpartition(".")[2]])  # the schema before it may be a tenant's
        for values in filter(None, (row.before, row.after)):
            if table.kind == "table":
                self.note_identifiers(values)
            elif table.kind == "collection":
                self.note_value([field.partition(".")[0] for field in values], Origin.LABEL)
            for field, value in flatten(values):
                self.note_value(value, Origin.LABEL if is_status(field, value) else Origin.USER)
                # A key that could not be an identifier was typed by somebody.
                self.note_value([key for key in field.split(".") if " " in key or not key.isascii()], Origin.USER)

    def note_message(self, entry: Mapping[str, Any]) -> None:
        """Learn from an entry of the relay's log."""
        self.note_quotable(entry["name"])
        self.note_identifiers([entry["sender"], entry["receiver"]])
        if STATEMENT.match(entry["name"]):
            self.note_identifiers([*entry["reads"], *entry["writes"]])
        self.note_value(entry.get("data"), Origin.PASSING)

    def note_quotable(self, *names: str) -> None:
        """Note names that sentences may quote."""
        self._quotable.update(filter(None, names))

    def fix_routes(self, routes: Iterable[str]) -> None:
        """Settle what these routes are called. `accept` and `--trial` are matched before the trials, which must not rename them."""
        self._fixed_routes |= {route: self.mask_route(route) for route in routes}

    def mask_route(self, route: str) -> str:
        """Return a route with `*` for its data."""
        return self._fixed_routes.get(route) or generalize_name(self.mask_name(route))

    def mask_name(self, name: str) -> str:
        """Return a name with pseudonyms for its data."""
        return SEGMENT.sub(lambda segment: self._mask_segment(segment[0]), name)

    def mask_sentence(self, sentence: str) -> str:
        """Return a sentence with `*` for the data in the names that it quotes. Its own words stay, whatever a row holds."""
        quoted = sorted((name for name in self._quotable if name in sentence), key=len, reverse=True)
        for name in quoted:
            if (masked := self.mask_name(name)) != name:
                around = re.split(rf"(?<!\w){re.escape(name)}(?!\w)", sentence)
                sentence = generalize_name(masked).join(around)
        return sentence

    def _note_phrase(self, phrase: Phrase, origin: Origin) -> None:
        if len(phrase) > MAX_PHRASE_WORDS:
            return
        # Common words alone are no data, and must not hide a value that begins among them.
        if not all(map(is_common, phrase)):
            self._origins[phrase] = max(origin, self._origins.get(phrase, origin))

    def _mask_segment(self, segment: str) -> str:
        """Replace the phrases that are data. At each word, the longest known phrase that begins there decides."""
        if segment.startswith("<"):  # a hash from cells.py
            return segment
        words = list(WORD.finditer(segment))
        masked = ""
        copied_to = 0
        while words:
            phrase = tuple(word[0].casefold() for word in words[:MAX_PHRASE_WORDS])
            while len(phrase) > 1 and phrase not in self._origins:
                phrase = phrase[:-1]
            if self._origins.get(phrase) in (Origin.PASSING, Origin.USER):
                for start, end in _list_private_spans(words[: len(phrase)]):
                    pseudonym = self._pseudonyms.setdefault(segment[start:end], f"<data{len(self._pseudonyms) + 1}>")
                    masked += segment[copied_to:start] + pseudonym
                    copied_to = end
            del words[: len(phrase)]
        return masked + segment[copied_to:]


def split_phrase(text: str) -> Phrase:
    """Return a text's words, which are the same for `Ann Lee`, `ann-lee` and `annLee`."""
    return tuple(word.casefold() for word in WORD.findall(text))


def _list_private_spans(words: list[re.Match[str]]) -> list[tuple[int, int]]:
    """Return what to replace of a value: all of it, unless the verdict needs one of its words, as that of `gold_balance`."""
    if any(has_role(word[0].casefold()) for word in words):
        return [word.span() for word in words if not is_common(word[0].casefold())]
    return [(words[0].start(), words[-1].end())]


def _list_texts(value: Any, depth: int) -> Iterator[str]:
    """Yield the short texts in a value."""
    if isinstance(value, str) and value.startswith(("{", "[")):
        with contextlib.suppress(ValueError, RecursionError):
            value = json.loads(value)
    if isinstance(value, str) and len(value) <= MAX_VALUE_CHARS:
        yield value
    elif isinstance(value, dict | list) and depth:
        for member in value.values() if isinstance(value, dict) else value:
            yield from _list_texts(member, depth - 1)


def _list_phrases(text: str) -> Iterator[Phrase]:
    """Yield the forms in which a value may be part of a name."""
    if EMAIL.fullmatch(text):
        text = text.partition("@")[0]
    if "/" in text:  # a path, such as the one that a request came by, has the application's words
        return
    phrase = split_phrase(text)
    yield phrase
    if not all(map(is_common, phrase)):
        yield ("".join(phrase),)  # `McLeod` in lower case
    if numbered := re.match(r"(\D+)[-_.][^-_.]*\d", text):  # the relay has turned `ann_42` into `ann_*`
        yield split_phrase(numbered[1])
    parts = text.split()
    if len(parts) > 1 and parts[0][0].isupper() and parts[-1][0].isupper():  # a first and a last name
        yield from (split_phrase(part) for part in parts if part[0].isupper())
