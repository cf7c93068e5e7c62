"""Checks a history as if its lost writes had never happened."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from typing import Protocol, runtime_checkable

from splitbrain.harness.check.interface.protocol import CheckContext, Checker
from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.fault_costs import FaultCost
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History

WORKLOAD_HINT = "use --workload set, write-once, list-append, ack-queue or log"


@runtime_checkable
class CountsLosses(Protocol):
    """A checker that finds every lost write, and dates it in `AtEnd.lost`."""

    def erase_lost_writes(self, history: History, context: CheckContext, may_vanish: Callable[[Op], bool]) -> list[Op]:
        """Return the ops to replace, so that the writes that are on no node at the end never happened.

        A write of unknown outcome that reads showed for a while is erased only if `may_vanish` is true of its invocation.
        """
        ...


def check_without_losses(case: Case, checker: Checker, rows: Sequence[FaultCost]) -> Verdict:
    """Return the checker's verdict on the rest. `rows` have the limits, within which unacknowledged writes may vanish too."""
    assert isinstance(checker, CountsLosses)
    periods = [_find_losable_period(row, row.max_loss_s) for row in rows if row.max_loss_s]

    def may_vanish(invocation: Op) -> bool:
        return any(from_s <= invocation.time / 1e9 <= to_s for from_s, to_s in periods)

    erased = History(list(case.history.ops), case.history.header)
    erased.replace_ops(checker.erase_lost_writes(erased, case.context, may_vanish))
    return checker.check(erased, case.context)


def _find_losable_period(row: FaultCost, limit_s: float) -> tuple[float, float]:
    """Return between which times a row's faults may lose writes that were never acknowledged."""
    return row.from_s - limit_s, inf if row.to_s is None else row.to_s + limit_s
