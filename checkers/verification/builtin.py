"""Choose the verifier for a built-in checker's witness, and the histories on which to try it.

Verifiers are deliberately naive, and a history may have millions of ops. So a witness is first verified on an excerpt: its own ops and
those that could refute it. The whole history is read only if no excerpt confirms the witness. Excerpts are selected from the history by the
witness's keys and values, never supplied by the checker.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cached_property, partial
from importlib import import_module
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.checkers.samples import take_excerpt
from splitbrain.checkers.verification.excerpts import Excerpts, is_decoded
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.checkers.verification.sets import SetExcerpts
    from splitbrain.checkers.verification.transactions import TxnExcerpts

PACKAGE = "splitbrain.checkers."
REGISTER_CHECKERS = frozenset({"registers", "sequential", "sessions", "staleness"})  # these report each other's findings
TRANSACTION_CHECKERS = frozenset({"list_append", "rw_register", "serial", "weak_isolation", "long_fork"})
KEYED_CHECKERS = frozenset({"causal", "monitors", "objects", "sequential", "sessions", "set_full", "staleness"})  # need only some keys
QUOTED_OPS_CHECKERS = frozenset({"bank", "echo", "monotonic", "predicate_g2", "replicas", "unique_ids"})  # need only the quoted ops
ARRAY_CHECKERS = frozenset({"causal_reverse", "counter", "log", "orders", "total_queue", "watch"})  # one excerpt serves all witnesses


class Witnesses:
    """Verifies the witnesses of one verdict, searching the history once for all of them. `family` is the checker's package name."""

    def __init__(self, checker: Any, history: History, anomalies: Sequence[Anomaly]) -> None:
        module = next(cls.__module__ for cls in type(checker).__mro__ if cls.__module__.startswith(PACKAGE))
        self.family = module.removeprefix(PACKAGE).partition(".")[0]
        self.checker, self.history, self.anomalies = checker, history, anomalies
        self.excerpts = Excerpts(history)

    def attempts(self, anomaly: Anomaly) -> Iterator[Callable[[], bool]]:
        """Yield functions that verify the anomaly on ever larger excerpts, and finally on the whole history.

        Nothing is yielded if the checker has no verifier, as for findings that come from events or metrics.
        """
        family = _register_family(anomaly) if self.family in REGISTER_CHECKERS else self.family
        if family == "objects" and "txns" in anomaly.witness:  # a large multi-register
            family = "serial"
            anomaly = msgspec.structs.replace(anomaly, type=anomaly.kind or "")
        verify = getattr(import_module(PACKAGE + family), "verify_witness", None)
        if verify is not None:
            of_keys = self.excerpts.of_keys(anomaly) if family in KEYED_CHECKERS else None
            for build_excerpt in self._excerpt_builders(family) if of_keys is None else [lambda _: of_keys]:
                yield partial(self._attempt, verify, build_excerpt, anomaly)
            yield lambda: bool(verify(self._whole, anomaly))

    def _attempt(self, verify: Callable[[History, Anomaly], bool], build_excerpt: Callable[[Anomaly], History], anomaly: Anomaly) -> bool:
        return verify(self._as_checked(build_excerpt(anomaly)), anomaly)

    def _excerpt_builders(self, family: str) -> list[Callable[[Anomaly], History]]:
        if family in TRANSACTION_CHECKERS:
            return [self._transactions.of_values, self._transactions.of_keys]
        if family == "objects" and (txns := self.history.txns) is not None and txns.holds_registers and not is_decoded(self.history):
            from splitbrain.checkers.objects.register_groups import excerpt_groups

            return [lambda anomaly: excerpt_groups(self.history, txns, anomaly.ops)]
        if family == "set_full":
            return [partial(self._sets.of_elements, reads=reads) for reads in (1, 32)]
        if family in ARRAY_CHECKERS and (excerpt := self._of_arrays) is not None:
            return [lambda _: excerpt]
        if family in QUOTED_OPS_CHECKERS:
            return [lambda anomaly: self.excerpts.of_calls(anomaly.ops)]
        if family == "linearizable" and self.history.table is not None and not is_decoded(self.history):
            return [self.excerpts.of_register]
        if family == "monitors" and not is_decoded(self.history) and self.history.columns is not None:
            return [self.excerpts.of_values]
        return []  # the verifier reuses the checker's parsed ops (harness.check.parse_cache)

    @cached_property
    def _transactions(self) -> TxnExcerpts:
        from splitbrain.checkers.verification.transactions import TxnExcerpts

        return TxnExcerpts(self.excerpts, self.anomalies)

    @cached_property
    def _of_arrays(self) -> History | None:
        return take_excerpt(self.family, self.history, self.anomalies)

    @cached_property
    def _sets(self) -> SetExcerpts:
        from splitbrain.checkers.verification.sets import SetExcerpts

        return SetExcerpts(self.excerpts, self.anomalies)

    @cached_property
    def _whole(self) -> History:
        return self._as_checked(self.history)

    def _as_checked(self, history: History) -> History:
        """Return the history as the checker's options `mode`, `initial` and `nil` interpret it."""
        if self.family == "set_full" and self.checker.mode == "set":
            from splitbrain.checkers.verification.sets import keep_last_reads

            return keep_last_reads(history, self._sets.keyed)
        if self.family in TRANSACTION_CHECKERS and (initial := getattr(self.checker, "initial", None)) is not None:
            return History([_replace_initial(op, initial) for op in history.ops], history.header)
        if (nil := getattr(self.checker, "nil", "value")) != "value":
            from splitbrain.checkers.conventions import apply_nil_option

            return apply_nil_option(history, nil)
        return history


def _register_family(anomaly: Anomaly) -> str:
    """Return the package whose verifier handles this register anomaly, as recognised from the form of its witness."""
    if "circle" in anomaly.witness:
        return "sessions"
    if "operations" in anomaly.witness:
        return "linearizable" if "rule" in anomaly.witness else "sequential"
    return "staleness" if anomaly.type in ("too-stale", "garbage-read") else "linearizable"


def _replace_initial(op: Op, initial: Any) -> Op:
    """Return the transaction with the initial value replaced by null, as its witness quotes it."""
    from splitbrain.checkers.transactions.verifier import is_same_value

    if not op.is_client or not isinstance(op.value, list):
        return op
    return msgspec.structs.replace(op, value=[[f, key, None if is_same_value(value, initial) else value] for f, key, value in op.value])
