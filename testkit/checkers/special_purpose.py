"""One comparison for all special-purpose checkers: on small random histories, each is compared with its definition.

A case supplies a random history, the expected result, and the checker. Every witness is verified too. test_many_histories.py runs the
same comparison on many more histories.
"""

import importlib
import random
from collections import Counter
from typing import NamedTuple

import pytest

from splitbrain.harness.core.errors import HistoryError

CASES = (
    "counter", "bank", "unique_ids", "total_queue", "predicate_g2", "causal_reverse", "long_fork", "causal", "monotonic", "replicas",
    "watch", "log", "orders",
)  # fmt: skip


class Compared(NamedTuple):
    """The result of checking one history with both the checker and its definition."""

    calls: int
    crashed: int
    valid: object
    types: Counter
    differences: list


def case(name):
    """Import the module oracle_NAME.py of a case.

    It has `random_history(rng)`, which returns (history, context, options), and `expected(history, context, options)`, which returns
    (valid, {type: count}). A count is None if the definition says only that there are some. It may have `must_be_refused(history)`.
    """
    return importlib.import_module(f"testkit.checkers.oracle_{name}")


def compare(name, seed):
    """Check one history with the checker and with its definition."""
    oracle = case(name)
    checker_module = importlib.import_module(f"checkers.{name}")
    history, context, options = oracle.random_history(random.Random(seed))
    calls = list(history.calls())
    crashed = sum(call.outcome == "info" for call in calls)
    if hasattr(oracle, "must_be_refused") and oracle.must_be_refused(history):
        with pytest.raises(HistoryError):
            oracle.CHECKER(**options).check(history, context)
        return Compared(len(calls), crashed, "unknown", Counter(), [])
    verdict = oracle.CHECKER(**options).check(history, context)
    valid, counts = oracle.expected(history, context, options)
    differences = []
    same = verdict.counts.keys() == counts.keys() and all(count in (None, verdict.counts[type_]) for type_, count in counts.items())
    if verdict.valid != valid or not same:
        differences.append(f"checker {verdict.valid} {verdict.counts}, definition {valid} {counts}: {verdict.reason}")
    differences += [f"witness: {a}" for a in verdict.anomalies if not checker_module.verify_witness(history, a)]
    return Compared(len(calls), crashed, verdict.valid, Counter(verdict.counts), differences)


def distribution(name, seeds):
    """Compare on many histories. Return totals (n, invalid, unknown, crashed, ops), histories per anomaly type, and all differences."""
    seen, types, differences = Counter(), Counter(), []
    for seed in seeds:
        compared = compare(name, seed)
        seen.update(
            n=1, invalid=compared.valid is False, unknown=compared.valid == "unknown", crashed=compared.crashed > 0, ops=compared.calls
        )
        types.update(dict.fromkeys(compared.types, 1))
        differences += [f"seed {seed}: {difference}" for difference in compared.differences]
    return seen, types, differences
