"""Compares the list-append checker with its brute-force oracle, and its array path with its plain path, on one history."""

from collections import Counter
from typing import NamedTuple

import msgspec

from splitbrain.checkers.list_append import verify_witness
from splitbrain.checkers.list_append.arrays import build_list_arrays
from splitbrain.checkers.list_append.checker import check_list_txns, find_cycles
from splitbrain.checkers.list_append.dependencies import infer_dependencies
from splitbrain.checkers.list_append.fast_verdict import check_list_arrays
from splitbrain.checkers.list_append.phenomena import find_phenomena
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.models import ruled_out
from splitbrain.checkers.transactions.txns import read_list_txns
from splitbrain.harness.history.arrays.txn_columns import read_txn_columns
from splitbrain.harness.history.history import History
from testkit.checkers import oracle_list_append as oracle


class Comparison(NamedTuple):
    differences: list[str]
    txns: int
    invalid: bool
    crashed: bool
    types: list[str]


def compare(history):
    """Return the checker's differences from the oracle, with statistics about the history."""
    txns = read_list_txns(history)
    versions = Versions(txns)
    cycles = sorted((cycle.type, len(cycle.steps)) for cycle in find_cycles(versions, infer_dependencies(versions)))
    components = oracle.cycle_types(history)
    expected = sorted(item for types in components for item in oracle.minimal(types).items())
    found, wanted = Counter(finding.type for finding in find_phenomena(versions)), oracle.phenomena(history)
    verdict = check_list_txns(txns, "strict-serializable")
    differences = []
    if cycles != expected:
        differences.append(f"cycles {cycles}, by definition {expected}")
    if found != wanted:
        differences.append(f"phenomena {found}, by definition {wanted}")
    if not all(components):
        differences.append("a component has no cycle that stands for it")
    every = {type_ for types in components for type_ in types}
    if ruled_out(every) != ruled_out(type_ for type_, _ in cycles):
        differences.append(f"cycles {cycles} rule out other models than all cycles {every}")
    if verdict.valid != "unknown" and verdict.valid != (not expected and not wanted):
        differences.append(f"verdict {verdict.valid}")
    differences += [f"no proof: {a.type} {a.message}" for a in verdict.anomalies if not verify_witness(history, a)]
    types = [type_ for type_, _ in expected] + list(wanted)
    return Comparison(differences, len(txns), verdict.valid is False, any(txn.outcome == "info" for txn in txns), types)


STRICT = "strict-serializable"


def with_file_columns(history):
    """Return the same history with columns parsed from its JSON lines."""
    data = b"".join(msgspec.json.encode(msgspec.structs.replace(op, error=None)) + b"\n" for op in history.ops)
    read = History(list(history.ops))
    read.txns = read_txn_columns(data, 0, edn=False, ours=True)
    assert read.txns is not None
    return read


def diff_paths(history, exact=None):
    """Return how the array path's verdict differs from the plain path's, or None. `exact` is the plain verdict, if already known."""
    exact = exact or check_list_txns(read_list_txns(history), STRICT)
    fast = check_list_arrays(build_list_arrays(history), STRICT)
    if fast is None:
        return "the arrays say nothing"
    return None if msgspec.json.encode(fast) == msgspec.json.encode(exact) else (fast, exact)


def corrupt_history(history, rng):
    """Corrupt a history in ways that the generator does not: change outcomes, and drop, add or reverse elements of reads."""
    ops = [msgspec.structs.replace(op) for op in history.ops]
    for _ in range(rng.randint(1, 3)):
        op = rng.choice([op for op in ops if op.type != "invoke"])
        choice = rng.randrange(4)
        if choice == 0:
            op.type = rng.choice(["ok", "fail", "info"])
        elif choice == 1:
            op.value = [[f, k, [e for e in v if rng.random() < 0.7] if isinstance(v, list) else v] for f, k, v in op.value]
        elif choice == 2:
            op.value = [[f, k, [*v, rng.randint(1, 9)] if isinstance(v, list) else v] for f, k, v in op.value]
        else:
            op.value = [[f, k, v[::-1] if isinstance(v, list) else v] for f, k, v in op.value]
    for op in ops:  # an ok read is a list, whatever the completion was before
        if op.type == "ok":
            op.value = [[f, k, v] for f, k, v in op.value]
    return History(ops)
