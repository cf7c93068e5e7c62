"""Plays many orders (simulated executions, see `order.py`) on all cores, and stops at the first one that shows an anomaly.

A bug that appears in one order out of a thousand is hardly ever seen in a twenty-second test. Each order is determined by the seed and its
number. Results are consumed in the order of those numbers, so the first anomaly does not depend on the number of processes.
"""

from __future__ import annotations

import os
import signal
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.generators.rng import mix64
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.util.command_record import get_temporary_prefix
from splitbrain.harness.maelstrom.explore.check import Finding, play_and_check
from splitbrain.harness.maelstrom.explore.order import Order
from splitbrain.harness.maelstrom.explore.simulation import Execution, Simulation, WakeStatistics
from splitbrain.harness.maelstrom.explore.starter import ProgramStarter
from splitbrain.harness.maelstrom.launch import explain_exec_error
from splitbrain.harness.run.planning.setup import Setup

NO_SUCCESS = "no operation succeeded"


class OrderOutcome(NamedTuple):
    """The result of one order.

    found      the anomaly, if there is one
    played     the record of the execution
    messages   the number of messages between initialization and the final reads
    succeeded  the number of ok operations
    error      why the order could not be played, if so
    undecided  why the order could not be checked, if so; `is_rejected` if a verifier rejected a witness
    """

    order: Order
    found: Finding | None
    played: Execution
    messages: int = 0
    succeeded: int = 0
    error: str = ""
    undecided: str = ""
    is_rejected: bool = False


class OrderPlayer:
    """Plays orders one after another. It should be pinned to one core, so that no message waits for another core to wake up."""

    def __init__(self, setup: Setup, settle_s: float) -> None:
        self.setup, self.settle_s, self.wake_statistics = setup, settle_s, WakeStatistics()
        self.starter = ProgramStarter(setup.target.argv())  # type: ignore[attr-defined]

    def play(self, order: Order) -> OrderOutcome:
        """Play and check one order, with freshly started programs."""
        with tempfile.TemporaryDirectory(prefix=get_temporary_prefix(), ignore_cleanup_errors=True) as folder:
            simulation = Simulation(self.setup, order, Path(folder), self.wake_statistics, self.starter)
            try:
                execution, finding = play_and_check(simulation, self.settle_s)
            finally:
                simulation.close()
        succeeded = sum(op.type == OK for op in execution.ops)
        messages = sum(sent < execution.phases[0].end for _, sent, *_ in execution.messages) - simulation.init_message_count
        undecided = "" if finding is not None else simulation.undecided or ("" if succeeded else NO_SUCCESS)
        return OrderOutcome(order, finding, execution, messages, succeeded, undecided=undecided, is_rejected=simulation.is_rejected)


@contextmanager
def pin_to_core(number: int) -> Iterator[None]:
    """Pin this process, and the processes that it starts, to one of its allowed cores while the context is active."""
    allowed_cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {sorted(allowed_cores)[number % len(allowed_cores)]})
    try:
        yield
    finally:
        os.sched_setaffinity(0, allowed_cores)


EMPTY_EXECUTION = Execution([], [], [], [], [], [], {})
# In a pool process this holds its one player.
_player: list[OrderPlayer] = []


def _init_worker(setup: Setup, settle_s: float, worker_counter: object, temp_folder: str) -> None:
    """Initialize a pool process: pin it to its own core, chosen by a shared counter, and create its player."""
    tempfile.tempdir = temp_folder
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # the pool stops its processes with SIGTERM
    with worker_counter.get_lock():  # type: ignore[attr-defined]
        worker_number = worker_counter.value = worker_counter.value + 1  # type: ignore[attr-defined]
    os.sched_setaffinity(0, {sorted(os.sched_getaffinity(0))[worker_number % len(os.sched_getaffinity(0))]})
    _player[:] = [OrderPlayer(setup, settle_s)]


def _play(order: Order) -> OrderOutcome:
    try:
        outcome = _player[0].play(order)
        return outcome if outcome.found is not None else outcome._replace(played=EMPTY_EXECUTION)  # saves sending the history to the parent
    except SplitbrainError as error:
        return OrderOutcome(order, None, EMPTY_EXECUTION, error=str(error))
    except OSError as error:
        program = _player[0].starter.argv[0]
        return OrderOutcome(order, None, EMPTY_EXECUTION, error=f"{program} cannot be started: {explain_exec_error(error, program)}")


def search_orders(
    setup: Setup, orders: int, base: Order, settle_s: float, tell: Callable[[int, int], None], undecided: list[OrderOutcome] | None = None
) -> tuple[int, int, int, OrderOutcome | None]:
    """Play up to `orders` orders, reporting progress to `tell`, and appending each outcome without a verdict to `undecided`.

    Return the numbers of orders, messages and successful operations, and the first outcome with an anomaly or error, if any.
    """
    cores = len(os.sched_getaffinity(0))
    fork = get_context("fork")
    order_count = messages = succeeded = 0
    # Each order's seed is a hash of the base seed and its number, shifted so that it fits a signed 64-bit integer.
    candidates = (Order(mix64(base.seed * 1_000_003 + number) >> 2, base.operations, base.loss) for number in range(orders))
    with (
        tempfile.TemporaryDirectory(prefix=get_temporary_prefix(), ignore_cleanup_errors=True) as temp_folder,
        fork.Pool(cores, _init_worker, (setup, settle_s, fork.Value("i", 0), temp_folder)) as pool,
    ):
        for outcome in pool.imap(_play, candidates):
            order_count, messages, succeeded = order_count + 1, messages + outcome.messages, succeeded + outcome.succeeded
            tell(order_count, messages)
            if outcome.undecided and undecided is not None:
                undecided.append(outcome)
            if outcome.found is not None or outcome.error:
                return order_count, messages, succeeded, outcome
    return order_count, messages, succeeded, None
