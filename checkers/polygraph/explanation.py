"""Explain why there is no order: name the transactions, give a sentence for each edge, and show the result of every choice.

A refutation (refute.py) is a set of cycles, each of which exists under certain choices, such that every combination of choices has one. The
verifier checks the same witness. If all cycles of a refutation have one type, that anomaly is present under every version order. If they
differ, only the requested model and those that forbid every one of the cycles are certainly violated.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from splitbrain.checkers.models import ruled_out, weakest
from splitbrain.checkers.polygraph.chains import Chain
from splitbrain.checkers.polygraph.choices import ChainOrder, Committed, ReadFrom
from splitbrain.checkers.polygraph.event_graph import FIRST_TXN
from splitbrain.checkers.polygraph.problem import START, Finding
from splitbrain.checkers.polygraph.refute import ConditionalCycle, Refutation, Step
from splitbrain.checkers.transactions.edges import KINDS, PROCESS, REALTIME, RW, WR, WW
from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Txn, format_value, to_json_value

KIND_NAMES = (*KINDS, "first")
MAX_QUOTED = 8  # the most transactions and cycles in a message; the witness has all
Choice = ChainOrder | ReadFrom | Committed


def classify_steps(steps: Sequence[Step]) -> str:
    """Return the anomaly type of a cycle."""
    kinds = [step.kind for step in steps]
    rw = kinds.count(RW)
    if rw == 0:
        base = "G1c" if WR in kinds or FIRST_TXN in kinds else "G0"
    elif rw == 1:
        base = "G-single-item"
    else:
        adjacent = any(a == b == RW for a, b in pairwise([*kinds, kinds[0]]))
        base = "G2-item" if adjacent else "G-nonadjacent-item"
    return base + ("-realtime" if REALTIME in kinds else "-process" if PROCESS in kinds else "")


def classify_refutation(refutation: Refutation) -> tuple[str, frozenset[str]]:
    """Return the anomaly type of a refutation, and the models that it rules out: those that forbid each of its cycles."""
    types = sorted({classify_steps(conditional_cycle.steps) for conditional_cycle in refutation.rings})
    models = frozenset.intersection(*(ruled_out([type_]) for type_ in types))
    suffix = next((suffix for suffix in ("-realtime", "-process") if any(type_.endswith(suffix) for type_ in types)), "")
    bases = {type_.removesuffix("-realtime").removesuffix("-process") for type_ in types}
    # The cycles look like G0 or G1c, but rest on an order of versions that weaker models do not promise. So claim less.
    if not bases - {"G0", "G1c"} and _depends_on_chains(refutation):
        return "not-snapshot-isolated" + suffix, models & ruled_out(["G-single-item" + suffix])
    if len(bases) == 1:
        return bases.pop() + suffix, models
    return ("nonserializable" if "G2-item" in bases else "not-snapshot-isolated") + suffix, models


def _depends_on_chains(refutation: Refutation) -> bool:
    """Return whether the refutation assumes that an update directly follows the version it read.

    Models that allow G-single do not promise that.
    """
    if any(len(chain.members) > 1 or chain.initial for chain in refutation.chains.values()):
        return True
    unconditional = [
        conditional_cycle
        for conditional_cycle in refutation.rings
        if not any(isinstance(choice, ChainOrder) for choice, _ in conditional_cycle.when)
    ]
    return any(step.kind == WW for conditional_cycle in unconditional for step in conditional_cycle.steps)


class TxnNames:
    """Names the transactions of an explanation in order of first mention, and formats them."""

    def __init__(self, txns: Sequence[Txn]) -> None:
        self._txns = txns
        self.names: dict[int, str] = {}

    def name(self, number: int) -> str:
        """Return the transaction's name, assigning the next of T1, T2, ... on first use."""
        return self.names.setdefault(number, f"T{len(self.names) + 1}")

    def last_write(self, number: int, key: Hashable) -> Hashable:
        """Return the last value that a transaction wrote to a key."""
        writes = [mop.value for mop in self._txns[number].mops if mop.kind == WRITE and mop.key == key]
        value: Hashable = writes[-1]
        return value

    def format_version(self, number: int, key: Hashable) -> str:
        """Format the version of a key that this transaction wrote."""
        return "the initial null" if number == START else f"{self.name(number)}'s {_format_register(self.last_write(number, key))}"

    def format_txns(self) -> str:
        """Format the named transactions with their micro-ops, processes and op indices."""
        quotes = []
        for number, name in list(self.names.items())[:MAX_QUOTED]:
            txn = self._txns[number]
            mops = "; ".join(f"{mop.kind} {format_value(mop.key)} {_format_register(mop.value)}" for mop in txn.mops)
            outcome_note = "" if txn.outcome == "ok" else f", {txn.outcome}"
            quotes.append(f"{name} = ({mops}) by process {txn.process}, {'–'.join(f'#{index}' for index in txn.ops)}{outcome_note}")
        omitted_count = len(self.names) - len(quotes)
        return ". ".join(quotes) + (f". {omitted_count} more in the witness" if omitted_count else "")

    def witness(self) -> list[dict[str, Any]]:
        """Return the named transactions as the verifier reads them."""
        return [
            {"name": name, "process": txn.process, "ops": txn.ops, "outcome": txn.outcome, "value": _mops_to_json(txn)}
            for name, txn in ((name, self._txns[number]) for number, name in self.names.items())
        ]

    def ops(self) -> list[int]:
        """Return the op indices of all named transactions."""
        return sorted({index for number in self.names for index in self._txns[number].ops})


