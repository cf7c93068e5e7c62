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
from splitbrain.harness.maelstrom.explore.check import Finding, play_and_check
from splitbrain.harness.maelstrom.explore.order import Order
from splitbrain.harness.maelstrom.explore.simulation import Execution, Simulation, WakeStatistics
from splitbrain.harness.maelstrom.explore.starter import Starter
from splitbrain.harness.maelstrom.launch import explain_exec_error
from splitbrain.harness.run.setup import Setup


class Outcome(NamedTuple):
    """The result of one order.

    found      the anomaly, if there is one
    played     the record of the execution
    messages   the number of messages between initialization and the final reads
    succeeded  the number of ok operations
    error      why the order could not be played, if so
    undecided  why the order could not be checked, if so
    """

    order: Order
    found: Finding | None
    played: Execution
    messages: int = 0
    succeeded: int = 0
    error: str = ""
    undecided: str = ""


class Player:
    """Plays orders one after another. It should be pinned to one core, so that no message waits for another core to wake up."""

    def __init__(self, setup: Setup, settle_s: float) -> None:
        self.setup, self.settle_s, self.habits = setup, settle_s, WakeStatistics()
        self.starter = Starter(setup.target.argv())  # type: ignore[attr-defined]

    def play(self, order: Order) -> Outcome:
        """Play and check one order, with freshly started programs."""
        with tempfile.TemporaryDirectory(prefix="splitbrain-order-", ignore_cleanup_errors=True) as folder:
            world = Simulation(self.setup, order, Path(folder), self.habits, self.starter)
            try:
                played, found = play_and_check(world, self.settle_s)
            finally:
                world.close()
        succeeded = sum(op.type == OK for op in played.ops)
        messages = sum(sent < played.phases[0].end for _, sent, *_ in played.messages) - world.init_message_count
        return Outcome(order, found, played, messages, succeeded, undecided=world.undecided)


@contextmanager
def pin_to_core(number: int) -> Iterator[None]:
    """Pin this process, and the processes that it starts, to one of its allowed cores while the context is active."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {sorted(before)[number % len(before)]})
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


EMPTY_EXECUTION = Execution([], [], [], [], [], [], {})
# In a pool process this holds its one player.
_player: list[Player] = []


def _init_worker(setup: Setup, settle_s: float, number: object, place: str) -> None:
    """Initialize a pool process: pin it to its own core, chosen by a shared counter, and create its player."""
    tempfile.tempdir = place
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # the pool stops its processes with SIGTERM
    with number.get_lock():  # type: ignore[attr-defined]
        worker_number = number.value = number.value + 1  # type: ignore[attr-defined]
    os.sched_setaffinity(0, {sorted(os.sched_getaffinity(0))[worker_number % len(os.sched_getaffinity(0))]})
    _player[:] = [Player(setup, settle_s)]


def _play(order: Order) -> Outcome:
    try:
        outcome = _player[0].play(order)
        return outcome if outcome.found is not None else outcome._replace(played=EMPTY_EXECUTION)  # saves sending the history to the parent
    except SplitbrainError as error:
        return Outcome(order, None, EMPTY_EXECUTION, error=str(error))
    except OSError as error:
        program = _player[0].starter.argv[0]
        return Outcome(order, None, EMPTY_EXECUTION, error=f"{program} cannot be started: {explain_exec_error(error, program)}")


def search_orders(
    setup: Setup, orders: int, base: Order, settle_s: float, tell: Callable[[int, int], None], undecided: list[str] | None = None
) -> tuple[int, int, int, Outcome | None]:
    """Play up to `orders` orders, reporting progress to `tell`, and appending the reason for each unknown verdict to `undecided`.

    Return the numbers of orders, messages and successful operations, and the first outcome with an anomaly or error, if any.
    """
    cores = len(os.sched_getaffinity(0))
    fork = get_context("fork")
    played = messages = succeeded = 0
    # Each order's seed is a hash of the base seed and its number, shifted so that it fits a signed 64-bit integer.
    candidates = (Order(mix64(base.seed * 1_000_003 + number) >> 2, base.operations, base.loss) for number in range(orders))
    with (
        tempfile.TemporaryDirectory(prefix="splitbrain-orders-", ignore_cleanup_errors=True) as place,
        fork.Pool(cores, _init_worker, (setup, settle_s, fork.Value("i", 0), place)) as pool,
    ):
        for outcome in pool.imap(_play, candidates):
            played, messages, succeeded = played + 1, messages + outcome.messages, succeeded + outcome.succeeded
            tell(played, messages)
            if outcome.undecided and undecided is not None:
                undecided.append(outcome.undecided)
            if outcome.found is not None or outcome.error:
                return played, messages, succeeded, outcome
    return played, messages, succeeded, None
