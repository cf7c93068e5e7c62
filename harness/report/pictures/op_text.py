"""Formats operations and values for pictures. Long values are shortened around the part that matters, never through it."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.secrets.masking import mask_urls
from splitbrain.harness.report.pictures.svg import shorten
from splitbrain.harness.report.values import split_key

MAX_ELEMENTS = 5  # a list up to this long is shown whole
MAX_VALUE_CHARS = 48
MAX_MICRO_OPS = 4  # in the one-line form of a transaction
OUTCOME_NAMES = {"ok": "ok", "fail": "failed", "info": "indeterminate"}
VERBS = {"r": "read", "w": "write"}


def encode(value: Any) -> str:
    """Return a value as JSON. Equal texts mean equal values: 1, 1.0 and true differ."""
    return json.dumps(value, ensure_ascii=False, sort_keys=True, default=str)


def format_key(key: Any) -> str:
    """Format a key: a name without quotes, anything else as JSON."""
    return shorten(mask_urls(key if isinstance(key, str) and key else encode(key)), MAX_VALUE_CHARS)


def format_value(value: Any, focus: Sequence[Any] = ()) -> str:
    """Format a value. A long list keeps its last two elements, and those in `focus` with their predecessors: `[…, 4, 5, …, 12, 13]`."""
    if not isinstance(value, list):
        return _format_json(value)
    kept = set(range(len(value)))
    if len(value) > MAX_ELEMENTS:
        wanted = {encode(element) for element in focus}
        found = [i for i, element in enumerate(value) if encode(element) in wanted][:MAX_ELEMENTS] if wanted else []
        kept = {len(value) - 2, len(value) - 1, *found, *(i - 1 for i in found if i)}
    parts = []
    for i in sorted(kept):
        if i and i - 1 not in kept:
            parts.append("…")
        parts.append(_format_json(value[i]))
    return f"[{', '.join(parts)}]"


def _format_json(value: Any) -> str:
    return shorten(mask_urls(encode(value)), MAX_VALUE_CHARS)  # shortening first could hide that it is a URL


def format_difference(one: Any, other: Any) -> tuple[str, str]:
    """Format two different values so that the difference shows: long ones are cut around the place where they first differ."""
    texts = encode(one), encode(other)
    if max(map(len, texts)) <= MAX_VALUE_CHARS:
        return texts
    at = next((i for i, (a, b) in enumerate(zip(*texts, strict=False)) if a != b), min(map(len, texts)))
    begin, end = max(0, at - MAX_VALUE_CHARS // 3), at + MAX_VALUE_CHARS // 2
    first, second = (("…" if begin else "") + text[begin:end] + ("…" if len(text) > end else "") for text in texts)
    return first, second


def format_micro_op(micro_op: Sequence[Any], outcome: str, show: Callable[[Any], str]) -> str:
    """Format one step of a transaction: `append x 13`, `read x → […, 12, 13]`. Only a committed transaction's reads have results."""
    f, *arguments = micro_op
    verb = VERBS.get(f, str(f))
    if f == "poll" and arguments and isinstance(arguments[0], dict):
        return "poll → " + (", ".join(f"{format_key(key)}: {show(items)}" for key, items in arguments[0].items()) or "{}")
    if len(arguments) != 2:
        return " ".join([verb, *map(show, arguments)])
    key, value = arguments
    if verb == "read":
        return f"read {format_key(key)} → {show(value) if value is not None or outcome == OK else '?'}"
    return f"{verb} {format_key(key)} {show(value)}"


def is_transaction(value: Any) -> bool:
    """Return whether a value is a list of micro-operations."""
    return isinstance(value, list) and bool(value) and all(isinstance(step, list) and step and isinstance(step[0], str) for step in value)


def format_operation(invoke: Op, done: Op | None, focus: Sequence[Any] = ()) -> str:
    """Format any operation in one line: `write x 7`, `dequeue → 3`, `read x → 1; write y 2`. `focus` has the elements that matter."""
    outcome = "info" if done is None else done.type
    steps = list_steps(invoke, done, MAX_MICRO_OPS, partial(format_value, focus=focus), partial(_format_result, focus=focus))
    return "; ".join(steps) + ("" if outcome == OK else f" ({OUTCOME_NAMES[outcome]})")


def list_steps(invoke: Op, done: Op | None, max_steps: int, show: Callable[[Any], str], show_result: Callable[[Any], str]) -> list[str]:
    """Describe what an operation did: each step of a transaction, or else its function, key, argument and result."""
    outcome = "info" if done is None else done.type
    result = done.value if done is not None and outcome == OK else invoke.value
    if is_transaction(invoke.value) and is_transaction(result):
        steps = [format_micro_op(step, outcome, show) for step in result[:max_steps]]
        return steps + ([f"{len(result) - max_steps:,} more"] if len(result) > max_steps else [])
    key, argument = split_key(invoke.value)
    result_key, result = split_key(result)
    key = result_key if key is None else key
    words = [invoke.f, "" if key is None else format_key(key), "" if argument is None else show(argument)]
    is_news = result is not None and (argument is None or encode(result) != encode(argument))
    if outcome == OK and (is_news or (argument is None and _asks(invoke.f))):
        words += ["→", show_result(result)]
    return [" ".join(filter(None, words))]


def _asks(f: str) -> bool:
    """Return whether a result of null means something for this function."""
    return f.startswith(("read", "get", "deq", "pop", "poll", "peek", "take", "remove"))


def _format_result(result: Any, focus: Sequence[Any]) -> str:
    """Format a result. Of a long collection, say how often it has the elements that matter."""
    if isinstance(result, dict):
        return shorten("{" + ", ".join(f"{format_key(key)}: {format_value(item)}" for key, item in result.items()) + "}", 100)
    if not (focus and isinstance(result, list) and len(result) > MAX_ELEMENTS):
        return format_value(result, focus)
    counts = [(format_value(wanted), sum(item == wanted and type(item) is type(wanted) for item in result)) for wanted in focus]
    notes = [f"without {text}" if not count else f"with {text}" + (f" {count} times" if count > 1 else "") for text, count in counts]
    return f"{len(result):,} elements, {', '.join(notes)}"


def list_focus(witness: dict[str, Any]) -> list[Any]:
    """Return the elements that a witness is about: those that it names, and those at which its lists first differ."""
    named = None if "emptied" in witness else witness.get("elements")  # a queue's witness has [element, count] pairs there
    focus = [*(named if isinstance(named, list) else ()), witness.get("element")]
    lists = witness.get("lists")
    if isinstance(lists, list) and len(lists) > 1 and all(isinstance(each, list) for each in lists):
        focus += next((column for column in zip(*lists, strict=False) if len(set(map(encode, column))) > 1), ())
    return [element for element in focus if element is not None][:MAX_ELEMENTS]