def _format_register(value: Any) -> str:
    return "?" if value is UNSEEN else "null" if value is None else format_value(value)


def _to_json(value: Any) -> Any:
    return None if value is None or value is UNSEEN else to_json_value(value)


def _mops_to_json(txn: Txn) -> list[list[Any]]:
    return [[mop.kind, to_json_value(mop.key), _to_json(mop.value)] for mop in txn.mops]


class Explanation(NamedTuple):
    """An anomaly as text, with the models that it rules out."""

    type: str
    models: frozenset[str]
    message: str
    ops: list[int]
    witness: dict[str, Any]


def explain_refutation(refutation: Refutation, txns: Sequence[Txn]) -> Explanation:
    """Return the explanation of a refutation."""
    txn_names = TxnNames(txns)
    for conditional_cycle in refutation.rings:
        for step in conditional_cycle.steps:
            txn_names.name(step.first)
    choice_numbers: dict[Choice, int] = {}
    cycles = [_build_witness_cycle(conditional_cycle, refutation, txn_names, choice_numbers) for conditional_cycle in refutation.rings]
    witness = {
        "choices": [_build_witness_choice(choice, refutation.chains, txn_names) for choice in choice_numbers],
        "reads": [
            {
                "reader": txn_names.name(read.txn),
                "key": to_json_value(read.key),
                "value": _to_json(read.value),
                "writers": [None if writer == START else txn_names.name(writer) for writer in read.sources],
            }
            for read in refutation.reads
        ],
        "cycles": cycles,
    }
    type_, models = classify_refutation(refutation)
    text = "; ".join(
        _format_cycle(conditional_cycle, cycle, refutation, txn_names)
        for conditional_cycle, cycle in list(zip(refutation.rings, cycles))[:MAX_QUOTED]
    )
    omitted_count = len(cycles) - MAX_QUOTED
    if omitted_count > 0:
        text += f"; and {omitted_count} more cycles in the witness"
    first_name = txn_names.name(refutation.rings[0].steps[0].first)
    conclusion = " Every order of the writes leads to one of these cycles" if len(cycles) > 1 else f" So {first_name} comes before itself"
    message = f"{txn_names.format_txns()}. {text}.{conclusion}, a contradiction."
    return Explanation(type_, models, message, txn_names.ops(), {"txns": txn_names.witness(), **witness})


def _build_witness_cycle(
    conditional_cycle: ConditionalCycle, refutation: Refutation, txn_names: TxnNames, choice_numbers: dict[Choice, int]
) -> dict[str, Any]:
    """Return the witness entry for a cycle. Its choices are numbered in `choice_numbers`, which is extended as needed."""
    conditions = [[choice_numbers.setdefault(choice, len(choice_numbers)), holds] for choice, holds in conditional_cycle.when]
    edges = [
        {
            "from": txn_names.name(step.first),
            "to": txn_names.name(step.second),
            "kind": KIND_NAMES[step.kind],
            "key": _to_json(step.key) if step.kind in (WW, WR, RW) else None,
            "saw": txn_names.name(step.source) if step.kind == RW and step.source != START else None,
            "why": _explain_step(step, txn_names),
        }
        for step in conditional_cycle.steps
    ]
    return {"when": conditions, "edges": edges}


