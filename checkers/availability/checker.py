"""The availability checker: measures a run's outages, makes the table of fault costs, and applies the rules."""

from __future__ import annotations

from typing import Any, ClassVar

import msgspec

from splitbrain.checkers.availability.costs import make_cost
from splitbrain.checkers.availability.division import divide_group, drop_repeated_failovers
from splitbrain.checkers.availability.files import HistoryFile, explain_unusable_times
from splitbrain.checkers.availability.findings import Findings
from splitbrain.checkers.availability.groups import Group, assign_outages, group_overlapping, split_into_turns
from splitbrain.checkers.availability.latency_costs import LatencyCosts
from splitbrain.checkers.availability.limits import Limits, doubt_slow_gaps, enter_majority, judge_majority
from splitbrain.checkers.availability.majority import Majority
from splitbrain.checkers.availability.outages import Measured, Service
from splitbrain.checkers.availability.partial import find_partial_outages
from splitbrain.checkers.availability.probes import Probes
from splitbrain.checkers.availability.recovery import judge_recovery
from splitbrain.checkers.availability.requests import Requests
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.scattered import find_scattered_outages
from splitbrain.checkers.availability.spans import SECOND, to_seconds
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.settings.durations import parse_limit, parse_max_outage
from splitbrain.harness.core.verdicts.fault_costs import FaultCost
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History

MIN_UNPROVOKED_NS = SECOND  # a shorter outage before the first fault is the noise of a busy machine, and gets no row


class Availability:
    """Measures what each fault cost the clients."""

    name: ClassVar[str] = "availability"

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with these facts:

        costs         what each group of faults cost; limits apply to these
        rows          the rows of the table, if they are not just those; the harness moves them to `availability` in results.json
        resolution_s  the length below which no outage is reported
        """
        if not context.is_run:
            return _check_file(history, context) if context.max_outage or context.max_latency else Verdict(True)
        run = Run(history, context)
        default_limit_s = parse_max_outage(context.max_outage, run.failover_s)
        promised_s = run.promised_s
        if not run.faults and default_limit_s is None and promised_s is None and not context.max_latency:
            return Verdict(True)
        requests = Requests(history, context.read_only)
        services = {kind: Service(kind, requests, run.observation) for kind in ("writes", "reads")}
        outages = find_all_outages(requests, list(services.values()))
        findings = Findings(requests)
        judge_recovery(run, services, outages, findings)

        limits = Limits(run, services, default_limit_s, findings)
        majority = Majority(run)
        probes = Probes(run)
        latencies = LatencyCosts(run, list(services.values()), parse_limit("max_latency", context.max_latency, run.failover_s), findings)
        default_loss_s = parse_limit("max_loss", context.max_loss, run.failover_s)

        def make_row(row: Group, whole: FaultCost) -> FaultCost:
            """Return the cost of one row of a group that has been judged as a whole."""
            cost = make_cost(run, services, probes, row)
            limits.enter_row(row, cost)
            latencies.enter_row(row, cost, whole)
            enter_majority(majority, row, cost)
            cost.max_loss_s = whole.max_loss_s
            return cost

        costs: list[FaultCost] = []
        rows: list[FaultCost] = []
        for group in assign_outages(group_overlapping(split_into_turns(run.faults)), outages):
            cost = make_cost(run, services, probes, group)
            limits.judge(group, cost)
            latencies.judge(group, cost)
            accepted = (run.get_limit(fault, "max_loss_s", default_loss_s) for fault in group.faults)
            cost.max_loss_s = max((loss_s for loss_s in accepted if loss_s is not None), default=None)
            judge_majority(run, majority, promised_s, group, cost, findings)
            if promised_s is not None:
                findings.doubts += doubt_slow_gaps(services, group, promised_s, majority)
            is_notable = cost.too_long or cost.too_slow or any(outage.length >= MIN_UNPROVOKED_NS for outage in group.outages)
            if group.faults or is_notable:
                costs.append(cost)
                parts = divide_group(run, group)
                rows += drop_repeated_failovers(parts, [make_row(part, cost) for part in parts]) if len(parts) > 1 else [cost]
        resolution_s = to_seconds(max(service.resolution for service in services.values()))
        divided = {"rows": msgspec.to_builtins(rows)} if len(rows) > len(costs) else {}
        return findings.make_verdict({"costs": msgspec.to_builtins(costs), "resolution_s": resolution_s, **divided})


def _check_file(history: History, context: CheckContext) -> Verdict:
    limit_s = parse_max_outage(context.max_outage)
    latency_s = parse_limit("max_latency", context.max_latency)
    if obstacle := explain_unusable_times(history, max(limit_s or 0.0, latency_s or 0.0)):
        return Verdict("unknown", reasons=[obstacle])
    file = HistoryFile(history)
    return file.judge(find_all_outages(file.requests, list(file.services.values())), limit_s, latency_s)


def find_all_outages(requests: Requests, services: list[Service]) -> list[Measured]:
    """Return the outages of all keys and those of some keys."""
    outages = [outage for service in services for outage in service.find_outages()]
    failing = [service for service in services if 0 < len(service.served) < len(service.members)]
    if failing:
        uses = requests.list_key_uses()
        for service in failing:
            outages += find_partial_outages(service, uses)
            outages += find_scattered_outages(service, uses)
    return outages
