"""Reduces an answer to its parts, so that it can be compared and stored: the masked values at each path of its JSON or HTML.

    {"lines": [{"quantity": 2}, {"quantity": 1}]}        lines.quantity -> 1, 2
    <ul class="basket"><li>Tea</li></ul>                 ul.basket > li -> <masked 3fa2c1>

The order of a list is not kept, since requests that interleave may leave any. Of a page, only what a reader sees is taken.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from html.parser import HTMLParser
from typing import Any

from splitbrain.harness.apps.scenarios.cells import CellMasker, is_sensitive
from splitbrain.harness.apps.scenarios.long_numbers import MIN_LONG
from splitbrain.harness.apps.verdict.facts import ANY
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.store.trials import Part

STATUS, LOCATION, BODY = OWN_PATHS = "the status", "the location", "the body"  # paths that no field has
MAX_LISTED = 4
MAX_DEPTH = 40
MAX_CLASSES = 2
VOID_TAGS = frozenset(["area", "base", "br", "col", "embed", "hr", "img", "input", "link", "meta", "source", "track", "wbr"])
UNSEEN_TAGS = frozenset(("script", "style", "template", "svg"))
UNNESTED_TAGS = frozenset(["dd", "dt", "li", "option", "p", "td", "th", "tr"])  # the next one ends an open one
PLAIN_CLASS = re.compile(r"[a-z_-]{2,30}")  # others may be generated, or hold an id
PLAIN_KEY = re.compile(r"[\w$@.:/-]*", re.ASCII)  # others were typed by somebody
SMALL_AMOUNT = re.compile(r"[-+]?[$£€]?\d{1,3}([.,]\d{1,2})?")
Leaf = tuple[str, Any]  # a path, and a value there


def read_parts(answer: Answer, masker: CellMasker, new_keys: Collection[int]) -> dict[str, Part]:
    """Return an answer's parts. `new_keys` are those of the rows that its trial has added."""
    values: dict[str, list[Any]] = defaultdict(list)
    for path, value in _list_leaves(answer, masker):
        values[path].append(value)
    parts = {}
    for path, found in values.items():
        texts = [_mask_value(path, value, masker) for value in found]
        hidden = [masker.hide_keys(value, new_keys) if text != ANY else "" for value, text in zip(found, texts, strict=True)]
        without_ids = _join([one or other for one, other in zip(hidden, texts, strict=True)], masker) if any(hidden) else ""
        parts[path] = Part(len(found), _join(texts, masker), without_ids)
    return parts


def is_page(answer: Answer) -> bool:
    """Return True if an answer has a body of HTML or XML."""
    return not answer.is_data and isinstance(answer.value, str) and answer.value.lstrip().startswith("<")


def _list_leaves(answer: Answer, masker: CellMasker) -> Iterator[Leaf]:
    yield STATUS, answer.status
    if location := answer.headers.get("Location"):
        yield LOCATION, location
    if is_page(answer):
        yield from _PageText(answer.value).leaves
    elif answer.value is not None:
        yield from _walk_json(answer.value, "", masker, MAX_DEPTH)


def _walk_json(value: Any, path: str, masker: CellMasker, depth: int) -> Iterator[Leaf]:
    if isinstance(value, dict) and depth:
        for key, member in value.items():
            name = masker.mask_field(key) if PLAIN_KEY.fullmatch(key) else masker.hash_text(key)
            yield from _walk_json(member, f"{path}.{name}" if path else name, masker, depth - 1)
    elif isinstance(value, list) and depth:
        for member in value:
            yield from _walk_json(member, path, masker, depth - 1)
    elif not isinstance(value, dict | list):
        yield path or BODY, value


def _mask_value(path: str, value: Any, masker: CellMasker) -> str:
    if value is None or isinstance(value, bool):
        return json.dumps(value)
    if masker.is_now(value):
        return ANY
    is_small = bool(SMALL_AMOUNT.fullmatch(value)) if isinstance(value, str) else abs(value) < MIN_LONG
    if is_small and not is_sensitive(path):
        return str(value)
    return masker.hash_text(masker.hide_present(str(value)))


def _join(texts: list[str], masker: CellMasker) -> str:
    joined = ", ".join(sorted(texts))
    return joined if len(texts) <= MAX_LISTED else f"{len(texts)} values {masker.hash_text(joined)}"


class _PageText(HTMLParser):
    """The texts of a page and the values of its visible controls, each with the path of its element."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.leaves: list[Leaf] = []
        self._tags: list[str] = []  # the open elements
        self._paths = [BODY]  # and one more, for text outside any
        with contextlib.suppress(AssertionError):  # how HTMLParser rejects a malformed <![section
            self.feed(html)
            self.close()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if tag in UNNESTED_TAGS and self._tags[-1:] == [tag]:
            self.handle_endtag(tag)
        attributes = dict(attrs)
        classes = list(filter(PLAIN_CLASS.fullmatch, (attributes.get("class") or "").split()))
        element = ".".join([tag, *classes[:MAX_CLASSES]])
        path = f"{self._paths[-1]} > {element}" if self._tags else element
        if len(self._tags) > MAX_DEPTH:
            path = self._paths[-1]
        if tag == "input" and attributes.get("type") != "hidden" and attributes.get("value"):
            self._add(path, attributes["value"])
        if "checked" in attributes or "selected" in attributes:
            self._add(f"{path} (chosen)", attributes.get("value"))
        if tag not in VOID_TAGS:
            self._tags.append(tag)
            self._paths.append(path)

    def handle_endtag(self, tag: str) -> None:
        while tag in self._tags:
            self._paths.pop()
            if self._tags.pop() == tag:
                break

    def handle_data(self, data: str) -> None:
        if text := " ".join(data.split()):
            self._add(self._paths[-1], text)

    def _add(self, path: str, value: str | None) -> None:
        if UNSEEN_TAGS.isdisjoint(self._tags):
            self.leaves.append((path, value))
