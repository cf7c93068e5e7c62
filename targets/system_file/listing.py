"""Reads all pages of the step `list`, and compares two listings."""

from __future__ import annotations

import itertools
import re
from collections import Counter, defaultdict
from collections.abc import Set
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple
from urllib.parse import urljoin, urlsplit

from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.steps.templates import HttpTemplate, StepError, shorten_value
from splitbrain.targets.system_file.replies import MISSING, OK, ItemId, to_id, to_item_reply, to_number
from splitbrain.targets.system_file.runner import Runner, StepResult, UnreadableReply
from splitbrain.targets.system_file.steps import Step
from splitbrain.targets.system_file.written_keys import WrittenKeys

MAX_PAGES = 10_000
NEAR_BREAK = 2  # items on each side of a page break
PAST_THE_END_STATUSES = (400, 404, 416, 422)  # some servers refuse a page after the last
_NEXT_LINK = re.compile(r"""<([^>]*)>[^<]*;\s*rel=["']?next\b""", re.IGNORECASE)
_CURSOR_PARAMETER = re.compile(r"(?<=[?&])[^?&=]+=\{op\.cursor\}&?")


class Item(NamedTuple):
    """An item of the list. `key` is "" for somebody else's. `copy` numbers equal items within one page."""

    id: ItemId | None
    key: str
    value: int | None
    copy: int = 0


@dataclass
class Listing:
    """One pass over the pages. An item that shifted from one page to the next is in it once, and sets `has_repeats`.

    is_paged     the first page was not the last
    near_breaks  the keys that are next to a break between two pages
    """

    items: set[Item] = field(default_factory=set)
    pages: int = 0
    has_repeats: bool = False
    is_paged: bool = False
    page_size: int = 0
    near_breaks: set[str] = field(default_factory=set)
    _last_page: list[Item] = field(default_factory=list)

    def add_page(self, items: list[Item]) -> None:
        """Add the next page."""
        self.has_repeats |= not self.items.isdisjoint(items)
        self.items.update(items)
        self.pages += 1
        self.page_size = max(self.page_size, len(items))
        if self._last_page:
            self.near_breaks.update(item.key for item in (*self._last_page[-NEAR_BREAK:], *items[:NEAR_BREAK]))
        self._last_page = items

    @cached_property
    def by_key(self) -> dict[str, list[Item]]:
        """The run's own items."""
        copies = defaultdict(list)
        for item in self.items:
            if item.key:
                copies[item.key].append(item)
        return dict(copies)


def explain_incomplete(before: Listing, after: Listing, markers: Set[str]) -> str:
    """Return why `before` may lack items that exist, or "" if it has grown by some of `markers`, and is otherwise the same."""
    added = after.by_key.keys() - before.by_key.keys()
    if added.isdisjoint(markers) or len(after.items) <= len(before.items):
        return f"it does not grow beyond {len(before.items)} items, so it is capped or new items do not arrive"
    if after.by_key.keys() - markers != before.by_key.keys() - markers:
        return "it shows other items each time"
    if before.pages > 1 and (before.has_repeats or not before.items <= after.items):
        return "its pages shift while they are read"
    return ""


