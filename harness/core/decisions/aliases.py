"""Resolves the names that users give for nodes and containers, in any usual spelling.

Users may call the second container of a compose service `redis`, `shop_redis_2`, `shop-redis-2`, `redis.2`, or give its id. Every option
and schedule accepts all of these by the same rules. Exact matches take precedence over loose ones, so no name is shadowed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.formatting import format_name_list

_ID = re.compile(r"[0-9a-f]{4,64}")
_FULL_ID_LENGTH = 64
_SEPARATOR = re.compile(r"[,\s]+")


class Aliases(NamedTuple):
    """All names of one node or container.

    key    the harness's name for it, such as n1
    name   the unique name that its owner uses
    group  a name that it shares with its replicas, such as a compose service
    also   other spellings, and its full id
    home   the project that the group belongs to
    """

    key: str
    name: str
    group: str = ""
    also: tuple[str, ...] = ()
    home: str = ""


def list_node_aliases(nodes: Iterable[Node]) -> list[Aliases]:
    """Return the names of each node: the harness's (n1), the one in its own cluster, and its service."""
    return [Aliases(node.name, node.label or node.name, node.role if node.label else "", node.also) for node in nodes]


def resolve_name(text: str, candidates: Sequence[Aliases]) -> list[Aliases]:
    """Return the entry that `text` names, all entries of the group that it names, or []. Raise UsageError if it is ambiguous."""
    normalized = normalize_name(text)
    # In order of precedence: exact matches, normalized matches, then a prefix of a container id.
    matchers: Sequence[Callable[[Aliases], bool]] = (
        lambda entry: text == entry.key,
        lambda entry: text == entry.name,
        lambda entry: text == entry.group,
        lambda entry: normalized == normalize_name(entry.name),
        lambda entry: normalized == normalize_name(entry.group),
        lambda entry: normalized in map(normalize_name, entry.also),
        lambda entry: (
            bool(_ID.fullmatch(text.lower())) and any(len(a) == _FULL_ID_LENGTH and a.startswith(text.lower()) for a in entry.also)
        ),
    )
    for number, matches in enumerate(matchers):
        if matched := [entry for entry in candidates if text and matches(entry)]:
            # A normalized name (matcher 3) or an id prefix (matcher 6) must match one entry, and all matches must be in one project.
            if (len(matched) > 1 and number in (3, 6)) or len({entry.home for entry in matched}) > 1:
                raise UsageError(f"{text!r} is ambiguous: {' or '.join(entry.name for entry in matched)}", way_out="use the full name")
            return matched
    return []


def resolve_names(texts: Iterable[str], candidates: Sequence[Aliases]) -> tuple[list[Aliases], list[str]]:
    """Resolve several texts, each a list of names separated by commas or spaces. Return the matches and the unknown names."""
    matched: list[Aliases] = []
    missing: list[str] = []
    for text in texts:
        # Try the whole text as one name first, and split it only if that fails.
        for part in [text] if resolve_name(text, candidates) else filter(None, _SEPARATOR.split(text)):
            matched += (resolved := resolve_name(part, candidates))
            missing += [] if resolved else [part]
    return matched, missing


def format_exclusions(left_out: Iterable[tuple[str, str]]) -> str:
    """Format (name, reason) pairs as one line: "a, b (reason); c (another reason)"."""
    names_by_reason: dict[str, list[str]] = {}
    for name, why in left_out:
        names_by_reason.setdefault(why, []).append(name)
    return "; ".join(f"{format_name_list(names)} ({why})" for why, names in names_by_reason.items())


def normalize_name(text: str) -> str:
    """Normalize a name: ignore case, and treat dot, hyphen and underscore alike."""
    return re.sub(r"[._-]+", "-", text.casefold())
