"""The fast path: a history with a serial order that respects real time satisfies every model and has no anomaly.

Most histories are valid, and then nothing needs to be inferred or searched. serial_order.py replays the order that it finds, so the answer
is either "valid" or no answer.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.checkers.rw_register.serial_order import PLAIN, Loops, Steps, explains, serial_order, steps_of
from splitbrain.checkers.transactions.txns import NEVER, Txn

LARGE = 20_000  # below this, plain Python takes under a second, as long as loading the compiled code


def has_serial_order(txns: Sequence[Txn], slacks: Sequence[int] = (0,)) -> bool:
    """Return whether a serial order was found that respects real time within one of `slacks`. False is not a refutation.

    A slack is a number of positions in the history. An order that only nearly respects real time is still a serial order, and few
    serializable systems deviate far from real time.
    """
    steps = steps_of(txns)
    if steps is None:
        return False
    loops = PLAIN
    if len(txns) > LARGE:
        try:
            from splitbrain.checkers.rw_register.compiled import as_arrays, compiled

            loops, steps = compiled(), as_arrays(steps)
        except RuntimeError:
            pass
    return has_order(steps, loops, slacks)


def has_order(steps: Steps, loops: Loops, slacks: Sequence[int]) -> bool:
    """Do the same as `has_serial_order` for a prepared problem."""
    return any(_explained(_loosened(steps, slack), loops) for slack in slacks)


def _loosened(steps: Steps, slack: int) -> Steps:
    """Return a copy in which each transaction may take effect up to `slack` positions before its invocation or after its completion."""
    ranked, first, last = steps.rank.copy(), steps.first.copy(), steps.last.copy()
    if not slack:
        return steps._replace(rank=ranked, first=first, last=last)
    if isinstance(steps.call, list):
        call = [at - slack for at in steps.call]
        ret = [at if at == NEVER else at + slack for at in steps.ret]
    else:
        call, ret = steps.call - slack, steps.ret + slack * (steps.ret < NEVER)
    return steps._replace(call=call, ret=ret, rank=ranked, first=first, last=last)


def _explained(steps: Steps, loops: Loops) -> bool:
    """Return whether something was read and a serial order explains all reads."""
    if not len(steps.read):
        return False
    order = serial_order(steps, loops)
    return order is not None and explains(steps, order, loops)
