"""Compares the staleness checker with its definition on one history."""

from splitbrain.checkers.register_arrays import read_register_arrays
from splitbrain.checkers.staleness import Staleness, verify_witness
from splitbrain.checkers.staleness.measure import Measurements
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers import oracle_staleness


def check(history, **options):
    return Staleness(**options).check(history, CheckContext())


def compare(recorded, bound):
    """Return (where the checker's measurements differ from the definition, whether the history is invalid)."""
    expected = oracle_staleness.measure_by_definition(recorded)
    ops = read_register_arrays(recorded, "auto", "cas-register", None)
    found = Measurements(ops, recorded.outline.time)
    actual = {one.read.call: (*one.versions, *one.nanoseconds) for one in map(found.describe, range(len(found)))}
    actual |= dict.fromkeys(ops.call[found.unsure].tolist(), "unsure") | dict.fromkeys(ops.call[found.garbage].tolist(), "garbage")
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
