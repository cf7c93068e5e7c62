"""Proof: on random small histories the serial checker agrees, for each of its six models, with executing them in every order.

    bench/prove_serial.py [HISTORIES] [SEED] [--again]      default 200000 1, each under all six models; part of it runs in every test

few, many, search   pairs of chains settled in plain Python, with numpy, or left to the search: in turn, 5,000 histories at a time. Every
                    order found is executed again, every witness proved again and, less one of its cycles, refused; and no model is said
                    to be ruled out that holds.
Rows in bench/figures/serial.jsonl; exit 0 if nothing differed.
"""

from __future__ import annotations

import random
import sys
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import Judged, asked, tally

from testkit.checkers.compare_serial import ROADS, compare
from testkit.checkers.oracle_serial import random_history

PART = 5_000


def judge(road: str, seed: int, number: int) -> Judged:
    """One history under all six models, on one road."""
    compared = compare(random_history(random.Random(seed * 10**9 + number)), road)
    invalid = {f"invalid {model}": not holds for model, holds in compared.verdicts.items()}
    seen = {"txns": compared.txns, "crashed": compared.crashed, "searched": compared.searched, **invalid}
    return Judged(compared.differences, seen, compared.types)


def main() -> int:
    count, seed = asked()
    proof = Proof("serial")
    for place, start in enumerate(range(0, count, PART)):
        numbers, road = range(start, min(start + PART, count)), list(ROADS)[place % len(ROADS)]
        proof.case(f"{road}, histories {start} to {numbers[-1]}, seed {seed}", partial(tally, numbers, partial(judge, road, seed)))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
