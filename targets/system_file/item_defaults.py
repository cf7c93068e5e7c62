"""Says where answers have an item's id, key and value, if the file does not. The rehearsal tests these defaults like any other path."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import parse_qsl

from splitbrain.harness.steps.templates import HttpTemplate, fill_json, fill_text
from splitbrain.targets.system_file.replies import Extractor
from splitbrain.targets.system_file.steps import Step

_KEY_MARK = "\0"  # no template has this character


def add_defaults(write: Step, read: Step | None, listing: Step | None) -> tuple[Step, Step | None, Step | None]:
    """Return the steps with their defaults. An item has its id in the field `id`, and its key where the body of `write` has it."""
    key_path = _find_key_path(_parse_body(write)) or ""
    # A request may wrap the item, as in {"data": {"title": ...}}, where an answer or a list does not.
    fields = key_path.split(".")
    key_paths = [".".join(fields[start:]) for start in range(len(fields))]
    id_paths = [".".join([*fields[:end], "id"]) for end in range(len(fields))]
    if read is not None and "id" in read.uses:
        write = _add(write, "id", id_paths)
        # Without a field, an error page with status 200 would look like another item under the same id.
        read = _add(read, "key", key_paths) if key_path else read
    elif read is not None and "key" not in read.finds:
        has_only_key = "value" not in write.sends and key_path
        read = _add(read, "key", key_paths) if has_only_key else _add(read, "value", [""])
    if listing is not None:
        listing = _add(_add(listing, "id", id_paths), "key", key_paths)
    return write, read, listing


def _add(step: Step, part: str, paths: list[str]) -> Step:
    """Return the step that looks for a part at the first of these paths that an answer has, unless the file names one."""
    if part in step.finds:
        return step
    first, *others = (Extractor(json=path) for path in paths)
    return step._replace(finds={**step.finds, part: first}, fallbacks={**step.fallbacks, part: others})


def _parse_body(write: Step) -> Any:
    """Return the JSON or the form that `write` sends, with a mark for the key."""

    def mark_key(name: str) -> str:
        return _KEY_MARK if name.startswith("op.key") else "0"

    if not isinstance(write.action, HttpTemplate):
        return None
    if not write.action.is_json:
        return dict(parse_qsl(fill_text(write.action.body, mark_key)))
    try:
        return json.loads(fill_json(write.action.body, mark_key))
    except (ValueError, RecursionError):  # with a Content-Type of its own, it may be anything
        return None


def _find_key_path(body: Any) -> str | None:
    """Return the path of the first field with the key, or None."""
    if isinstance(body, str):
        return "" if _KEY_MARK in body else None
    if isinstance(body, list):
        body = dict(enumerate(body))
    if isinstance(body, dict):
        for name, value in body.items():
            if (path := _find_key_path(value)) is not None:
                return f"{name}.{path}".removesuffix(".")
    return None
