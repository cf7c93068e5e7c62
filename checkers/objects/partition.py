"""Partitions a history into independent objects: first by key, then into the parts that the model distinguishes within a key.

A history is linearizable exactly if the operations on each object are. The checker, the witness verifier and other callers of the search
must all partition it in the same way.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any

from splitbrain.checkers.objects.machine import MemoizedModel
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.operations import Operation, Vocabulary, operations_by_key
from splitbrain.harness.history.history import History

Objects = dict[tuple[Any, Hashable], list[Operation]]


def get_vocabulary(model: Model) -> Vocabulary:
    """Return the model's operation names."""
    return Vocabulary(model.name, model.names, model.fs, model.asks, model.refusals)


def partition_history(history: History, vocabulary: Vocabulary, model: Model, keyed: str = "auto", failed_cas: str = "nothing") -> Objects:
    """Map each (key, label within the key or None) to its operations in order of invocation. Raises HistoryError for an invalid op."""
    objects: Objects = {}
    for key, operations in operations_by_key(history, vocabulary, keyed, failed_cas).items():
        machine = MemoizedModel(model)
        acts = [machine.views[machine.intern_act(op)] for op in operations]
        labels = machine.model.split(acts)
        if labels is None:
            objects[key, None] = operations
            continue
        for op, label in zip(operations, labels, strict=True):
            objects.setdefault((key, label), []).append(op)
    return objects
