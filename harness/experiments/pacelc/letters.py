"""The rules that derive a PACELC class from measurements. Each letter comes with the evidence for it.

During a partition (P):
  A  every side stays available: it served at least MIN_AVAILABILITY of its reads and of its writes
  C  one side stays available, another does not, and all reads during the partition are linearizable
Otherwise (E):
  L  reads or writes take less than any round trip between nodes, and reads are not linearizable
  C  reads are linearizable, and reads or writes take at least a round trip

"-" means neither of the two, and "?" means unknown.

Sources: Gilbert, Lynch: Brewer's conjecture, SIGACT News 33(2), 2002 (for A and C); Abadi 2012 (for L).
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from splitbrain.harness.core.util.formatting import format_count, join_with_and
from splitbrain.harness.experiments.pacelc.window import OpStatistics, Window

MIN_AVAILABILITY = 0.9  # not 1, because some ops fail until a node notices the partition
MIN_ATTEMPTS = 3  # ops of each kind and side; few, because a blocked client waits for its full deadline
MIN_OK_OPS = 30  # reads needed to call a window linearizable; ops needed for a median


class Letter(msgspec.Struct):
    """One letter of a PACELC class, and the measurements that decided it."""

    letter: str
    why: str


def classify_partitioned(partitioned: Window, sides: Sequence[Window]) -> Letter:
    """Return the letter for the partition, given a window for the clients of all sides together and one for each side."""
    for side in sides:
        for f, stats in (("reads", side.reads), ("writes", side.writes)):
            if stats.asked < MIN_ATTEMPTS:
                return Letter("?", f"only {stats.asked} {f} were tried on {_format_nodes(side)} during the partition")
    evidence = "; ".join(
        f"{_format_nodes(side)} served {_format_share(side.reads)} of reads, {_format_share(side.writes)} of writes" for side in sides
    )
    available = [side for side in sides if _is_available(side.reads) and _is_available(side.writes)]
    if len(available) == len(sides):
        return Letter("A", f"{evidence}; {_describe_consistency(partitioned)}")
    if not available:
        return Letter("-", f"{evidence}: no side has both; {_describe_consistency(partitioned)}")
    if partitioned.linearizable == "unknown" or partitioned.reads.ok < MIN_OK_OPS:
        return Letter("?", f"{evidence}; {partitioned.why or f'only {partitioned.reads.ok} reads were ok'}")
    return Letter("C" if partitioned.linearizable is True else "-", f"{evidence}; {_describe_consistency(partitioned)}")


def classify_healthy(healthy: Window, round_trip_ms: float) -> Letter:
    """Return the letter for normal operation, given its window and the shortest round trip between two nodes, in ms."""
    for f, stats in (("reads", healthy.reads), ("writes", healthy.writes)):
        if stats.ok < MIN_OK_OPS:
            return Letter("?", f"only {stats.ok} {f} were ok without a partition")
    if healthy.linearizable == "unknown":
        return Letter("?", healthy.why)
    medians_ms = {"reads": healthy.reads.p50_ms or 0.0, "writes": healthy.writes.p50_ms or 0.0}
    faster_than_round_trip = [f for f, ms in medians_ms.items() if ms < round_trip_ms]
    latencies = join_with_and(f"{f} take {ms:g} ms" for f, ms in medians_ms.items())
    evidence = f"{latencies} (median), a round trip at least {round_trip_ms:g} ms; {_describe_consistency(healthy)}"
    if healthy.linearizable is True:
        return Letter("C" if len(faster_than_round_trip) < len(medians_ms) else "-", evidence)
    return Letter("L" if faster_than_round_trip else "-", evidence)


def _is_available(stats: OpStatistics) -> bool:
    return stats.share >= MIN_AVAILABILITY


def _describe_consistency(window: Window) -> str:
    """Describe whether a window was linearizable, and its stalest read."""
    if not window.reads.ok:
        return "no read was answered, so consistency is unknown"
    if window.linearizable == "unknown":
        return f"whether it is linearizable is unknown: {window.why}"
    if window.linearizable is True:
        return f"{window.reads.ok} reads, linearizable"
    if not window.stale:
        return "not linearizable, though no read missed an acknowledged write: a later read did not see a value that an earlier one saw"
    versions = format_count(window.versions, "version")
    return f"not linearizable: {window.stale_share:.1%} of reads were stale, by up to {versions} and {window.behind_ms:g} ms"


def _format_nodes(side: Window) -> str:
    return join_with_and(side.nodes)


def _format_share(stats: OpStatistics) -> str:
    return f"{stats.share:.0%}"
