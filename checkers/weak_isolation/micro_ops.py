"""Decides PRAM or a session guarantee for register transactions with the checkers of single operations, so that it means the same for both.

Each micro-op becomes one operation of its process. Failed transactions are left out, and so are the reads of those with unknown outcome.
If a file's first transaction sets the data up, its values are the initial ones. A witness lists the "micro_ops" that violate the "model".
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from splitbrain.checkers.sequential import verifier as view_verifier
from splitbrain.checkers.sequential.checker import PramRegister
from splitbrain.checkers.sessions import verifier as guarantee_verifier
from splitbrain.checkers.sessions.checker import MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads
from splitbrain.checkers.transactions.formatting import build_anomaly, format_txn
from splitbrain.checkers.transactions.session_models import PRAM, list_violated_with, name_violation
from splitbrain.checkers.transactions.txns import WRITE, Mop, Txn, format_value, read_register_txns, to_json_value
from splitbrain.checkers.transactions.verdicts import build_verdict
from splitbrain.checkers.weak_isolation.explanation import format_mop, mop_to_json
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import INFO, INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

GUARANTEE_CHECKERS = {checker.name: checker for checker in (MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads)}
MAX_TOLD = 12  # micro-ops in a message


class MicroOps:
    """The micro-ops of some transactions, in order. `places` has the transaction and the position of each."""

    def __init__(self, txns: Sequence[Txn], has_first_txn: bool) -> None:
        self.has_first_txn = has_first_txn
        self.places: list[tuple[Txn, int]] = []
        self._mops: list[Mop] = []
        self._writers: dict[Mop, list[int]] = {}
        initial = {mop.key: mop.value for mop in txns[0].mops if mop.kind == WRITE} if has_first_txn and txns else {}
        for txn in txns[1:] if has_first_txn else txns:
            for at, mop in enumerate(txn.mops):
                if txn.outcome == OK or (txn.outcome == INFO and mop.kind == WRITE):
                    self._add(txn, at, mop._replace(value=None) if mop.value == initial.get(mop.key) else mop)

    def _add(self, txn: Txn, at: int, mop: Mop) -> None:
        if mop.kind == WRITE:
            self._writers.setdefault(mop, []).append(len(self._mops))
        self.places.append((txn, at))
        self._mops.append(mop)

    def add_writers(self, numbers: set[int]) -> list[int]:
        """Return these micro-ops, and all that wrote one of their values."""
        writers = (self._writers.get(self._mops[number]._replace(kind=WRITE), ()) for number in numbers)
        return sorted(numbers.union(*writers))

    def build_history(self, numbers: Sequence[int]) -> History:
        """Return a history of registers that has two ops for each of these micro-ops."""
        ops: list[Op] = []
        for number in numbers:
            txn, mop = self.places[number][0], self._mops[number]
            key, value = to_json_value(mop.key), mop_to_json(mop)
            f, argument = ("write", value) if mop.kind == WRITE else ("read", None)
            ops.append(Op(len(ops), len(ops), txn.process, INVOKE, f, [key, argument]))
            ops.append(Op(len(ops), len(ops), txn.process, txn.outcome, f, [key, value]))
        return History(ops)


def check_micro_ops(txns: Sequence[Txn], model: str, has_first_txn: bool = False) -> Verdict:
    """Return the verdict for one of MICRO_OP_MODELS."""
    micro_ops = MicroOps(txns, has_first_txn and not _is_first_txn_missed(txns))
    verdict = _check_registers(micro_ops.build_history(range(len(micro_ops.places))), model)
    if verdict.valid is False:
        anomalies = [_explain(anomaly, micro_ops, model) for anomaly in verdict.anomalies]
        return build_verdict(Counter(verdict.counts), anomalies, model, verdict.facts, frozenset())
    if any(reason.code == "ambiguous-history" for reason in verdict.list_reasons()):  # its text has the numbers of other ops
        return Verdict.unknown("ambiguous-history", "a value that was read has several possible writers; the other reads show no violation")
    return verdict


def _is_first_txn_missed(txns: Sequence[Txn]) -> bool:
    """Return whether null was read from a key that the first transaction writes. Its values are then not the oldest ones."""
    keys = {mop.key for txn in txns[:1] for mop in txn.mops}
    return any(mop.value is None and mop.key in keys for txn in txns for mop in txn.mops)


def _check_registers(history: History, model: str) -> Verdict:
    if model == PRAM:
        return PramRegister(keyed="tuple").check(history, CheckContext())
    return GUARANTEE_CHECKERS[model](keyed="tuple").check(history, CheckContext())


def _explain(anomaly: Anomaly, micro_ops: MicroOps, model: str) -> Anomaly:
    """Restate an anomaly of single operations in terms of their transactions."""
    places = [micro_ops.places[number] for number in micro_ops.add_writers({index // 2 for index in anomaly.ops})]
    txns = {txn.number: txn for txn, _ in places}
    names = {number: f"T{count}" for count, number in enumerate(txns, 1)}
    actions: dict[int, list[str]] = {}
    for txn, at in places[:MAX_TOLD]:
        actions.setdefault(txn.process, []).append(f"{_describe(txn.mops[at])} ({names[txn.number]})")
    clauses = [f"process {process} {', then '.join(own)}" for process, own in actions.items()]
    if len(places) > MAX_TOLD:
        clauses.append(f"and {len(places) - MAX_TOLD} more")
    conclusion = f"no order of the writes explains this under {model}"
    if anomaly.type != name_violation(model):
        conclusion = "no transaction that may have committed wrote that value"
    quotes = ". ".join(format_txn(names[number], txn, format_mop) for number, txn in txns.items())
    cited = [[names[txn.number], at] for txn, at in places]
    witness = {"edges": [], "model": model, "micro_ops": cited, "first_txn": micro_ops.has_first_txn}
    named = {names[number]: txn for number, txn in txns.items()}
    restated = build_anomaly(anomaly.type, f"{quotes}. {'; '.join(clauses)}: {conclusion}.", named, mop_to_json, witness, anomaly.key)
    restated.rules_out = list_violated_with(model)
    return restated


def _describe(mop: Mop) -> str:
    value = "null" if mop.value is None else format_value(mop.value)
    return f"wrote {value} to key {format_value(mop.key)}" if mop.kind == WRITE else f"read {value} from key {format_value(mop.key)}"


def verify_micro_ops(history: History, anomaly: Anomaly) -> bool:
    """Return whether the cited micro-ops of the history violate the model by themselves, as the verifier for registers confirms."""
    witness = anomaly.witness
    calls = {quoted["name"]: quoted["ops"][0] for quoted in witness["txns"]}
    cited = {(calls[name], at) for name, at in witness["micro_ops"]}
    micro_ops = MicroOps(read_register_txns(history), witness["first_txn"] and bool(history.header.get("first_txn")))
    numbers = {number for number, (txn, at) in enumerate(micro_ops.places) if (txn.call, at) in cited}
    with_writers = micro_ops.add_writers(numbers)
    excerpt = micro_ops.build_history(with_writers)
    found = [each for each in _check_registers(excerpt, witness["model"]).anomalies if each.type == anomaly.type]
    if anomaly.type == "garbage-read":
        return bool(found) and len(with_writers) == 1
    verify = view_verifier.verify_witness if witness["model"] == PRAM else guarantee_verifier.verify_witness
    return any(verify(excerpt, each) for each in found)