def _build_witness_choice(choice: Choice, chains: dict[int, Chain], txn_names: TxnNames) -> dict[str, Any]:
    if isinstance(choice, ChainOrder):
        first, second = chains[choice.first], chains[choice.second]
        return {
            "kind": "order",
            "key": to_json_value(first.key),
            "first": txn_names.name(first.head),
            "second": txn_names.name(second.head),
        }
    if isinstance(choice, ReadFrom):
        writer = None if choice.writer == START else txn_names.name(choice.writer)
        return {"kind": "saw", "reader": txn_names.name(choice.reader), "key": to_json_value(choice.key), "writer": writer}
    return {"kind": "committed", "txn": txn_names.name(choice.txn)}


def _explain_step(step: Step, txn_names: TxnNames) -> str:
    first, second, key = txn_names.name(step.first), txn_names.name(step.second), format_value(step.key) if step.key is not None else "null"
    if step.kind == WR:
        return f"{second} read {_format_register(txn_names.last_write(step.first, step.key))} from {key}, which {first} wrote"
    if step.kind == RW:
        return (
            f"{first} read {txn_names.format_version(step.source, step.key)} from {key}, which "
            f"{txn_names.format_version(step.second, step.key)} came after"
        )
    if step.kind == WW:
        return f"{txn_names.format_version(step.second, step.key)} came after {txn_names.format_version(step.first, step.key)} in {key}"
    if step.kind == FIRST_TXN:
        return f"{first} is the file's first transaction, before all others"
    return f"{first} had completed before {second} began" + (" in the same process" if step.kind == PROCESS else "")


def _format_cycle(conditional_cycle: ConditionalCycle, cycle: dict[str, Any], refutation: Refutation, txn_names: TxnNames) -> str:
    edges = ", ".join(edge["why"] for edge in cycle["edges"])
    if not conditional_cycle.when:
        return edges
    return (
        f"if {' and '.join(_format_condition(choice, holds, refutation, txn_names) for choice, holds in conditional_cycle.when)}: {edges}"
    )


def _format_condition(choice: Choice, holds: bool, refutation: Refutation, txn_names: TxnNames) -> str:
    if isinstance(choice, ChainOrder):
        first, second = refutation.chains[choice.first], refutation.chains[choice.second]
        if not holds:
            first, second = second, first
        return (
            f"{txn_names.format_version(first.head, first.key)} came before {txn_names.format_version(second.head, first.key)} in "
            f"{format_value(first.key)}"
        )
    if isinstance(choice, ReadFrom):
        saw = "saw" if holds else "did not see"
        return f"{txn_names.name(choice.reader)} {saw} {txn_names.format_version(choice.writer, choice.key)} in {format_value(choice.key)}"
    return f"{txn_names.name(choice.txn)} {'committed' if holds else 'did not commit'}"


def sort_weakest_first(models: Iterable[str]) -> list[str]:
    """Return the models sorted with the weakest first."""
    chosen = frozenset(models)
    first = weakest(chosen)
    return first + sorted(chosen - set(first))


def explain_finding(finding: Finding, txns: Sequence[Txn]) -> Explanation:
    """Return the explanation of an unexplained read or a lost update."""
    txn_names = TxnNames(txns)
    names = [txn_names.name(number) for number in finding.txns]
    key, value, reader = format_value(finding.key), _format_register(finding.value), names[-1]
    text = {
        "internal": f"{reader} read {value} from {key}, which contradicts its own earlier micro-ops",
        "future-read": f"{reader} read {value} from {key} before it wrote it",
        "garbage-read": f"{reader} read {value} from {key}, though it was never written",
        "G1a": f"{names[0]} failed and so never wrote {value} to {key}, yet {reader} read it",
        "G1b": f"{reader} read {value} from {key}, which {names[0]} wrote and then overwrote: {reader} saw only part of {names[0]}",
        "lost-update": f"{', '.join(names)} each read {value} from {key} and then wrote {key}: "
        "in any serial order, the later one would have read a newer value",
    }[finding.type]
    witness = {"txns": txn_names.witness(), "key": to_json_value(finding.key), "value": _to_json(finding.value)}
    return Explanation(
        finding.type, ruled_out([finding.type]), f"{txn_names.format_txns()}. {text}, a contradiction.", txn_names.ops(), witness
    )
