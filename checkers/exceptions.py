"""Unhandled exceptions: lists the errors that left operations indeterminate, most frequent first.

This checker only reports, like Jepsen's unhandled-exceptions. It groups the operations that ended as `info` by the class of their error,
with a count and an example. An error that is missing from the client's error table ends its operation as `info`, so a frequent class should
probably be added to that table. The verdict is `unknown` if the history has no client operation.
"""

from __future__ import annotations

import re
from typing import Any, ClassVar

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import INFO, Op
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History

RUNS = frozenset({"load", "directed"})

MAX_CLASSES = 20
_LEADING_WORDS = re.compile(r"^\W*([\w.$-]+(?:\s[\w.$-]+){0,3})")


class Exceptions:
    """Groups `info` completions by the class of their error."""

    name: ClassVar[str] = "exceptions"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Facts: {"info": n, "classes": [{"class", "count", "example": op index, "error": text of the example}]}, at most 20 classes."""
        counts: dict[str, int] = {}
        example: dict[str, Op] = {}
        for op in history.ops if history.table is None else history.where(history.outline.of_clients(INFO)):
            if op.type == INFO and op.is_client:
                name = classify_error(op.error)
                counts[name] = counts.get(name, 0) + 1
                example.setdefault(name, op)
        ranked = sorted(counts, key=lambda name: (-counts[name], name))[:MAX_CLASSES]
        classes = [
            {"class": name, "count": counts[name], "example": example[name].index, "error": _format_error(example[name])} for name in ranked
        ]
        facts = {"info": sum(counts.values()), "classes": classes}
        return (
            Verdict(True, facts=facts)
            if history.operations
            else Verdict.unknown("nothing-observed", "the history has no client operations", facts=facts)
        )


def _format_error(op: Op) -> str:
    return str(op.error)[:200]


def classify_error(error: Any) -> str:
    """Return an error's class: the part of a string before the first colon, the first entry of a list, or a map's class or type."""
    if error is None:
        return "no error was recorded"
    if isinstance(error, list):
        return classify_error(error[0]) if error else "an empty error"
    if isinstance(error, dict):
        named = next((error[name] for name in ("class", "type", "via", "name", "code", "error", "cause") if error.get(name)), None)
        return classify_error(named) if named is not None else f"a map of {', '.join(sorted(map(str, error)))}"
    text = str(error).strip()
    prefix = text.lstrip(":").split(":", 1)[0].strip()
    match = _LEADING_WORDS.match(prefix or text)
    return match.group(1) if match else text[:60] or "an empty error"
