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

from collections.abc import Iterable, Sequence

import msgspec

from splitbrain.harness.experiments.pacelc.window import OpStatistics, Window

MIN_AVAILABILITY = 0.9  # not 1, because some ops fail until a node notices the partition
MIN_ATTEMPTS = 3  # ops of each kind and side; few, because a blocked client waits for its full deadline
MIN_OK_OPS = 30  # reads needed to call a window linearizable; ops needed for a median


class Letter(msgspec.Struct):
    """One letter of a PACELC class, and the measurements that decided it."""

    letter: str
    why: str


def classify_partitioned(cut: Window, sides: Sequence[Window]) -> Letter:
    """Return the letter for the partition, given a window for the clients of all sides together and one for each side."""
    for side in sides:
        for f, served in (("reads", side.reads), ("writes", side.writes)):
            if served.asked < MIN_ATTEMPTS:
                return Letter("?", f"only {served.asked} {f} were tried on {_format_nodes(side)} during the cut")
    evidence = "; ".join(
        f"{_format_nodes(side)} served {_format_share(side.reads)} of reads, {_format_share(side.writes)} of writes" for side in sides
    )
    available = [side for side in sides if _is_available(side.reads) and _is_available(side.writes)]
    if len(available) == len(sides):
        return Letter("A", f"{evidence}; {_describe_consistency(cut)}")
    if not available:
        return Letter("-", f"{evidence}: no side has both; {_describe_consistency(cut)}")
    if cut.linearizable == "unknown" or cut.reads.ok < MIN_OK_OPS:
        return Letter("?", f"{evidence}; {cut.why or f'only {cut.reads.ok} reads were ok'}")
    return Letter("C" if cut.linearizable is True else "-", f"{evidence}; {_describe_consistency(cut)}")


def classify_healthy(quiet: Window, trip_ms: float) -> Letter:
    """Return the letter for normal operation, given its window and the shortest round trip between two nodes, in ms."""
    for f, served in (("reads", quiet.reads), ("writes", quiet.writes)):
        if served.ok < MIN_OK_OPS:
            return Letter("?", f"only {served.ok} {f} were ok without a partition")
    if quiet.linearizable == "unknown":
        return Letter("?", quiet.why)
    costs = {"reads": quiet.reads.p50_ms or 0.0, "writes": quiet.writes.p50_ms or 0.0}
    cheap = [f for f, ms in costs.items() if ms < trip_ms]
    latencies = _join_with_and(f"{f} take {ms:g} ms" for f, ms in costs.items())
    evidence = f"{latencies} in the median, a round trip at least {trip_ms:g}; {_describe_consistency(quiet)}"
    if quiet.linearizable is True:
        return Letter("C" if len(cheap) < len(costs) else "-", evidence)
    return Letter("L" if cheap else "-", evidence)


def _is_available(served: OpStatistics) -> bool:
    return served.share >= MIN_AVAILABILITY


def _describe_consistency(seen: Window) -> str:
    """Describe whether a window was linearizable, and its stalest read."""
    if not seen.reads.ok:
        return "no read was answered, so consistency is unknown"
    if seen.linearizable == "unknown":
        return f"whether it is linearizable is unknown: {seen.why}"
    if seen.linearizable is True:
        return f"{seen.reads.ok} reads, linearizable"
    if not seen.stale:
        return "not linearizable, though no read missed an acknowledged write: a later read did not see a value that an earlier one saw"
    return f"not linearizable: {seen.stale_share:.1%} of reads were stale, by up to {seen.versions} versions and {seen.behind_ms:g} ms"


def _format_nodes(side: Window) -> str:
    return _join_with_and(side.nodes)


def _format_share(served: OpStatistics) -> str:
    return f"{served.share:.0%}"


def _join_with_and(words: Iterable[str]) -> str:
    items = list(words)
    return " and ".join([", ".join(items[:-1]), items[-1]] if len(items) > 1 else items)
