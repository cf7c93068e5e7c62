"""Finds the followers that need no final read, because the leader has answered in their place."""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.records.not_leader import is_not_leader


def find_excused_followers(final_ops: Iterable[Op]) -> set[str]:
    """Return the nodes whose last answer to each final request was "not the leader", while another node served that request."""
    pending: dict[int | str, str] = {}
    served: set[str] = set()
    refusals: dict[str, dict[str, bool]] = {}  # node -> request -> whether it refused that as a follower
    for op in final_ops:
        if op.type == INVOKE:
            pending[op.process] = repr(op.value)
        elif op.process in pending and op.node is not None:
            request = pending.pop(op.process)
            refusals.setdefault(op.node, {})[request] = is_not_leader(op.error)
            if op.type == OK:
                served.add(request)
    return {node for node, requests in refusals.items() if all(requests.values()) and served.issuperset(requests)}
