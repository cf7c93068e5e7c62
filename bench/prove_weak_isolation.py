"""Proof: on random small histories the weak-isolation checker agrees with the definitions, and its compiled version with its exact one.

    bench/prove_weak_isolation.py [HISTORIES] [SEED] [--again]      default 200000 1; part of it runs in every test

definitions  each of read committed, read atomic and causal, with session order and (every fourth) without, against a search over commit
             orders; the verdict under each level; every witness proved again; (every fourth) no shorter cycle than the one told.
roads        of a fifth as many the same verdict, counts and types by compiled arrays from Plume's text, causes by clocks and (every fourth)
             by passes.
A row each in bench/figures/weak_isolation.jsonl; exit 0 if nothing differed.
"""

from __future__ import annotations

import sys
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import Judged, asked, tally

from splitbrain.checkers.weak_isolation import fast as swift
from testkit.checkers import oracle_weak_isolation as oracle
from testkit.checkers.compare_weak_isolation import compare, difference_of_roads, drawn

CLOCKS = swift.CLOCKS


def definitions(seed: int, number: int) -> Judged:
    """The checker against its oracle."""
    compared = compare(*drawn(seed * 10**9 + number), thorough=number % 4 == 0)
    broken = {f"invalid {level}": level in compared.broken for level in oracle.LEVELS}
    seen = {"txns": compared.txns, "crashed": compared.crashed, "unclear": compared.unclear, **broken}
    return Judged(compared.differences, seen, compared.types)


def roads(seed: int, number: int) -> Judged:
    """The two roads against each other."""
    swift.CLOCKS = CLOCKS if number % 4 else 0
    difference, found = difference_of_roads(seed * 10**9 + number)
    return Judged(difference, {}, found)


def main() -> int:
    count, seed = asked()
    proof = Proof("weak_isolation")
    for case, share in ((definitions, 1), (roads, 5)):
        part = range(count // share)
        proof.case(f"{case.__name__}, {len(part)} histories, seed {seed}", partial(tally, part, partial(case, seed)))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
