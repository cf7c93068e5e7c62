"""Makes the generator of a run's load: the workload's operations, at the plan's rate, and held back where a fault needs that."""

from __future__ import annotations

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.generators.bounds import SECOND, Stagger
from splitbrain.harness.core.generators.bursts import stagger_in_bursts
from splitbrain.harness.core.generators.spare_clients import SpareClients
from splitbrain.harness.core.protocols.private_targets import has_fixed_load
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.conditions import Overlap
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.run.clients.client_routes import ClientRoutes
from splitbrain.harness.run.clients.first_write_sync import FirstWriteSync, HeldLoad
from splitbrain.harness.run.clients.reads_first import ReadsFirst, WriteGate
from splitbrain.harness.run.planning.default_load import should_read_first
from splitbrain.harness.run.planning.setup import Setup

SLACK_NS = 10_000_000  # at a high rate, the gaps are as short as the event loop's delays, so the load must make up for those


def pace_load(workload: Workload, rate: float, seed: int, fixed_load: bool = False) -> gen.Generator:
    """Return the workload's operations at this rate, partly in bursts if it needs overlap. A fixed load has bursts only if essential."""
    slack_ns = SLACK_NS if rate > defaults.RATE else 0
    if any(isinstance(condition, Overlap) and (condition.essential or not fixed_load) for condition in workload.conditions() or ()):
        return gen.clients(stagger_in_bursts(1 / rate, workload.load(), workload.context.concurrency, seed, slack_ns))
    return gen.clients(Stagger(round(1 / rate * SECOND), workload.load(), seed << 20, slack=slack_ns))


def make_load(
    setup: Setup, workload: Workload, routes: ClientRoutes, emit: Emit, first_write: FirstWriteSync | None
) -> gen.Generator | None:
    """Return the run's load, or None if its rate is 0. It is endless, unless it is fixed. `first_write` is for a run with power cuts."""
    plan, is_fixed = setup.plan, has_fixed_load(setup.target)
    if not plan.rate:
        return None
    load = routes.route_load(pace_load(workload, plan.rate, plan.seed, is_fixed))
    if setup.application is not None:
        load = SpareClients(load, plan.op_timeout)
    if not is_fixed and should_read_first(plan, workload):
        load = ReadsFirst(WriteGate(workload.read_only, emit), load)
    if first_write is not None:
        load = HeldLoad(first_write, load)
    return gen.time_limit(plan.healthy + plan.time_limit, load) if is_fixed else load
