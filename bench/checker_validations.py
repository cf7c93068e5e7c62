"""Compares each checker with its definition on many small random histories.

    ./dev prove NAME [HISTORIES] [SEED] [WORD ...] [--again]

NAME is a key of VALIDATIONS below. The defaults are 200,000 histories and seed 1. A WORD selects the cases of that variant, or else those
whose label contains it. The test suite makes the same comparisons on fewer histories.

Each case is one batch of histories and one row in bench/figures/NAME.jsonl, so an interrupted validation continues with the next batch.
A case fails if the checker and the definition differ on any history. Most also fail if their histories are too easy (see MINIMUMS).
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from validation import TOP, Validation

sys.path.insert(0, str(TOP))

from splitbrain.checkers.list_append import fast_verdict
from splitbrain.checkers.list_append.checker import check_list_txns
from splitbrain.checkers.transactions.txns import read_list_txns
from splitbrain.checkers.weak_isolation import fast
from testkit.checkers import (
    agreement,
    compare_linearizable,
    compare_list_append,
    compare_monitors,
    compare_objects,
    compare_rw_register,
    compare_sequential,
    compare_serial,
    compare_sessions,
    compare_set_full,
    compare_staleness,
    compare_weak_isolation,
    oracle_linearizable,
    oracle_list_append,
    oracle_memory,
    oracle_monitors,
    oracle_objects,
    oracle_rw_register,
    oracle_serial,
    oracle_set_full,
    oracle_weak_isolation,
    special_purpose,
)
from testkit.checkers.histories_list_append import valid_history

# Averages per history that a batch must reach, if it counts them. Histories that are short, valid and free of crashes would show little.
MINIMUMS = {"invalid": 0.3, "crashed": 0.2, "ops": 6.0}
SEED_STRIDE = 10**9  # keeps the histories of different seeds apart
DEFAULT_CLOCKS = fast.MAX_CLOCK_ENTRIES


class Outcome(NamedTuple):
    """The result of comparing on one history: what differed, properties of the history (counts or booleans), and the anomalies found."""

    differences: Any
    properties: Mapping[str, int]
    anomalies: Iterable[str] | Mapping[str, int] = ()


class Batch(NamedTuple):
    """The histories of one case. `index` is the batch's position among those of its variant."""

    variant: str
    seed: int
    numbers: range
    index: int


class Series(NamedTuple):
    """One row of the table: how to run a batch, and how to divide the histories into batches.

    label       format of a case's name, with the fields variant, seed, count, first, last and values (see `run_agreement`)
    variants    kinds of history, or models; each gets batches of its own
    batch_size  histories per case; 0 for all of them
    divisor     each variant gets this fraction of the requested histories
    rotate      give each batch to the next variant, instead of to all of them
    histories   the default number of histories
    """

    run: Callable[[Batch], dict[str, Any]]
    label: str
    variants: Sequence[str] = ("",)
    batch_size: int = 0
    divisor: int = 1
    rotate: bool = False
    histories: int = 200_000

    def list_cases(self, histories: int, seed: int) -> Iterator[tuple[str, Batch]]:
        """Yield the name and the batch of each case."""
        count = histories // self.divisor
        size = self.batch_size or count or 1
        for index, first in enumerate(range(0, count, size)):
            numbers = range(first, min(first + size, count))
            fields = {"seed": seed, "count": len(numbers), "first": first, "last": numbers[-1]}
            fields["values"] = "values again" if index % 2 else "unique values"
            for variant in [self.variants[index % len(self.variants)]] if self.rotate else self.variants:
                yield self.label.format(variant=variant, **fields), Batch(variant, seed, numbers, index)


def tally(check: Callable[[str, int, int], Outcome], anomalies_key: str, batch: Batch) -> dict[str, Any]:
    """Call `check(variant, seed, number)` for each history and print any difference. Return the averages and the anomaly counts."""
    totals, anomalies, differing, count = Counter[str](), Counter[str](), 0, len(batch.numbers)
    for number in batch.numbers:
        outcome = check(batch.variant, batch.seed, number)
        totals.update(outcome.properties)
        anomalies.update(outcome.anomalies)
        if outcome.differences:
            differing += 1
            print(f"history {number}: {outcome.differences}", flush=True)
    return {
        "passed": not differing and all(totals[name] >= minimum * count for name, minimum in MINIMUMS.items() if name in totals),
        "histories": count,
        "differ": differing,
        **{name: round(total / count, 3) for name, total in sorted(totals.items())},
        anomalies_key: dict(sorted(anomalies.items())),
    }


