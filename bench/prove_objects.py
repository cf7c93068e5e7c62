"""Proof: on random small histories the checker for general models agrees exactly with the definitions.

    bench/prove_objects.py [HISTORIES] [SEED]      default 204000 1, shared out among the models; part of it runs in every test

Models in turn (some of them with settings). For each history: the same verdict as a search over all orders by a definition of its own,
every witness proved again by its own verifier. Prints the distribution; figures go to the stored table; exit 0 if nothing differed.
"""

from __future__ import annotations

import random
import sys
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import LEAST, Judged, asked, tally

from testkit.checkers.compare_objects import compare
from testkit.checkers.oracle_objects import THINGS, random_history


def judge(model: str, seed: int, number: int) -> Judged:
    """One history of one model."""
    compared = compare(random_history(random.Random(f"{seed} {model} {number}"), model), model)
    return Judged(compared.differences, {name: getattr(compared, name) for name in ("ops", "invalid", "crashed", "unobserved", "quoted")})


def main() -> int:
    count, seed = asked(204_000, 1)
    proof, each = Proof("objects"), range(count // len(THINGS))
    for model in THINGS:
        proof.case(f"{len(each)} random histories, {model}, seed {seed}", partial(tally, each, partial(judge, model, seed), "found", LEAST))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
