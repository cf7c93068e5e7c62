"""When a fault kept a node from serving, whether or not a client asked it: while it was certainly paused or dead."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

import numpy as np

from splitbrain.checkers.availability.requests import Requests
from splitbrain.checkers.availability.spans import NEVER, Span, join_spans
from splitbrain.harness.check.timeline.node_states import NodeState, StatePeriod


def list_silences(states: Iterable[StatePeriod]) -> dict[str, list[Span]]:
    """Return, for each node, the spans from the completion of such a fault until its heal began."""
    spans: dict[str, list[Span]] = defaultdict(list)
    for period in states:
        if period.state in (NodeState.DOWN, NodeState.PAUSED):
            spans[period.node].append(Span(period.start, NEVER if period.end is None else period.end))
    return {node: join_spans(each) for node, each in spans.items()}


def confirm_silences(silences: Mapping[str, Sequence[Span]], requests: Requests) -> dict[int, Sequence[Span]]:
    """Return the silences of every node that has clients, by its number.

    If a silent node's client was served, then clients turn to other nodes, and no silence says anything about them.
    """
    by_number = {node: silences.get(requests.names[node], ()) for node in np.flatnonzero(np.bincount(requests.node)).tolist()}
    for node, spans in by_number.items():
        for span in spans:
            sent = slice(*np.searchsorted(requests.start, span, side="right"))
            was_served = requests.is_served[sent] & requests.is_remote[sent] & (requests.end[sent] < span.end)
            if (was_served & (requests.node[sent] == node)).any():
                return dict.fromkeys(by_number, ())
    return by_number
