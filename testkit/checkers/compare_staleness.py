"""Compares the staleness checker with its definition on one history."""

from splitbrain.checkers.linearizable.operations import operations_by_key
from splitbrain.checkers.staleness import Staleness, measure_reads, verify_witness
from splitbrain.harness.check.protocol import CheckContext
from testkit.checkers import oracle_staleness


def check(history, **options):
    return Staleness(**options).check(history, CheckContext())


def compare(recorded, bound):
    """Return (where the checker's measurements differ from the definition, whether the history is invalid)."""
    expected = oracle_staleness.measure_by_definition(recorded)
    found = measure_reads(operations_by_key(recorded, "auto", "nothing", "cas-register"), None, [op.time for op in recorded.ops])
    actual = {one.read.call: (*one.versions, *one.nanoseconds) for one in found.behind}
    actual |= {op.call: "unsure" for op in found.unsure} | {op.call: "garbage" for _, op in found.garbage}
    differences = [] if actual == expected else [f"{actual}, by definition {expected}"]
    verdict = check(recorded, max_versions=bound)
    sure = [row for row in expected.values() if isinstance(row, tuple)]
    right = not ("garbage" in expected.values() or any(row[0] > bound for row in sure))
    if right and (not sure or "unsure" in expected.values() or any(row[1] > bound for row in sure)):
        right = "unknown"
    if verdict.valid != right:
        differences.append(f"verdict {verdict.valid}, by definition {right}")
    differences += [f"no proof: {a.message}" for a in verdict.anomalies if a.type != "garbage-read" and not verify_witness(recorded, a)]
    return differences, right is False