def _pick(compared: Any, *names: str) -> dict[str, int]:
    return {name: getattr(compared, name) for name in names}


def check_register(kind: str, seed: int, number: int) -> Outcome:
    """Compare the verdicts of the polynomial criterion, the search and the definition, and verify each witness by trying every order."""
    compared = compare_linearizable.compare(oracle_linearizable.random_history(Random(f"{seed} {kind} {number}"), kind), kind)
    return Outcome(
        compared.differences, {**_pick(compared, "ops", "invalid", "crashed"), "keys_by_zones": compared.by_zones}, compared.kinds
    )


def check_list_append(_: str, seed: int, number: int) -> Outcome:
    """Compare the anomaly counts, and the types and shortest lengths of each component's cycles, and verify each witness."""
    compared = compare_list_append.compare(oracle_list_append.random_history(Random(seed * SEED_STRIDE + number)))
    return Outcome(compared.differences, _pick(compared, "txns", "invalid", "crashed"), compared.types)


def check_list_append_arrays(_: str, seed: int, number: int) -> Outcome:
    """Compare the array path with the plain path. Every fourth history is also parsed from the bytes of a file.

    A third of the histories have up to 120 transactions, and half are corrupted in ways that the generator does not produce.
    """
    fast_verdict.MAX_PLAIN_SHARE = 1.0  # use the array path however much of a small history is relevant
    rng = Random(seed * SEED_STRIDE + number)
    if number % 3:
        history = oracle_list_append.random_history(rng)
    else:
        size, stale = rng.choice([rng.randint(1, 30), rng.randint(1, 120)]), rng.choice([0, 0.05, 0.2, 0.5])
        history = valid_history(size, number, rng.randint(2, 6), rng.randint(1, 4), rng.choice([3, 24]), stale)
    history = compare_list_append.corrupt_history(history, rng) if number % 2 else history
    txns = read_list_txns(history)
    verdict = check_list_txns(txns, "strict-serializable")
    differences = compare_list_append.diff_paths(history, verdict)
    if not differences and number % 4 == 0:
        differences = compare_list_append.diff_paths(compare_list_append.with_file_columns(history), verdict)
    crashed = any(txn.outcome == "info" for txn in txns)
    return Outcome(differences, {"txns": len(txns), "invalid": verdict.valid is False, "crashed": crashed}, verdict.counts.keys())


def check_rw_register(_: str, seed: int, number: int) -> Outcome:
    """Compare anomalies and ruled-out models with a search over all version orders, under a random model and random assumptions.

    Also verify each witness, allow `unknown` only where it is justified, and require identical output from the array path.
    """
    rng = Random(seed * SEED_STRIDE + number)
    compared = compare_rw_register.compare(history := oracle_rw_register.random_history(rng), rng)
    by_arrays, _ = compare_rw_register.diff_paths(compare_rw_register.corrupt_history(history, rng) if number % 3 == 0 else history)
    differences = compared.differences + ([f"two roads: {by_arrays}"] if by_arrays is not None else [])
    return Outcome(differences, _pick(compared, "txns", "invalid", "crashed"), compared.types)


def check_set_full(_: str, seed: int, number: int) -> Outcome:
    """Compare findings and verdicts under linearizability and a weaker model, verify each witness, and search all orders.

    A history with a finding must have no valid order. Without removes, the converse must hold too.
    """
    compared = compare_set_full.compare(*oracle_set_full.random_history(Random(seed * SEED_STRIDE + number)))
    verdicts = {"invalid": compared.verdict is False, "valid": compared.verdict is True}
    return Outcome(compared.differences, {"ops": compared.calls, "crashed": compared.crashed, **verdicts}, compared.types)


def check_serial(code_path: str, seed: int, number: int) -> Outcome:
    """Compare all six models with executing the transactions in every order.

    `path` says whether pairs of chains are resolved in plain Python, with numpy, or by the search. Each order found is executed again.
    Each witness must be accepted, and rejected once one of its cycles is removed.
    """
    compared = compare_serial.compare(oracle_serial.random_history(Random(seed * SEED_STRIDE + number)), code_path)
    invalid = {f"invalid {model}": not holds for model, holds in compared.verdicts.items()}
    return Outcome(compared.differences, {**_pick(compared, "txns", "crashed", "searched"), **invalid}, compared.types)


