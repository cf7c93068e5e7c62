"""Adds to a row's results how stale its reads were, and the causes that the nodes' own answers show."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

import msgspec

from splitbrain.harness.check.losses.mechanisms import LOSS_RULES, READ_RULES
from splitbrain.harness.core.protocols.repairs import FAILED_SAVE, REJOIN
from splitbrain.harness.core.records.row_events import ROW_READS
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.core.verdicts.verdict import Staleness
from splitbrain.harness.store.results import Results

CATCH_UP_S = 1.0  # a deposed primary that has stepped down still needs a moment to fetch its successor's data
STALE_READ = "stale-read"  # the mechanism of the fixes for reads
NEVER_DEMOTED = Fix(
    "nothing demotes a former primary that returns, so clients that still reach it may read old data or lose writes",
    "Have a former primary rejoin as a replica once its peers have a newer one, or keep it stopped until it is rebuilt",
    REJOIN,
    cost="a demoted primary discards the writes that only it has; while it is stopped, there is one replica less",
    change=Change(obstacle="it depends on the failover manager"),
)
DEPOSED_READS = Fix(
    "a primary that has been replaced goes on answering reads, without the writes of its successor",
    "Let clients drop their connections at a failover, which shortens that time; only a read that a majority confirms is always current",
    STALE_READ,
    client=True,
    cost="requests in flight fail at a failover; a confirmed read is slower, and fails without a majority",
)
LAGGING_READS = Fix(
    "a server answers reads before it has all acknowledged writes",
    "Read from the primary, or in a mode that waits for the server to catch up",
    STALE_READ,
    client=True,
    cost="the primary serves all reads, or each read waits",
)


def explain_row_anomalies(results: Results) -> None:
    """Fill `staleness` and extend `fixes`, if the run is a row of an assessment. The fixes of known settings must have been selected."""
    if ROW_READS not in results.checkers:
        if "two-primaries" in results.checkers:  # only a row has that checker
            results.staleness = _read_register_staleness(results)
        return
    if facts := results.checkers[ROW_READS].get("facts"):
        results.staleness = msgspec.convert(facts, Staleness)
    results.fixes += [*_list_rejoin_fixes(results), *_list_read_fixes(results)]


def _read_register_staleness(results: Results) -> Staleness | None:
    """Return what a workload of registers has measured itself, or None if the workload is another, or no read succeeded."""
    facts = results.checkers.get("staleness", {}).get("facts") or {}
    if not facts.get("reads") or "seconds" not in facts:
        return None
    return Staleness(facts["reads"], facts["behind"], round(facts["seconds"]["least"]["1"], 3))


def _list_rejoin_fixes(results: Results) -> Iterator[Fix]:
    has_repair = any(fix.mechanism not in (*LOSS_RULES, *READ_RULES, FAILED_SAVE) for fix in results.fixes)
    if "two-primaries" in results.broken and not has_repair:  # a repair says more precisely why the node did not rejoin
        yield NEVER_DEMOTED


def _list_read_fixes(results: Results) -> Iterator[Fix]:
    """Explain the stalest read beside the load, if that broke a promise."""
    if any(fix.mechanism in READ_RULES for fix in results.fixes):
        return
    for anomaly in results.anomalies:
        if anomaly.witness.get("is_beside"):
            yield DEPOSED_READS if _is_read_of_split(results, anomaly.witness["node"], anomaly.witness["began_s"]) else LAGGING_READS


def _is_read_of_split(results: Results, node: str, began_s: float) -> bool:
    """Return whether a read began while there were two primaries, and its client belongs to one of them."""
    periods = [period for period in results.several_primaries if node in period.nodes]
    return any(period.from_s <= began_s <= (inf if period.to_s is None else period.to_s + CATCH_UP_S) for period in periods)
