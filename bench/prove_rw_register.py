"""Proof: on random small histories the rw-register checker agrees exactly with its definitions.

    bench/prove_rw_register.py [HISTORIES] [SEED]      default 200000 1; part of it runs in every test

For each history, under a model and assumptions that are drawn: the same phenomena in the same number; no model is said to be ruled out, or
to hold, that is not, over all orders of all versions; unknown only where that is honest; every witness proved again; and the road of large
files says, word for word, what the rules say. In parts of 5,000, each a row of bench/figures/rw_register.jsonl.
"""

from __future__ import annotations

import random
import sys
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import Judged, asked, tally

from testkit.checkers.compare_rw_register import compare, difference, unusual
from testkit.checkers.oracle_rw_register import random_history

PART = 5_000


def judge(seed: int, number: int) -> Judged:
    """One history, under a model and assumptions that are drawn with it."""
    rng = random.Random(seed * 10**9 + number)
    compared = compare(history := random_history(rng), rng)
    roads, _ = difference(unusual(history, rng) if number % 3 == 0 else history)
    differences = compared.differences + ([f"two roads: {roads}"] if roads is not None else [])
    return Judged(differences, {"txns": compared.txns, "invalid": compared.invalid, "crashed": compared.crashed}, compared.types)


def main() -> int:
    count, seed = asked()
    proof = Proof("rw_register")
    for first in range(0, count, PART):
        numbers = range(first, min(first + PART, count))
        proof.case(f"seed {seed}, histories {first} to {numbers[-1]}", partial(tally, numbers, partial(judge, seed)))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
