"""Turns a finding into an anomaly: the message, the operations that it names, and the witness.

Users check a verdict by hand, so each message names by number the add, the operation from which the element was known, and the reads.
sweep.py defines *known*, and classify.py findings.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable
from typing import Any

from splitbrain.checkers.set_full.classify import DUPLICATE, LOST, NEVER_READ, PHANTOM, RESURRECTED, Finding
from splitbrain.checkers.set_full.operations import INFINITY, Change, Read, SetOperations, decode_element, show
from splitbrain.checkers.set_full.order import Contradiction
from splitbrain.checkers.set_full.sessions import READ_YOUR_WRITES, SessionViolation
from splitbrain.harness.check.final_reads.final_state import ON_NO_NODE
from splitbrain.harness.core.util.formatting import join_with_and
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

NONLINEARIZABLE = "nonlinearizable"
RULED_OUT = ["linearizable", "strict-serializable"]
MAX_READS_IN_MESSAGE = 8  # reads named in one message


def build_anomaly(history: History, key: Hashable, set_ops: SetOperations, finding: Finding, final: Collection[Read]) -> Anomaly:
    """Build the anomaly for a finding."""
    element = finding.element
    reads = finding.reads[:MAX_READS_IN_MESSAGE]
    at_end = {read.call for read in final}
    is_final = bool(reads) and all(read.call in at_end for read in reads)
    message = _format_message(history, set_ops, finding, reads, is_final)
    adds = set_ops.adds.get(element, [])
    ops = {index for read in reads for index in (read.call, read.ret)} | {change.call for change in adds[:MAX_READS_IN_MESSAGE]}
    ops |= {finding.known} if finding.known else set()
    if finding.type == RESURRECTED:
        ops |= {int(index) for remove in set_ops.removes[element] if remove.ret < INFINITY for index in (remove.call, remove.ret)}
    ops |= {set_ops.failed[element]} if finding.type == PHANTOM and element in set_ops.failed else set()
    witness: dict[str, Any] = {"element": decode_element(element), "reads": [read.call for read in reads], "known": finding.known or None}
    if finding.type == LOST:
        witness["final"] = is_final
        witness["nodes"] = sorted({read.node for read in finding.reads if read.node})
    if finding.is_undecided:
        witness["undecided"] = True
    if finding.own:
        witness["own"] = [
            {"guarantee": violation.guarantee, "read": violation.read.call, "before": violation.before} for violation in finding.own
        ]
        ops |= {index for violation in finding.own for index in (violation.before, violation.read.call, violation.read.ret)}
    rules_out = [] if finding.type == NEVER_READ else list_violated_models(finding)
    shown_key = None if key is None else decode_element(key)
    return Anomaly(finding.type, message, sorted(ops), finding.kind, shown_key, rules_out, witness)


def list_violated_models(finding: Finding) -> list[str]:
    """Return the models that a finding violates: those with real time, and any session guarantees."""
    return [*(violation.guarantee for violation in finding.own), *RULED_OUT]


def build_pair_anomaly(key: Hashable, set_ops: SetOperations, contradiction: Contradiction) -> Anomaly:
    """Build the anomaly for reads that no order of the adds explains."""
    first, second = (show(element) for element in contradiction.elements)
    read = contradiction.reads[0]
    ops = {index for each in contradiction.reads for index in (each.call, each.ret)} | {
        set_ops.adds[element][0].call for element in contradiction.elements
    }
    if contradiction.rule == "fork":
        other = contradiction.reads[1]
        message = (
            f"{_name_read(read)} returned {first} but not {second}, and {_name_read(other)} returned {second} but not {first}: "
            "whichever was added first must be in both"
        )
    else:
        call = set_ops.adds[contradiction.elements[1]][0].call
        ops.add(contradiction.known)
        message = (
            f"{_name_read(read)} returned {second} but not {first}, although {first} was in the set (since #{contradiction.known}) "
            f"before the add of {second} began (#{call})"
        )
    witness = {
        "rule": contradiction.rule,
        "elements": [decode_element(element) for element in contradiction.elements],
        "reads": [each.call for each in contradiction.reads],
        "known": contradiction.known or None,
    }
    shown_key = None if key is None else decode_element(key)
    return Anomaly(
        NONLINEARIZABLE, message[0].upper() + message[1:], sorted(ops), "contradictory-reads", shown_key, list(RULED_OUT), witness
    )


def _format_message(history: History, set_ops: SetOperations, finding: Finding, reads: tuple[Read, ...], is_final: bool) -> str:
    name, element = show(finding.element), finding.element
    adds = set_ops.adds.get(element, [])
    if finding.type == PHANTOM:
        return f"{name} is in {_name_read(reads[0])}, but {_describe_phantom(set_ops, element, adds)}"
    if finding.type == DUPLICATE:
        times = sum(element == other for other in reads[0].elements)
        if len(adds) == 1:
            return f"{name} appears {times} times in {_name_read(reads[0])}, but was added only once (#{adds[0].call})"
        return f"{name} appears {times} times in {_name_read(reads[0])}, but a set holds each element once"
    if finding.type == RESURRECTED:
        remove = max(remove for remove in set_ops.removes[element] if remove.ret < reads[0].call)
        removed = f"{name} was removed (#{remove.call}, acknowledged at #{remove.ret}) after its adds had completed"
        return f"{removed}, but is in {_name_read(reads[0])}, which began later"
    known = _describe_known(history, adds, finding, name)
    if finding.type == NEVER_READ:
        return f"{known}, and no successful read began after that"
    missing_reads = ", ".join(_name_read(read) for read in reads)
    if finding.type != LOST:
        misses = (
            f"{finding.times} reads that began later did not return it"
            if finding.times > 1
            else "a read that began later did not return it"
        )
        late = f"{measure_staleness(history, finding) / 1e9:.3f} s after it was known to be in the set"
        fate = "whether it is lost is undecided" if finding.is_undecided else "a later read returned it"
        return f"{known}, but {misses} ({missing_reads}, {late}); {fate}" + "".join(map(_describe_session_violation, finding.own))
    if is_final:
        listed = join_with_and(f"#{read.call}{read.place}" for read in reads)
        final_reads = f"it is missing from the final read {listed}" if len(reads) == 1 else f"it is missing from the final reads {listed}"
        since = f"; read #{first.call}{first.place} was the first without it" if (first := finding.first) and first not in reads else ""
        nowhere = "; no final read returned it" if finding.kind == ON_NO_NODE and len(reads) > 1 else ""
        return f"{known}, but {final_reads}{nowhere}{since}"
    return f"{known}, but it is missing from {missing_reads}, which began later, and from every read that could have come after"


def _describe_session_violation(violation: SessionViolation) -> str:
    action = "added" if violation.guarantee == READ_YOUR_WRITES else "read"
    return (
        f"; process {violation.read.process} itself had {action} it (#{violation.before}) before {_name_read(violation.read)}, "
        "which did not return it"
    )


def _describe_known(history: History, adds: list[Change], finding: Finding, name: str) -> str:
    op = history.ops[finding.known]
    if op.f == "add":
        call = next(change.call for change in adds if change.ret == finding.known)
        return f"{name} was added (#{call}, acknowledged at #{finding.known}{f' to a client of {op.node}' if op.node else ''})"
    return f"{name} (add #{adds[0].call}, not acknowledged by then) was returned by the read that completed at #{finding.known}"


def _describe_phantom(set_ops: SetOperations, element: Hashable, adds: list[Change]) -> str:
    if adds:
        return f"its first add began later (#{adds[0].call})"
    if element in set_ops.failed:
        return f"its add failed (#{set_ops.failed[element]}), so it certainly had no effect"
    return "it was never added"


def _name_read(read: Read) -> str:
    return f"read #{read.call}{read.place}"


def measure_staleness(history: History, finding: Finding) -> int:
    """Return the nanoseconds from when the element became known to the invocation of the last read that misses it."""
    return max(0, history.ops[finding.reads[-1].call].time - history.ops[finding.known].time)
