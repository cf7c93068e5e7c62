"""Proof: on random small histories the checkers for weaker register models agree with the definitions.

    bench/prove_weak_registers.py [HISTORIES] [SEED] [sequential | sessions | staleness]     default 200000 1, all three

sequential: sequential consistency, causal memory, convergent causal, PRAM. sessions: the four session guarantees, versions ordered by
session, with one order for all, and by real time. staleness: least and greatest versions and seconds behind, and bounds. Each witness is
proved again.
Prints the distribution; figures go to the stored table; exit 0 if nothing differed.
"""

from __future__ import annotations

import random
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import LEAST, Judged, asked, tally

from testkit.checkers import compare_sequential, compare_sessions, compare_staleness, oracle_memory

Compared = tuple[list[str], list[str]]  # what differs, which models are broken


def sequential(history: Any, kind: str, number: int) -> Compared:
    """One history under the models of its kind."""
    compared = compare_sequential.compare(history, kind)
    return compared.differences, [model for model, broken in compared.invalid.items() if broken]


def sessions(history: Any, kind: str, number: int) -> Compared:
    """One history under the four guarantees, in one of three ways in turn."""
    compared = compare_sessions.compare(history, kind, compare_sessions.WAYS[number % len(compare_sessions.WAYS)])
    return compared.differences, sorted(compared.invalid)


def staleness(history: Any, kind: str, number: int) -> Compared:
    """One history measured, and judged by a bound of 0 or 1 versions."""
    differences, broken = compare_staleness.compare(history, number % 2)
    return differences, ["beyond the bound"] if broken else []


PARTS: dict[str, tuple[Callable[[Any, str, int], Compared], tuple[str, ...]]] = {
    "sequential": (sequential, oracle_memory.KINDS),
    "sessions": (sessions, compare_sessions.KINDS),
    "staleness": (staleness, compare_sessions.KINDS),
}


def judge(part: str, kind: str, seed: int, number: int) -> Judged:
    """One history of one kind."""
    history = oracle_memory.random_history(random.Random(f"{seed} {part} {kind} {number}"), kind)
    differences, broken = PARTS[part][0](history, kind, number)
    calls = list(history.calls())
    crashed = any(call.outcome == "info" for call in calls)
    return Judged(differences, {"ops": len(calls), "invalid": bool(broken), "crashed": crashed}, broken)


def main() -> int:
    count, seed = asked()
    proof = Proof("weak_registers")
    for part in [name for name in sys.argv[1:] if name in PARTS] or list(PARTS):
        kinds = PARTS[part][1]
        each = range(count // len(kinds))
        for kind in kinds:
            name = f"{part}: {len(each)} random histories, {kind}, seed {seed}"
            proof.case(name, partial(tally, each, partial(judge, part, kind, seed), "broken", LEAST))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
