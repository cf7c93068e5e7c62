"""Measured staleness: how far behind each read of a register was, in versions and in seconds; and whether that stays within a bound.

Take a read that was invoked at time t and returned version v. It is as many *versions* behind as writes newer than v had been acknowledged
before t. It is as many *seconds* behind as the first of those was acknowledged before t, or 0 if there is none.

The order of versions keeps real time: a write that was acknowledged before another was invoked is the older one. Of overlapping writes
either may be older, so each measure has a least and a greatest value over all such orders:

- Least: only the writes invoked after v was acknowledged are newer.
- Greatest: all writes are newer except those acknowledged before v was invoked.

Both are attained, though perhaps by different orders: real time is a partial order, and an element of one can be placed right before its
successors or right after its predecessors. The initial version is the oldest, and a write with an unknown outcome is never acknowledged.

The verdict is `unknown` if only the greatest value exceeds a bound, if a value that was read has several writers, or if no read could be
measured. A read of a value whose write had not begun violates every bound. Bounded staleness is not in the table of models, so no named
model is ruled out.

Source: Golab, Li, Shah, Analyzing consistency properties for fun and profit, PODC 2011 (delta and k atomicity, here measured per read).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {"staleness": Model("", [CheckerSpec("staleness")])}


def _report(facts: Mapping[str, Any], in_full: bool) -> Sequence[str]:
    from splitbrain.checkers.staleness.report import format_staleness

    return format_staleness(facts, in_full)


REPORT = _report

__getattr__ = lazy_getattr(__name__, "checker")
