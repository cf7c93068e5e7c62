"""Proof: on random small histories the register checker agrees exactly with the definition of linearizability.

    bench/prove_register.py [HISTORIES] [SEED]      default 200000 1; part of it runs in every test

Kinds in turn: unique values, repeated ones, cas, cas whose failure observes, string appends. For each history: the same verdict, the
polynomial criterion and the search agree, and every witness is proved again by trying every order of the operations that it quotes.
Prints the distribution; figures go to the stored table; exit 0 if nothing differed.
"""

from __future__ import annotations

import random
import sys
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import LEAST, Judged, asked, tally

from testkit.checkers.compare_linearizable import compare
from testkit.checkers.oracle_linearizable import KINDS, random_history


def judge(kind: str, seed: int, number: int) -> Judged:
    """One history of one kind."""
    compared = compare(random_history(random.Random(f"{seed} {kind} {number}"), kind), kind)
    seen = {"ops": compared.ops, "invalid": compared.invalid, "crashed": compared.crashed, "keys_by_zones": compared.by_zones}
    return Judged(compared.differences, seen, compared.kinds)


def main() -> int:
    count, seed = asked()
    proof, each = Proof("register"), range(count // len(KINDS))
    for kind in KINDS:
        proof.case(f"{len(each)} random histories, {kind}, seed {seed}", partial(tally, each, partial(judge, kind, seed), "kinds", LEAST))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
