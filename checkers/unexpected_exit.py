"""Unexpected exit: a node's service exited without being stopped.

Each such exit (a panic, a failed assertion, an out-of-memory kill) is reported as `unexpected-exit`, which rules out no consistency model.
A process that a fault or the teardown killed does not count, since the cluster records the exits that it caused. Nor does one that exited
while its disk was dead or full, or after its files were damaged, because a careful service stops then. One that outlasted a full disk or a
resource limit may have begun to stop, and gets 2 s to finish. The verdict is never `unknown`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, ClassVar

from splitbrain.harness.check.protocol import CheckContext
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER, split_quoted_output
from splitbrain.harness.core.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

RUNS = frozenset({"load", "directed"})
STOPPING_NS = 2_000_000_000


class UnexpectedExit:
    """Reads the run's `unexpected-exit` events."""

    name: ClassVar[str] = "unexpected-exit"

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with an anomaly for each of the first 8 exits."""
        exits = list(_find_unexcused_exits(context.events))
        anomalies = [
            Anomaly(
                "unexpected-exit",
                _describe_exit(event),
                witness={key: event.get(key) for key in ("node", "code", "says", "time")},
            )
            for event in exits[:8]
        ]
        return Verdict(not exits, anomalies=anomalies, counts={"unexpected-exit": len(exits)} if exits else {})


def _describe_exit(event: Mapping[str, Any]) -> str:
    """Return the anomaly's message, with what the cluster's own message adds to it: a reason, and the service's last output."""
    node, code = event.get("node"), event.get("code")
    reason, _, output = split_quoted_output(str(event.get("says") or ""))
    with_code = "" if code is None else f" with code {code}"
    parts = [
        f"the service of {node} exited unexpectedly at {event['time'] / 1e9:.1f} s{with_code}",
        "" if reason.startswith(f"{node} exited") else reason.rstrip("; "),
        output and LAST_OUTPUT_MARKER + output,
    ]
    return "; ".join(filter(None, parts))


def _find_unexcused_exits(events: Iterable[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    """Yield the exit events that no fault excuses."""
    excuses: dict[str, tuple[frozenset[str], bool]] = {}  # fault id -> its nodes, and whether its damage is permanent
    stopping: dict[str, int] = {}  # node -> the time until which it may still exit from an error that a fault caused
    for event in events:
        if event.get("event") == "may-exit":
            excuses[event["token"]] = frozenset(event["nodes"]), bool(event["for_good"])
        elif event.get("event") == "may-exit-no-more" and not excuses.get(event["token"], (frozenset(), False))[1]:
            excuses.pop(event["token"], None)
            for node in event.get("running", ()):
                stopping[node] = event["time"] + STOPPING_NS
        elif event.get("event") == "unexpected-exit":
            node = event.get("node", "")
            was_stopping = node in stopping and event["time"] <= stopping.pop(node)
            if not was_stopping and not any(node in nodes for nodes, _ in excuses.values()):
                yield event
