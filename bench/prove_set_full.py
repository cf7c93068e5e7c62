"""Proof: on random small histories the set-full checker agrees exactly with its definitions.

    bench/prove_set_full.py [HISTORIES] [SEED]      default 200000 1; part of it runs in every test

For each history: the same findings about the same elements and the same verdict, under linearizable and under a weaker model; every
witness proved again by verify_witness; and against a search that knows no rule, what is found has no order, and without removes what has no
order is found. Prints the distribution; exit 0 if nothing differed.
"""

from __future__ import annotations

import random
import sys
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import Judged, asked, tally

from testkit.checkers.compare_set_full import compare
from testkit.checkers.oracle_set_full import random_history

PART = 20_000


def judge(seed: int, number: int) -> Judged:
    """One history under both models."""
    compared = compare(*random_history(random.Random(seed * 10**9 + number)))
    seen = {"ops": compared.calls, "crashed": compared.crashed, "invalid": compared.verdict is False, "valid": compared.verdict is True}
    return Judged(compared.differences, seen, compared.types)


def main() -> int:
    count, seed = asked()
    proof = Proof("set_full")
    for first in range(0, count, PART):
        numbers = range(first, min(first + PART, count))
        proof.case(f"histories {first} to {numbers[-1]}, seed {seed}", partial(tally, numbers, partial(judge, seed)))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
