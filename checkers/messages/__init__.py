"""The messages checker: did the nodes follow the protocol and stay within the given limits?

It reports a node that wrote something other than a valid message, or whose reply did not match the request. It also compares messages per
operation, latency and availability with their limits. These are counts of what the harness itself delivered, and a metric without a limit
is only shown. No consistency model is ruled out. The verdict is unknown if a limit was given for something that was not observed.

Source: Maelstrom's net, availability and set-full checkers, and the limits of its exercises.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.core.util.formatting import format_percent

MEANS = {
    "protocol": "a node's output violated the protocol",
    "limit": "a limit on messages, latency or availability was not met",
}
_QUANTILE_NAMES = ("median", "p95", "p99", "max")
_SPREAD_SCOPE = "elements that never reached every node are left out; 0 ms means that no read missed it"


def format_metrics(facts: Mapping[str, Any], in_full: bool) -> Sequence[str]:
    """Format the metrics that Maelstrom's exercises ask for, each with its limit."""
    limits = facts.get("limits", {})

    def line(name: str, text: str, key: str = "") -> str:
        limit = limits.get(key or name)
        return f"{name:<24}{text}" + (f"   (limit {limit:g})" if limit is not None else "")

    lines = [line("availability", f"{format_percent(facts['ok'], facts['asked'])} of {facts['asked']:,} operations succeeded")]
    if (per_op := facts.get("messages_per_op")) is not None:
        text = f"{per_op:.2f} between nodes ({facts['servers']:,}; {facts['clients']:,} with clients; {facts['lost']:,} lost)"
        lines.append(line("messages per operation", text, "messages_per_op"))
    for what, key in (("latency", "latency_ms"), ("until all nodes had it", "spread_ms")):
        if times := facts.get(key):
            lines.append(line(what, ", ".join(f"{name} {times[name]:g} ms" for name in _QUANTILE_NAMES)))
            named = [f"{name} {limits[f'{key}.{name}']:g} ms" for name in _QUANTILE_NAMES if f"{key}.{name}" in limits]
            lines += [f"{'':<24}limits: {', '.join(named)}"] if named else []
            if key == "spread_ms":
                lines.append(f"{'':<24}{_SPREAD_SCOPE}")
    return lines


REPORT = format_metrics
__getattr__ = lazy_getattr(__name__, "checker")
