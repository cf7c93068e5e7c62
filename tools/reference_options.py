"""Formats the options of several faults, workloads, targets or checkers, so that one which they share is described once."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

from splitbrain.harness.core.settings.options import Option
from tools.reference_markdown import escape, format_table

SHARED_HEADING = "Shared options"
MAX_LISTED_OPTIONS = 3  # more get a table
Meaning = TypeVar("Meaning", bound=Hashable)


def find_shared(options: Iterable[tuple[str, Meaning]]) -> dict[str, Meaning]:
    """Return the most frequent meaning of each name, if it occurs more than once."""
    shared: dict[str, Meaning] = {}
    for (name, meaning), count in Counter(options).most_common():
        if count > 1:
            shared.setdefault(name, meaning)
    return shared


def format_shared_names(names: Iterable[str]) -> str:
    """Return the line that lists the shared options which one section has, or "" if there are none."""
    listed = ", ".join(names)
    return f"[Shared](#shared-options): {listed}." if listed else ""


def format_option_rows(heading: str, rows: Sequence[tuple[str, str]]) -> str:
    """Return names and descriptions as a table, or as a list if there are only a few."""
    if len(rows) > MAX_LISTED_OPTIONS:
        return format_table((heading, "description"), rows)
    return "\n".join(f"- {name}: {description}" for name, description in rows)


def _format_value(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def _format_setting(name: str, default: str) -> str:
    return f"`{name}={default}`" if default else f"`{name}`"


def _describe_option(option: Option) -> tuple[tuple[Any, ...], str, str]:
    """Return all that the page says of an option, except its default."""
    return option.choices, option.shape(), option.doc


def _format_allowed(option: Option) -> str:
    """Return the allowed values, as far as the default does not show them."""
    default = option.format_default()
    if choices := [f"`{text}`" for choice in option.choices if choice is not None and (text := _format_value(choice)) not in ("", default)]:
        return f" ({'or ' if default else ''}{', '.join(choices)})"
    shape = re.sub(r"^\w+( from (?=.* to )| |$)", "", option.shape()) if default else option.shape()
    return f" ({shape})" if shape not in ("", "str", "any") and not option.choices else ""


def _format_rows(options: Mapping[str, Option]) -> str:
    rows = [
        (_format_setting(name, option.format_default()) + _format_allowed(option), escape(option.doc))
        for name, option in sorted(options.items())
    ]
    return format_option_rows("option", rows)


class OptionTables:
    """The options of each section of a page. A shared option has the same name, values and description in several sections."""

    def __init__(self, sections: Mapping[str, Mapping[str, Option]]) -> None:
        self.sections = sections
        declared = [item for options in sections.values() for item in options.items()]
        self.shared: dict[str, Option] = {}
        for name, cells in find_shared((name, _describe_option(option)) for name, option in declared).items():
            alike = [option for other, option in declared if other == name and _describe_option(option) == cells]
            defaults = [option.format_default() for option in alike]
            self.shared[name] = max(alike, key=lambda option: defaults.count(option.format_default()))

    def format_shared(self) -> Iterator[str]:
        """Yield the blocks of the section on shared options."""
        yield f"## {SHARED_HEADING}"
        yield "Each section names those that it has, with its own default if that differs."
        yield _format_rows(self.shared)

    def format_section(self, section: str) -> Iterator[str]:
        """Yield the table of a section's own options, and the names of its shared ones."""
        own, names = {}, []
        for name, option in sorted(self.sections[section].items()):
            shared, default = self.shared.get(name), option.format_default()
            if shared is None or _describe_option(shared) != _describe_option(option):
                own[name] = option
            elif default == shared.format_default():
                names.append(f"`{name}`")
            else:
                names.append(_format_setting(name, default) + ("" if default else " (no default)"))
        rows = _format_rows(own)
        yield f"Options:\n\n{rows}" if rows.startswith("- ") else rows
        yield format_shared_names(names)
