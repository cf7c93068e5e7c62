"""Proof: on random small histories the monitors agree exactly with the definition of linearizability.

    bench/prove_monitors.py [HISTORIES] [SEED]      default 200000 1, for each object; part of it runs in every test

Objects in turn: queue, stack, priority queue (the largest first, and the smallest), set. For each history: the same verdict as a search
over all orders, every witness proved again by its own verifier. Prints the distribution; figures go to the stored table; exit 0 if nothing
differed.
"""

from __future__ import annotations

import random
import sys
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import LEAST, Judged, asked, tally

from testkit.checkers.compare_monitors import compare
from testkit.checkers.oracle_monitors import KINDS, random_history

PART = 25_000  # histories of one case: a proof that was cut off goes on with the next


def judge(kind: str, seed: int, number: int) -> Judged:
    """One history of one kind of object; every fourth priority queue gives the smallest first."""
    smallest = kind == "priority-queue" and number % 4 == 0
    compared = compare(random_history(random.Random(f"{seed} {kind} {number}"), kind, smallest), kind, smallest)
    seen = {name: getattr(compared, name) for name in ("ops", "invalid", "crashed", "looks", "empty")}
    return Judged(compared.differences, seen, compared.kinds)


def main() -> int:
    count, seed = asked()
    proof = Proof("monitors")
    for first in range(0, count, PART):
        numbers = range(first, min(first + PART, count))
        for kind in KINDS:
            name = f"{len(numbers)} random histories from {first} on, {kind}, seed {seed}"
            proof.case(name, partial(tally, numbers, partial(judge, kind, seed), "kinds", LEAST))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
