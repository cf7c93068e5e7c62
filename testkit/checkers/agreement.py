"""Pairs of independently written checkers that decide the same question, and chains of models of which each implies the next.

The tests compare them on some hundred histories, and test_many_histories.py on as many as you like.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.models import load_model_table
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.history import History
from testkit.checkers.histories_agreement import as_transactions, object_history, txn_history

CHAINS = [  # strongest first; each implies the next
    ["strict-serializable", "strong-session-serializable", "serializable", "snapshot-isolation", "consistent-view", "read-committed"],
    ["strict-serializable", "strong-snapshot-isolation", "strong-session-snapshot-isolation", "snapshot-isolation", "read-atomic"],
    ["snapshot-isolation", "causal-cerone", "read-atomic"],
    ["serializable", "repeatable-read", "read-committed", "read-uncommitted"],
]
DECIDED = ("strict-serializable", "serializable", "snapshot-isolation")


class CheckerCall(NamedTuple):
    """A checker with its options and expected model. `see` converts a history to the form that the checker reads."""

    name: str
    expected: str
    options: dict[str, Any] = {}  # noqa: RUF012
    see: Callable[[History], History] = lambda history: history

    def __call__(self, history: History) -> Any:
        checker = find("checkers", self.name)(**self.options)
        return checker.check(self.see(history), CheckContext(expected=self.expected)).valid


class Pair(NamedTuple):
    """Two checkers that must agree on the histories from `make`.

    At least the share `decided` must be decided by both. Of those, at least the share `least` must be valid, and as many invalid.
    """

    make: Callable[[random.Random, bool], History]
    one: CheckerCall
    other: CheckerCall
    least: float = 0.2
    decided: float = 0.9


def _make_generator(object_: str, cas: bool = False, crash: float = 0.15) -> Callable[[random.Random, bool], History]:
    return lambda rng, unique: object_history(rng, object_, unique, cas, crash)


PAIRS: dict[str, Pair] = {
    "register, general search": Pair(
        _make_generator("register", cas=True),
        CheckerCall("linearizable-register", "linearizable", {"model": "cas-register"}),
        CheckerCall("linearizable", "linearizable", {"model": "cas-register"}),
    ),
    "crashing register, general search": Pair(
        _make_generator("register", cas=True, crash=0.45),
        CheckerCall("linearizable-register", "linearizable", {"model": "cas-register"}),
        CheckerCall("linearizable", "linearizable", {"model": "cas-register"}),
        least=0.1,
        decided=0.6,
    ),
    "linearizable, strictly serializable": Pair(
        _make_generator("register"),
        CheckerCall("linearizable-register", "linearizable"),
        CheckerCall("rw-register", "strict-serializable", see=as_transactions),
    ),
    "sequential, serializable by session": Pair(
        _make_generator("register"),
        CheckerCall("sequential-register", "sequential"),
        CheckerCall("rw-register", "strong-session-serializable", see=as_transactions),
        least=0.1,
    ),
    **{
        f"{object_}, general search": Pair(
            _make_generator(object_), CheckerCall(object_, "linearizable"), CheckerCall("linearizable", "linearizable", {"model": object_})
        )
        for object_ in ("queue", "stack", "priority-queue")
    },
}


def assert_agreement(pair: Pair, unique: bool, seeds: Sequence[int]) -> Counter[Any]:
    """Assert that both checkers give the same verdict wherever both decide, and that they decide most histories."""
    kinds: Counter[Any] = Counter()
    for seed in seeds:
        history = pair.make(random.Random(seed), unique)
        one, other = pair.one(history), pair.other(history)
        assert one == other or "unknown" in (one, other), (seed, one, other, summarize_ops(history))
        kinds["unknown" if "unknown" in (one, other) else one] += 1
    decided = kinds[True] + kinds[False]
    assert decided > pair.decided * len(seeds) and min(kinds[True], kinds[False]) >= pair.least * decided, kinds
    return kinds


def assert_implications(unique: bool, seeds: Sequence[int]) -> Counter[Any]:
    """Assert that a history that violates a model violates all stronger ones, and that most histories are decided."""
    kinds: Counter[Any] = Counter()
    for seed in seeds:
        history = txn_history(random.Random(seed), unique)
        models = dict.fromkeys(model for chain in CHAINS for model in chain)
        found = {model: CheckerCall("rw-register", model)(history) for model in models}
        for chain in CHAINS:
            for place, strong in enumerate(chain):
                for weak in chain[place + 1 :]:
                    assert weak in load_model_table().implies[strong]
                    assert found[weak] is not False or found[strong] is False, (seed, strong, weak, found, summarize_ops(history))
        kinds["unknown" if any(found[model] == "unknown" for model in DECIDED) else found["strict-serializable"]] += 1
    assert kinds["unknown"] <= 0.1 * len(seeds), kinds  # nobody read what others wrote
    assert min(kinds[True], kinds[False]) >= 0.2 * len(seeds), kinds
    return kinds


def summarize_ops(history: History) -> list[tuple[Any, ...]]:
    """Return the operations in short form, for a failure message."""
    return [(op.index, op.process, op.type, op.f, op.value) for op in history.ops]
