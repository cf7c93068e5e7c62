"""Consistency models: the implications between them, and the models that each anomaly rules out.

Every transaction checker reports the models that its anomalies rule out and those that still hold. The relations are in one table
(data/models.tsv), exported from Elle's public functions. An anomaly rules out a model if that model, or one that it implies, prohibits the
anomaly or one that the anomaly implies.

`linearizable` and ten other models prohibit nothing in that table, so anomalies alone neither violate nor confirm them.
transactions/session_models.py defines those that include each process's order for transactions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.errors import UsageError

TABLE_PATH = Path(__file__).parent / "data" / "models.tsv"


class ModelTable(NamedTuple):
    """The transitive and reflexive closure of the relations.

    implies   model -> itself and all models that it implies (weaker or equal)
    meaning   anomaly -> itself and all anomalies that it implies
    direct    model -> anomalies that it prohibits in addition to the models that it implies
    names     every name and alias -> the model's name
    """

    implies: Mapping[str, frozenset[str]]
    meaning: Mapping[str, frozenset[str]]
    direct: Mapping[str, frozenset[str]]
    names: Mapping[str, str]


@cache
def load_model_table() -> ModelTable:
    """Read the table once."""
    models: dict[str, list[str]] = {}
    anomalies: dict[str, list[str]] = {}
    direct: dict[str, frozenset[str]] = {}
    names: dict[str, str] = {}
    for line in TABLE_PATH.read_text().splitlines():
        kind, *fields = line.split("\t")
        if kind == "model":
            name, others, implied, prohibited = fields
            models[name], direct[name] = implied.split(), frozenset(prohibited.split())
            names.update(dict.fromkeys([name, *others.split()], name))
        elif kind == "anomaly":
            anomalies[fields[0]] = fields[1].split()
    for named in frozenset().union(*direct.values()) - anomalies.keys():
        anomalies[named] = []
    return ModelTable(_transitive_closure(models), _transitive_closure(anomalies), direct, names)


def _transitive_closure(edges: Mapping[str, Iterable[str]]) -> dict[str, frozenset[str]]:
    """Return the reflexive and transitive closure of a graph."""

    def reach(start: str) -> frozenset[str]:
        reached, waiting = {start}, [start]
        while waiting:
            for successor in edges.get(waiting.pop(), ()):
                if successor not in reached:
                    reached.add(successor)
                    waiting.append(successor)
        return frozenset(reached)

    return {start: reach(start) for start in edges}


def model_named(name: str, *, transactions: bool = True) -> str:
    """Return a model's canonical name, or raise UsageError if it is unknown. `transactions` has no effect on it."""
    known = load_model_table().names
    lowered = {other.lower(): model for other, model in known.items()}
    if name.lower() not in lowered:
        raise UsageError(f"unknown consistency model {name!r}", way_out=f"choose one of: {', '.join(sorted(set(known.values())))}")
    return lowered[name.lower()]


@cache
def prohibited(model: str) -> frozenset[str]:
    """Return all anomalies that a model prohibits."""
    relations = load_model_table()
    banned = frozenset().union(*(relations.direct[weaker] for weaker in relations.implies[model]))
    return frozenset(anomaly for anomaly, meaning in relations.meaning.items() if meaning & banned)


def ruled_out(anomalies: Iterable[str]) -> frozenset[str]:
    """Return all models that at least one of the anomalies rules out."""
    anomaly_set = frozenset(anomalies)
    return frozenset(model for model in load_model_table().implies if prohibited(model) & anomaly_set)


def implied(models: Iterable[str]) -> frozenset[str]:
    """Return these models and all that they imply."""
    relations = load_model_table().implies
    return frozenset(weaker for model in models for weaker in relations[model])


def weakest(models: Iterable[str]) -> list[str]:
    """Return the models that imply none of the others, sorted by name."""
    chosen, implies = frozenset(models), load_model_table().implies
    return sorted(model for model in chosen if not (implies[model] - {model}) & chosen)


def strongest(models: Iterable[str]) -> list[str]:
    """Return the models that none of the others implies, sorted by name."""
    chosen, implies = frozenset(models), load_model_table().implies
    return sorted(model for model in chosen if not any(model in implies[other] for other in chosen - {model}))