class ListReader:
    """Reads one file's `list`."""

    def __init__(self, runner: Runner, step: Step, keys: WrittenKeys) -> None:
        self._runner, self._step, self._keys = runner, step, keys
        self.is_filtered = "key" in step.uses  # the server is asked for the items of one key

    async def read(self, access: Access, key: str = "") -> Listing:
        """Read all pages. Raise Definite or Indefinite if one of them fails."""
        expected = {key} if self.is_filtered else set(self._keys.stored)
        listing = await self._read_pages(access, key)
        for each in expected | listing.by_key.keys():
            self._keys.note_read(access.node.name, each, is_shown=each in listing.by_key)
        return listing

    async def _read_pages(self, access: Access, key: str) -> Listing:
        listing, step = Listing(), omit_cursor(self._step)
        position: dict[str, Any] = {"key": key, "offset": 0, "cursor": ""}
        seen_pages: set[frozenset[Item]] = set()
        followed: set[Any] = set()
        for page in itertools.islice(itertools.count(step.first_page), MAX_PAGES):
            result = await self._runner.perform(step, access, page=page, **position)
            if listing.pages and result.reply.code in PAST_THE_END_STATUSES:
                return listing
            following = self._find_next(result)
            items = self._parse_page(result, is_paged=bool(following) or self._is_numbered)
            if not following and (not items or frozenset(items) in seen_pages):  # some servers repeat the last page for any later one
                return listing
            seen_pages.add(frozenset(items))
            listing.add_page(items)
            listing.is_paged = listing.pages > 1 or bool(following)
            position["offset"] += len(items)
            if self._is_numbered:
                continue
            if not following or following in followed:
                return listing
            followed.add(following)
            position["cursor"] = following
            step = self._step if "cursor" in step.uses else _follow_link(step, str(following), result)
        raise Indefinite(f"no end of the list after {MAX_PAGES} pages")

    async def has_page_zero(self, access: Access, listing: Listing, key: str) -> bool:
        """Return whether the listing began at page 1, although the server has other items on a page 0."""
        if "page" not in self._step.uses or self._step.first_page != 1:
            return False
        result = await self._runner.perform(self._step, access, key=key, page=0, offset=0)
        if result.outcome != OK:
            return False
        items = self._parse_page(result, is_paged=True)
        return bool(items) and listing.items.isdisjoint(items)

    @property
    def _is_numbered(self) -> bool:
        return not self._step.uses.isdisjoint({"page", "offset"})

    def _find_next(self, result: StepResult) -> str | int | None:
        """Return the URL or the cursor of the next page, if the answer names one."""
        if self._is_numbered:
            return None
        if "next" not in self._step.finds:
            link = _NEXT_LINK.search(result.reply.headers.get("Link", ""))
            return link[1] if link else None
        try:
            following = self._step.finds["next"].extract(result.reply, result.values)
        except StepError:  # the last page need not have the field
            return None
        return following if isinstance(following, str | int) else None

    def _parse_page(self, result: StepResult, is_paged: bool) -> list[Item]:
        result.require(OK, MISSING)
        if result.outcome == MISSING:
            return []
        items, counts = [], Counter[Item]()
        for entry in self._list_entries(result):
            item = self._parse_item(entry, result, is_paged)
            items.append(item._replace(copy=counts[item]))
            counts[item] += 1
        return items

    def _list_entries(self, result: StepResult) -> list[Any]:
        if self._is_empty_hal_page(result):
            return []
        if "items" in self._step.finds:
            entries = result.extract(self._step, "items")
        elif result.reply.unit == "exit" and not isinstance(result.reply.document, list):
            entries = result.reply.output.splitlines()
        else:
            entries = result.reply.document
        if entries is None:  # Go writes an empty list as null
            return []
        if not isinstance(entries, list):
            raise UnreadableReply("list", "items", StepError(f"finds {shorten_value(entries)}, which is not a list"), result.reply)
        return entries

    def _is_empty_hal_page(self, result: StepResult) -> bool:
        """Return whether this is a page in the format HAL, as from Spring, which has no `_embedded` if it has no items."""
        items, document = self._step.finds.get("items"), result.reply.document
        if items is None or not items.json.startswith("_embedded."):
            return False
        return isinstance(document, dict) and "_links" in document and "_embedded" not in document

    def _parse_item(self, entry: Any, page: StepResult, is_paged: bool) -> Item:
        step, result = self._step, page._replace(reply=to_item_reply(entry, page.reply))
        try:
            key = self._keys.find(result.extract(step, "key") if isinstance(result.reply.document, dict | list) else entry)
        except UnreadableReply:  # other people's items need not have that field
            key = ""
        try:
            item_id = result.extract(step, "id", to_id)
        except UnreadableReply:
            # Only an id tells a second copy from an item that has moved to the next page.
            if key and (is_paged or self._runner.file.removes_by_id):
                raise
            item_id = None
        if key and "value" in step.finds:
            return Item(item_id, key, result.extract(step, "value", to_number))
        return Item(item_id, key, self._keys.values.get(key))


def omit_cursor(step: Step) -> Step:
    """Return the step for the first page. Many servers refuse an empty cursor."""
    if not isinstance(step.action, HttpTemplate):
        return step
    return step._replace(action=step.action._replace(path=_CURSOR_PARAMETER.sub("", step.action.path).rstrip("?&")))


def _follow_link(step: Step, link: str, result: StepResult) -> Step:
    """Return the step for the page at a URL. Its host is ignored, since the request carries the user's token."""
    problem = StepError(f"finds {shorten_value(link)}, which is no URL, and the request has no {{cursor}}")
    if not isinstance(step.action, HttpTemplate) or not re.match(r"\.{0,2}/|https?://|[^?\s]*\?", link):
        raise UnreadableReply("list", "next", problem, result.reply)
    # Eve's links, such as `users/7/notes?page=2`, are relative to the API's root, and not to the page.
    if not re.match(r"[./]|https?://", link) and _get_last_segment(link) == _get_last_segment(step.action.path):
        link = link[link.index("?") :]
    try:
        url = urlsplit(urljoin(step.action.path, link.replace("{", "%7B")))  # the server's text must not become a placeholder
    except ValueError as error:
        raise UnreadableReply("list", "next", problem, result.reply) from error
    return step._replace(action=step.action._replace(path=f"{url.path or '/'}?{url.query}".removesuffix("?")))


def _get_last_segment(url: str) -> str:
    return url.partition("?")[0].rstrip("/").rpartition("/")[2]
