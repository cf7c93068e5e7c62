"""Compares the weak isolation checker with its brute-force oracle, and its array path with its plain path, on one history."""

import random
from pathlib import Path
from typing import NamedTuple

from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.checkers.weak_isolation import WeakIsolation, verify_witness
from splitbrain.checkers.weak_isolation.checker import build_level_verdict
from splitbrain.checkers.weak_isolation.levels import CYCLE_TYPE_BY_LEVEL, LEVELS, check_levels
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.history.arrays.session_columns import read_plume
from splitbrain.harness.history.formats import plume
from testkit.checkers import oracle_weak_isolation as oracle


class Comparison(NamedTuple):
    differences: list[str]
    txns: int
    crashed: bool
    broken: list[str]  # levels, with session order
    types: list[str]
    unclear: bool


def sample_history(seed):
    """Return a random history, and whether its first transaction precedes all others."""
    rng = random.Random(seed)
    first = rng.random() < 0.2
    return oracle.random_history(rng, first), first


def compare(history, first, thorough=True):
    """Return the checker's differences from the oracle, and any rejected witnesses.

    With `thorough`, also check the levels without session order, and that each cycle is a shortest one.
    """
    txns = read_register_txns(history)
    differences = []
    broken = []
    unclear = oracle.has_ambiguous_read(history)
    for sessions in (True, False)[: 1 + thorough]:
        for level in oracle.LEVELS:
            kept = oracle.satisfies_level(history, level, sessions, first)
            judgement = check_levels(txns, LEVELS[level], sessions=sessions, first=first)
            if (judgement.unclear is not None) != unclear:
                differences.append(f"unclear by definition: {unclear}")
            if judgement.violated_level is not None and kept:
                differences.append(f"{level}, sessions {sessions}: told as broken, though an order exists")
            if judgement.violated_level is None and not kept and not unclear:
                differences.append(f"{level}, sessions {sessions}: told as kept, though no order exists")
            if sessions and not kept:
                broken.append(level)
    judgement = check_levels(txns, sessions=True, first=first)
    differences += _check_verdict(history, judgement, broken, unclear)
    if thorough and not unclear:
        differences += _check_cycle_lengths(history, judgement, first)
    verdict = WeakIsolation().check(history, CheckContext(expected="causal"))
    for anomaly in verdict.anomalies:
        if not verify_witness(history, anomaly):
            differences.append(f"no proof: {anomaly.type} {anomaly.message}")
    crashed = any(call.outcome == "info" for call in history.calls())
    return Comparison(differences, len(txns), crashed, broken, list(verdict.counts), unclear)


def _check_verdict(history, judgement, broken, unclear):
    for level in oracle.LEVELS:
        verdict = build_level_verdict(judgement, level, True)
        if not any(mop[0] == "r" for op in history.ops if op.type == "ok" for mop in op.value):
            assert verdict.valid == "unknown" and "nothing was observed" in verdict.reason
        elif not unclear:
            kept = [name for name in oracle.LEVELS if name not in broken]
            if (verdict.valid, verdict.holds) != (level not in broken, kept[-1:]):
                yield f"{level}: {verdict.valid}, holds {verdict.holds}, by definition broken: {broken}"
            if bool(broken) != bool(verdict.not_models) or (broken and level in broken and not verdict.anomalies):
                yield f"{level}: not {verdict.not_models}, {len(verdict.anomalies)} anomalies, by definition broken: {broken}"


def _check_cycle_lengths(history, judgement, first):
    names = {type_: level.name.lower().replace("_", "-") for level, type_ in CYCLE_TYPE_BY_LEVEL.items()}
    for cycles in judgement.cycles:
        base, sessions = cycles.type.removesuffix("-process"), cycles.type.endswith("-process")
        length = min(len(steps) for _, steps in cycles.cycles)
        least = oracle.shortest_cycle(history, names[base], sessions, first)
        if length != least:
            yield f"{cycles.type}: a cycle of {length}, though one of {least} exists"


def to_plume_text(history):
    """Encode a history in Plume's text format, without the transactions of unknown outcome, which it cannot express."""
    lines = []
    calls = [call for call in history.calls() if call.outcome != "info"]
    for number, call in enumerate(calls):
        ok = call.outcome == "ok"
        session = 0 if history.header.get("first_txn") and number == 0 else call.invoke.process + 1
        for f, k, v in call.completion.value if ok else call.invoke.value:
            if ok or f == "w":
                lines.append(f"{f}({10 if k == '1' else k},{v or 0},{session},{number if ok else -1})\n")
    return "".join(lines).encode()


def diff_paths_on_seed(seed):
    """Compare both paths on a random history. Return (the difference or "", the anomaly types or else the verdict)."""
    return diff_paths_on_file(to_plume_text(sample_history(seed)[0]) or b"r(1,0,1,1)\n")  # all of unknown outcome: nothing to write


def diff_paths_on_file(data):
    """Compare both paths on a file in Plume's format, with the same result as `diff_paths_on_seed`."""
    exact = plume.read_lines(Path("text"), data)
    fast = read_plume(data, lambda: exact)
    if fast is None or fast.header != exact.header or list(fast.ops[:]) != exact.ops:
        return f"read as another history: {data!r}", []
    one, other = (WeakIsolation().check(history, CheckContext(expected="causal")) for history in (exact, fast))
    for field in ("valid", "reason", "counts", "not_models", "holds", "facts"):
        if getattr(one, field) != getattr(other, field):
            return f"{field}: {getattr(one, field)} by the exact road, {getattr(other, field)} by the fast one: {data!r}", []
    if [anomaly.type for anomaly in one.anomalies] != [anomaly.type for anomaly in other.anomalies]:
        return f"other witnesses: {data!r}", []
    unproved = [anomaly.message for anomaly in other.anomalies if not verify_witness(exact, anomaly)]
    return f"not proved: {unproved}" if unproved else "", list(other.counts) or [str(other.valid)]
