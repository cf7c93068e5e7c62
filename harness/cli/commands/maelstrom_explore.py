"""`splitbrain maelstrom test --explore N`: tries N message orders, and stores the smallest one with an anomaly as a run.

The search runs inside the local cluster's namespaces, so that no node outlives it. An order that it finds is then replayed and checked like
any other run. If it finds none, this module prints the verdict itself.
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.cli.commands.check_command import report_to_ci
from splitbrain.harness.cli.commands.run_command import run_and_report
from splitbrain.harness.cli.output_files import JUNIT, check_output_file
from splitbrain.harness.core.errors import (
    EXIT_INTERNAL,
    EXIT_INTERRUPTED,
    EXIT_UNKNOWN,
    EXIT_USAGE,
    SplitbrainError,
    format_error,
    summarize_error,
)
from splitbrain.harness.core.util.command_record import get_temporary_prefix
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.util.platforms import require_linux
from splitbrain.harness.core.verdicts.rulings import Doubt, Ruling, decide
from splitbrain.harness.core.verdicts.undecided import Undecided, select_commonest
from splitbrain.harness.core.verdicts.verdict import OTHER_REASON, SCHEMA_VERSION, Reason
from splitbrain.harness.experiments.single_run import run_plan
from splitbrain.harness.maelstrom.explore.order import Order
from splitbrain.harness.maelstrom.explore.record import played_orders
from splitbrain.harness.maelstrom.explore.simulation import Execution
from splitbrain.harness.run.planning.setup import Setup, set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

DEFAULT_LOSS = 0.05
SHRINK_S, SHRINK_SETTLE_S = 30.0, 0.5
PROGRESS_INTERVAL_S = 1.0


class ExploreResult(msgspec.Struct):
    """The result of an exploration: its totals and, if there was an anomaly, the shrunk order, its execution and a summary (`says`).

    `undecided` counts the orders whose verdict is unknown, and `reason` is the commonest of their reasons, unless a verifier
    rejected a witness (`is_rejected`). `example` is an order with that reason, and `folder` its run, if one was stored.
    """

    orders: int
    messages: int
    succeeded: int
    took_s: float
    order: Order | None = None
    played: Execution | None = None
    says: str = ""
    undecided: int = 0
    reason: str = ""
    example: Order | None = None
    folder: str = ""
    is_rejected: bool = False

    @property
    def is_valid(self) -> bool:
        """Whether an operation succeeded, an order had a clear verdict, and no verifier rejected a witness."""
        return self.succeeded > 0 and self.undecided < self.orders and not self.is_rejected


def explore_command(plan: Plan, options: Mapping[str, Any]) -> int:
    """Explore message orders and replay the one found, if any. Return the same exit codes as a run."""
    require_linux("exploring the orders of messages")
    check_output_file(options["junit"], JUNIT)
    setup = set_up(plan)
    plan = setup.plan
    setup.target.recipe()  # raises if the node program is missing
    loss = DEFAULT_LOSS if options["loss"] < 0 else options["loss"]
    quiet = options["quiet"] or options["json"]
    with tempfile.TemporaryDirectory(prefix=get_temporary_prefix()) as folder:
        result_file = Path(folder) / "found.json"
        code = setup.cluster.enclose(
            lambda: _explore_and_shrink(setup, options["explore"], Order(plan.seed, options["operations"], loss), result_file, quiet)
        )
        if code or not result_file.is_file():
            return code or EXIT_UNKNOWN
        exploration = msgspec.json.decode(result_file.read_bytes(), type=ExploreResult)
    if exploration.order is None:
        if not exploration.is_valid and exploration.example is not None:  # store one order, so that the reason can be examined
            exploration.folder = str(run_plan(_plan_replay(plan, exploration.example), quiet=True).folder)
        return _report_no_anomaly(exploration, plan, options["json"], options["junit"])
    if not options["json"]:
        undecided = f"; {_describe_undecided(exploration)}" if exploration.undecided else ""
        print(f"{exploration.says}{undecided}\n", flush=True)
    plan = _plan_replay(plan, exploration.order)
    if exploration.played is not None:
        # Cache the execution, so that the run below records it instead of playing the order again.
        played_orders[plan.target_options["replay"]] = exploration.played
    return run_and_report(plan, True, options["json"], True, options["details"], options["junit"])


def _plan_replay(plan: Plan, order: Order) -> Plan:
    return msgspec.structs.replace(plan, target_options={**plan.target_options, "replay": msgspec.json.encode(order).decode()})


def _describe_undecided(exploration: ExploreResult) -> str:
    return f"{format_count(exploration.undecided, 'order')} could not be checked: {exploration.reason}"


def _report_no_anomaly(exploration: ExploreResult, plan: Plan, as_json: bool, junit: Path | None = None) -> int:
    """Print the verdict of an exploration that found no anomaly, report it to CI, and return the exit code."""
    valid = exploration.is_valid
    totals = (
        f"{format_count(exploration.orders, 'order')} of {format_count(exploration.messages, 'message')} in {exploration.took_s:.1f} s, "
        f"seed {plan.seed}"
    )
    if valid:
        headline = f"no violation was found in {totals}; {format_count(exploration.succeeded, 'operation')} succeeded"
        notes = [_describe_undecided(exploration)] if exploration.undecided else []
    elif exploration.succeeded:
        headline, notes = f"in {totals}, {_describe_undecided(exploration)}", []
    else:
        headline = f"no operation succeeded in {totals}, so nothing was observed"
        notes = ["if the nodes need more than a few seconds to start, such as for an election, test them without --explore"]
    notes += [f"one such order is stored in {exploration.folder}"] if exploration.folder else []
    rulings: list[Ruling] = [] if valid else [Doubt("explore", Reason(OTHER_REASON, headline))]
    results = Results(SCHEMA_VERSION, exploration.folder or "--explore", decide(rulings).valid, headline, notes=notes, rulings=rulings)
    if as_json:
        print(msgspec.json.encode({"valid": results.valid, **msgspec.to_builtins(exploration)}).decode(), flush=True)
    else:
        print("\n  ".join([f"{results.label:<7}  {headline}", *notes]), flush=True)
    report_to_ci([(results, exploration.took_s)], junit, as_json, plan)
    return results.exit_code


def _explore_and_shrink(setup: Setup, orders: int, base: Order, result_file: Path, quiet: bool) -> int:
    """Explore and shrink inside the namespaces. Write the result to the given file and return an exit code."""
    from splitbrain.harness.maelstrom.explore.search import OrderOutcome, OrderPlayer, pin_to_core, search_orders
    from splitbrain.harness.maelstrom.explore.shrink import shrink_order

    begun = last_printed = time.monotonic()

    def print_progress(order_count: int, messages: int) -> None:
        nonlocal last_printed
        if not quiet and time.monotonic() > last_printed + PROGRESS_INTERVAL_S:
            last_printed = time.monotonic()
            print(f"{order_count:,} of {orders:,} orders, {messages:,} messages, {last_printed - begun:.0f} s", file=sys.stderr, flush=True)

    try:
        undecided: list[OrderOutcome] = []
        order_count, messages, succeeded, outcome = search_orders(setup, orders, base, setup.target.settle_s, print_progress, undecided)
        exploration = ExploreResult(order_count, messages, succeeded, time.monotonic() - begun, undecided=len(undecided))
        if undecided:
            serious = [each for each in undecided if each.is_rejected] or undecided
            exploration.is_rejected = serious[0].is_rejected
            exploration.reason = select_commonest([Undecided(each.undecided) for each in serious])[0].reason
            exploration.example = next(each.order for each in serious if each.undecided == exploration.reason)
        if outcome is not None and outcome.error:
            print(format_error(outcome.error), file=sys.stderr, flush=True)
            return EXIT_USAGE
        if outcome is not None and outcome.found is not None:
            with pin_to_core(0):
                shrunk = shrink_order(OrderPlayer(setup, min(SHRINK_SETTLE_S, setup.target.settle_s)), outcome, SHRINK_S)
            exploration.order, exploration.played = shrunk.outcome.order, shrunk.outcome.played
            exploration.says = (
                f"order {order_count:,} of {orders:,} shows {outcome.found.type} (seed {base.seed}, {exploration.took_s:.1f} s); "
            )
            size_after = (
                f"{format_count(len(shrunk.outcome.played.planned), 'operation')} and {format_count(shrunk.outcome.messages, 'message')}"
            )
            if shrunk.again:
                size_before = f"{format_count(len(outcome.played.planned), 'operation')} and {format_count(outcome.messages, 'message')}"
                exploration.says += f"shrunk to {size_after}, from {size_before} ({shrunk.tries} attempts)"
                exploration.says += "" if shrunk.is_finished else f", when the {SHRINK_S:g} s for shrinking were up"
            else:
                exploration.says += f"it could not be reproduced, so it was not shrunk: {size_after}"
        result_file.write_bytes(msgspec.json.encode(exploration))
    except SplitbrainError as error:
        print(format_error(str(error)), file=sys.stderr, flush=True)
        return error.exit_code
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except Exception as error:  # an exception would not be reported outside the namespaces
        bug = SplitbrainError(
            f"Splitbrain itself failed: {summarize_error(error)}", "this is a bug in Splitbrain", "run the test without --explore"
        )
        print(format_error(str(bug)), file=sys.stderr, flush=True)
        return EXIT_INTERNAL
    return 0
