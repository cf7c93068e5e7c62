"""Proof: on random small histories the list-append checker agrees exactly with its definitions, and its array version gives identical
results.

    bench/prove_list_append.py [HISTORIES] [CASE] [SEED] [--again]   default 200000, both, 1; part of it runs in every test

definitions  the same phenomena in the same number, the same types of cycles in each component with the same shortest length, every witness
             proved again by verify_witness.
arrays       the same verdict by arrays, made from ops and (every fourth) from the bytes of a file, as by the exact rules; half of these
             histories are spoiled in ways that the generator does not know, a third of them has up to 120 transactions.
A row each in bench/figures/list_append.jsonl; exit 0 if nothing differed.
"""

from __future__ import annotations

import random
import sys
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from proof import Proof
from tally import Judged, asked, tally

from splitbrain.checkers.list_append import selected
from splitbrain.checkers.list_append.checker import judge
from splitbrain.checkers.transactions.txns import read_txns
from testkit.checkers.compare_list_append import by_file, compare, difference, unusual
from testkit.checkers.histories_list_append import valid_history
from testkit.checkers.oracle_list_append import random_history


def definitions(seed: int, number: int) -> Judged:
    """The checker against its oracle."""
    compared = compare(random_history(random.Random(seed * 10**9 + number)))
    return Judged(compared.differences, {"txns": compared.txns, "invalid": compared.invalid, "crashed": compared.crashed}, compared.types)


def arrays(seed: int, number: int) -> Judged:
    """The two roads against each other."""
    selected.SHARE = 1.0  # however much of a small history matters
    rng = random.Random(seed * 10**9 + number)
    if number % 3:
        history = random_history(rng)
    else:
        size, stale = rng.choice([rng.randint(1, 30), rng.randint(1, 120)]), rng.choice([0, 0.05, 0.2, 0.5])
        history = valid_history(size, number, rng.randint(2, 6), rng.randint(1, 4), rng.choice([3, 24]), stale)
    history = unusual(history, rng) if number % 2 else history
    txns = read_txns(history)
    verdict = judge(txns, "strict-serializable")
    differs = difference(history, verdict) or (difference(by_file(history), verdict) if number % 4 == 0 else None)
    crashed = any(txn.outcome == "info" for txn in txns)
    return Judged(differs, {"txns": len(txns), "invalid": verdict.valid is False, "crashed": crashed}, verdict.counts.keys())


def main() -> int:
    words = [word for word in sys.argv[1:] if not word.startswith("--")]
    count, seed = asked()
    proof = Proof("list_append")
    for case in (definitions, arrays):
        if case.__name__ in words or not {definitions.__name__, arrays.__name__} & {*words}:
            proof.case(f"{case.__name__}, {count} histories, seed {seed}", partial(tally, range(count), partial(case, seed)))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