def check_monitor(kind: str, seed: int, number: int) -> Outcome:
    """Compare a monitor with a search over all orders, and verify each witness. Every fourth priority queue returns the smallest first."""
    smallest = kind == "priority-queue" and number % 4 == 0
    compared = compare_monitors.compare(oracle_monitors.random_history(Random(f"{seed} {kind} {number}"), kind, smallest), kind, smallest)
    return Outcome(compared.differences, _pick(compared, "ops", "invalid", "crashed", "looks", "empty"), compared.kinds)


def check_object(model: str, seed: int, number: int) -> Outcome:
    """Compare with a search over all orders under an independent definition of the model, and verify each witness."""
    compared = compare_objects.compare(oracle_objects.random_history(Random(f"{seed} {model} {number}"), model), model)
    return Outcome(compared.differences, _pick(compared, "ops", "invalid", "crashed", "unobserved", "quoted"))


def check_weak_isolation(_: str, seed: int, number: int) -> Outcome:
    """Compare read committed, read atomic and causal with a search over commit orders, and verify each witness.

    Every fourth history is also checked without session order, and for a cycle that is shorter than the reported one.
    """
    compared = compare_weak_isolation.compare(*compare_weak_isolation.sample_history(seed * SEED_STRIDE + number), thorough=number % 4 == 0)
    invalid = {f"invalid {level}": level in compared.broken for level in oracle_weak_isolation.LEVELS}
    return Outcome(compared.differences, {**_pick(compared, "txns", "crashed", "unclear"), **invalid}, compared.types)


def check_weak_isolation_arrays(_: str, seed: int, number: int) -> Outcome:
    """Compare the array path, reading Plume's text format, with the plain path."""
    fast.MAX_CLOCK_ENTRIES = DEFAULT_CLOCKS if number % 4 else 0  # with 0, causal order is computed in passes instead of with vector clocks
    difference, anomalies = compare_weak_isolation.diff_paths_on_seed(seed * SEED_STRIDE + number)
    return Outcome(difference, {}, anomalies)


def check_weak_register(family: str, kind: str, seed: int, number: int) -> Outcome:
    """Compare one family of weak register models with their definitions, and verify each witness."""
    history = oracle_memory.random_history(Random(f"{seed} {family} {kind} {number}"), kind)
    if family == "sequential":  # also causal memory, convergent causal and PRAM
        compared = compare_sequential.compare(history, kind)
        differences, violated = compared.differences, [model for model, invalid in compared.invalid.items() if invalid]
    elif family == "sessions":  # the four guarantees, with each way to order versions in turn
        compared = compare_sessions.compare(history, kind, compare_sessions.OPTION_SETS[number % len(compare_sessions.OPTION_SETS)])
        differences, violated = compared.differences, sorted(compared.invalid)
    else:  # staleness, with a bound of 0 or 1 versions
        differences, exceeded = compare_staleness.compare(history, number % 2)
        violated = ["beyond the bound"] if exceeded else []
    calls = list(history.calls())
    crashed = any(call.outcome == "info" for call in calls)
    return Outcome(differences, {"ops": len(calls), "invalid": bool(violated), "crashed": crashed}, violated)


def run_purpose(batch: Batch) -> dict[str, Any]:
    """Compare a special-purpose checker's verdicts and anomaly counts with its definition, and verify each witness. The seed is fixed."""
    count = len(batch.numbers)
    totals, types, differences = special_purpose.distribution(batch.variant, range(SEED_STRIDE, SEED_STRIDE + count))
    for difference in differences[:5]:
        print(f"    {difference}")
    return {
        "passed": not differences and totals["n"] == count,
        "histories": count,
        "differ": len(differences),
        "invalid": f"{totals['invalid'] / count:.1%}",
        "unknown": f"{totals['unknown'] / count:.1%}",
        "with_crashed": f"{totals['crashed'] / count:.1%}",
        "ops": round(totals["ops"] / count, 1),
        "types": dict(sorted(types.items())),
    }


