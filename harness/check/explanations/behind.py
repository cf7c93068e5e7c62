"""Words the verdict on an application so that it says which was down: the application, or the database behind it."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from splitbrain.harness.check.timeline.phases import find_final_start
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import Behind
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.fault_costs import FaultCost
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import Results

NOT_RECOVERED, TOO_LONG = "not-recovered", "outage-too-long"
POOL_HINT = "make it replace connections that are broken or lead to a former primary, and give its queries a timeout"
DATABASE_HINT = "the database accepted no writes either, so look for the cause in its logs"
PGBOUNCER_HINT = "after a failed connection, PgBouncer waits for server_login_retry, by default 15 s"
MIN_EXTRA_S = 3.0  # a smaller difference may be that of the measurement
MIN_REMARKED_S = 5.0


def explain_application(history: History, events: Events, results: Results) -> None:
    """Rewrite the reasons about recovery and outages. The table of fault costs must be complete. The verdict stays the same."""
    behind = events.first(Behind)
    if not behind:
        return
    results.tested["database"] = behind.database
    results.tested.get("options", {}).pop("database", None)
    unrecovered = [event for event in events.select(NotRecovered) if event.node in behind.nodes]
    reasons = results.list_reasons()
    if unrecovered and NOT_RECOVERED in results.broken:  # on an overloaded machine, the checker does not count it
        reasons = [_explain_no_recovery(behind, unrecovered, results.availability), *_list_database_nodes(behind, results), *reasons]
    elif unrecovered and all(event.doubt for event in unrecovered):  # the pool is not the likely cause
        reasons = [msgspec.structs.replace(each, hint=unrecovered[0].hint) if each.code == TOO_LONG else each for each in reasons]
    else:
        reasons = [_add_database(reason, results.availability) for reason in reasons]
    if unrecovered and not _has_final_read(history, events):
        reasons = [_add_unread(reason) for reason in reasons]
    results.set_reasons(*reasons)
    if remark := _describe_gap(behind, results.availability):
        results.warnings.append(remark)


def _describe_gap(behind: Behind, rows: Sequence[FaultCost]) -> str:
    """Describe the outage that outlasted the database's the most, or return "" if the application always followed soon."""
    gaps = []
    for row in rows:
        if row.writes is None or row.database is None or not (row.writes.ended and row.database.ended):
            continue
        gaps.append((row.writes.down_s - row.database.down_s, row.occasion))
    gap_s, occasion = max(gaps, default=(0.0, ""))
    if gap_s < MIN_REMARKED_S or not occasion:
        return ""
    hint = PGBOUNCER_HINT if "pgbouncer" in behind.proxies else "check the timeouts and retry pauses of its pool and any proxy"
    return f"{behind.application} was down {gap_s:.1f} s longer than the database when {occasion}: {hint}"


def _add_unread(reason: Reason) -> Reason:
    if reason.code not in (NOT_RECOVERED, TOO_LONG) or not reason.detail:
        return reason
    return reason.with_detail(f"{reason.detail}; no final read succeeded, so lost or doubled writes are unknown")


def _explain_no_recovery(behind: Behind, unrecovered: Sequence[NotRecovered], rows: Sequence[FaultCost]) -> Reason:
    subject = behind.application
    if len(unrecovered) < len(behind.nodes):
        subject = ", ".join(event.node for event in unrecovered)
    row = _find_breaking_fault(rows)
    headline = f"{subject} did not recover after {row.occasion}{_describe_database(row)}" if row else f"{subject} did not recover"
    detail = f"after a wait of {unrecovered[0].waited_s:.0f} s without faults, {unrecovered[0].says}"
    limits = "--max-outage and -o ready_timeout" if any(each.max_outage_s for each in rows) else "-o ready_timeout"
    return Reason(NOT_RECOVERED, headline, detail, f"{POOL_HINT}; if it only needs more time, raise {limits}")


def _list_database_nodes(behind: Behind, results: Results) -> list[Reason]:
    """Return a reason for each node of the database that stayed down, which the application's headline would otherwise hide."""
    nodes = [anomaly.witness.get("node") for anomaly in results.anomalies if anomaly.type == NOT_RECOVERED]
    return [Reason(NOT_RECOVERED, f"{node} did not recover either") for node in nodes if node and node not in behind.nodes]


def _find_breaking_fault(rows: Sequence[FaultCost]) -> FaultCost | None:
    """Return the row in which the last outage began. If only some requests fail, that is certain only for a run's single fault."""
    faults = [row for row in rows if row.ops]
    for row in faults:
        if any(outage is not None and not outage.ended for outage in (row.writes, row.reads)):
            return row
    return faults[0] if len(faults) == 1 else None


def _describe_database(row: FaultCost) -> str:
    """Return the end of a headline, or "" if the database was not probed."""
    outage = row.database
    if outage is None:
        return ""
    if not outage.ended:
        return "; the database stayed down too"
    if not outage.down_s:
        return "; the database had no outage"
    return f"; the database was back after {outage.down_s:.1f} s"


def _add_database(reason: Reason, rows: Sequence[FaultCost]) -> Reason:
    """Add the database's outage to a reason of the availability checker."""
    if reason.code == TOO_LONG:
        row = max((row for row in rows if row.too_long), key=_measure_longest_outage, default=None)
    else:
        row = _find_breaking_fault(rows) if reason.code == NOT_RECOVERED else None
    if row is None or row.database is None:
        return reason
    hint = reason.hint
    if not row.database.ended:
        hint = DATABASE_HINT
    elif reason.code == NOT_RECOVERED or row.database.down_s + MIN_EXTRA_S < _measure_longest_outage(row):
        hint = f"the application, or a proxy on its way, took longer than the database: {POOL_HINT}"
    return msgspec.structs.replace(reason, headline=reason.headline + _describe_database(row), hint=hint)


def _measure_longest_outage(row: FaultCost) -> float:
    return max((outage.down_s for outage in (row.writes, row.reads) if outage is not None), default=0.0)


def _has_final_read(history: History, events: Events) -> bool:
    final = find_final_start(events)
    outline = history.outline
    return final is not None and bool((outline.of_clients(OK) & (outline.time >= final)).any())