def run_agreement(batch: Batch) -> dict[str, Any]:
    """Compare two checkers with each other. Batches alternate between unique and repeated values. The seed is fixed."""
    pair = agreement.PAIRS.get(batch.variant)
    compare = agreement.assert_implications if pair is None else partial(agreement.assert_agreement, pair)
    seeds = range(1_000_000 + batch.numbers.start, 1_000_000 + batch.numbers.stop)
    try:
        kinds = compare(batch.index % 2 == 0, seeds)
    except AssertionError as error:
        return {"passed": False, "histories": len(seeds), "why": str(error)[:600]}
    return {"passed": True, "histories": len(seeds), **{str(kind): count for kind, count in sorted(kinds.items(), key=str)}}


def _share(check: Callable[..., Outcome], anomalies_key: str, variants: Sequence[str], prefix: str = "", **more: int) -> Series:
    """Return a series that divides the histories evenly among its variants."""
    label = prefix + "{count} random histories, {variant}, seed {seed}"
    return Series(partial(tally, check, anomalies_key), label, variants, divisor=len(variants), **more)


# Stored rows are found by their labels, so a changed label makes its cases run again.
VALIDATIONS: dict[str, list[Series]] = {
    "agreement": [Series(run_agreement, "{variant}, {values}, from {first}", [*agreement.PAIRS, "strong implies weak"], 20_000)],
    "list_append": [
        Series(partial(tally, check_list_append, "types"), "definitions, {count} histories, seed {seed}"),
        Series(partial(tally, check_list_append_arrays, "types"), "arrays, {count} histories, seed {seed}"),
    ],
    "monitors": [
        Series(
            partial(tally, check_monitor, "kinds"),
            "{count} random histories from {first} on, {variant}, seed {seed}",
            oracle_monitors.KINDS,
            25_000,
        )
    ],
    "objects": [_share(check_object, "found", list(oracle_objects.ORACLE_OBJECTS), histories=204_000)],
    "purpose": [Series(run_purpose, "{variant}", list(special_purpose.CASES))],
    "register": [_share(check_register, "kinds", oracle_linearizable.KINDS)],
    "rw_register": [Series(partial(tally, check_rw_register, "types"), "seed {seed}, histories {first} to {last}", batch_size=5_000)],
    "serial": [
        Series(
            partial(tally, check_serial, "types"),
            "{variant}, histories {first} to {last}, seed {seed}",
            list(compare_serial.PRUNING_MODES),
            5_000,
            rotate=True,
        )
    ],
    "set_full": [Series(partial(tally, check_set_full, "types"), "histories {first} to {last}, seed {seed}", batch_size=20_000)],
    "weak_isolation": [
        Series(partial(tally, check_weak_isolation, "types"), "definitions, {count} histories, seed {seed}"),
        Series(partial(tally, check_weak_isolation_arrays, "types"), "roads, {count} histories, seed {seed}", divisor=5),
    ],
    "weak_registers": [
        _share(partial(check_weak_register, "sequential"), "broken", oracle_memory.KINDS, "sequential: "),
        _share(partial(check_weak_register, "sessions"), "broken", compare_sessions.KINDS, "sessions: "),
        _share(partial(check_weak_register, "staleness"), "broken", compare_sessions.KINDS, "staleness: "),
    ],
}


def main() -> int:
    """Run the validation that the command line names. Without a known name, list all validations, including the prove_*.py scripts."""
    name, *arguments = sys.argv[1:] or [""]
    if name not in VALIDATIONS:
        scripts = [code_path.stem.removeprefix("prove_") for code_path in Path(__file__).parent.glob("prove_*.py")]
        print("usage: ./dev prove NAME; there are:", *sorted([*VALIDATIONS, *scripts]), sep="\n  ", file=sys.stderr)
        return 254
    numbers = [int(word) for word in arguments if word.isdigit()]
    words = {word for word in arguments if not word.isdigit() and not word.startswith("-")}
    cases = {}
    for series in VALIDATIONS[name]:
        histories, seed, *_ = *numbers, *(series.histories, 1)[len(numbers) :]
        fragments = words - set(series.variants)
        for label, batch in series.list_cases(histories, seed):
            if not words or batch.variant in words or any(fragment in label for fragment in fragments):
                cases[label] = partial(series.run, batch)
    if not cases:
        sys.exit(f"no case of {name} matches {' '.join(arguments)!r}")
    validation = Validation(name)
    for label, run in cases.items():
        validation.run_case(label, run)
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
