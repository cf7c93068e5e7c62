"""For each read, find the row whose insert began last, and look for an older row that is missing. See the package docstring."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Mapping
from functools import partial
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, acts_by_key, format_key_prefix, get_acts_of_key, make_unsupported_op_error
from splitbrain.checkers.causal_reverse import PHANTOM, REVERSE
from splitbrain.checkers.findings import Findings, find_models_ruled_out, unknown_without_real_time
from splitbrain.checkers.samples import take_sample
from splitbrain.checkers.transactions.txns import format_value, to_hashable, to_json_value
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import FAIL
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History


class Rows:
    """The inserts into a table that may have happened, and its successful reads.

    first  element -> its first insert
    tries  element -> the number of its inserts
    done   the ok inserts with their elements, in order of completion
    """

    def __init__(self, acts: list[Act]) -> None:
        self.first: dict[Hashable, Act] = {}
        self.tries: Counter[Hashable] = Counter()
        self.reads: list[Act] = []
        self.done: list[tuple[Act, Hashable]] = []
        for act in acts:
            if act.f == "read":
                if act.ok and act.given is not None and not isinstance(act.given, list):
                    raise make_unsupported_op_error(act, f"a read returned {str(act.given)[:60]!r}, not the list of all rows")
                self.reads += [act] if act.ok else []
            elif act.f not in ("write", "insert", "add"):
                raise make_unsupported_op_error(act, f"{act.f!r} is neither `write` nor `read`")
            elif act.outcome != FAIL:
                element = to_hashable(act.asked)
                self.first.setdefault(element, act)
                self.tries[element] += 1
                self.done += [(act, element)] if act.ok else []
        self.done.sort(key=lambda pair: pair[0].ret)


class ReversedPair(NamedTuple):
    """The insert of a row that a read has (`later`) and an earlier one that it lacks. `kind` is "process" or "realtime"."""

    later: Act
    missing: Act
    kind: str


class CausalReverse:
    """Checks blind inserts (`write x`, `insert` or `add`) and `read`, which returns the list of all rows. Each key is a table."""

    name: ClassVar[str] = "causal-reverse"
    signature = signatures.CAUSAL_REVERSE

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "writes", "reads" and "rows" (distinct rows, summed over reads). Counts are of reads."""
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        findings = Findings(context.expected, [PHANTOM, REVERSE])
        facts = {"writes": 0, "reads": 0, "rows": 0}
        sample = take_sample("causal_reverse", history)
        for key, acts in acts_by_key(sample.history).items():
            rows = Rows(acts)
            facts["writes"] += sum(act.f != "read" for act in acts)
            for read in rows.reads:
                seen = dict.fromkeys(map(to_hashable, read.given or ()))
                _require_distinct_rows(read, len(seen), rows)
                facts["reads"] += 1
                facts["rows"] += len(seen)
                for element in seen:
                    if element not in rows.first or rows.first[element].call > read.ret:
                        findings.add(PHANTOM, (), partial(_explain_phantom, key, read, element, rows.first.get(element)))
                        break
                if (pair := find_reversed_pair(read, seen, rows)) is not None:
                    findings.add(REVERSE, find_models_ruled_out(f"G-single-{pair.kind}"), partial(_explain_reversal, key, read, pair))
        facts = sample.correct(findings, facts)
        unknown = "" if facts["rows"] else "no successful read returned a row, so nothing was observed"
        return findings.verdict(facts, unknown)


def _require_distinct_rows(read: Act, distinct_count: int, rows: Rows) -> None:
    """Raise HistoryError if the read lists a row more often than it was inserted, which these rules cannot judge."""
    for element, times in Counter(map(to_hashable, read.given)).items() if distinct_count < len(read.given or ()) else ():
        if times > rows.tries[element] > 0:
            problem = f"a read lists the row {format_value(element)} {times} times, but causal-reverse expects one row for each write"
            raise make_unsupported_op_error(read, problem)


def find_reversed_pair(read: Act, seen: Mapping[Hashable, None], rows: Rows) -> ReversedPair | None:
    """Return a reversed pair of inserts in this read, or None. The cost is O(rows in the read + completed inserts).

    A pair from one process is preferred, since it rules out more. Only rows that were inserted once show a process's order.
    """
    visible_inserts = [rows.first[element] for element in seen if element in rows.first and rows.first[element].call < read.ret]
    if not visible_inserts:
        return None
    latest = max(visible_inserts, key=lambda act: act.call)
    latest_by_process: dict[int | str, Act] = {}
    for act in visible_inserts:
        if rows.tries[to_hashable(act.asked)] == 1 and (
            act.process not in latest_by_process or act.call > latest_by_process[act.process].call
        ):
            latest_by_process[act.process] = act
    realtime_pair = None
    # Every insert that completed before the latest visible one began must be visible too. `done` is in order of
    # completion, so these inserts are a prefix of it.
    for act, element in rows.done:
        if act.ret > latest.call:
            break
        if element not in seen:
            realtime_pair = realtime_pair or ReversedPair(latest, act, "realtime")
            own_latest = latest_by_process.get(act.process)
            if own_latest is not None and act.ret < own_latest.call:
                return ReversedPair(own_latest, act, "process")
    return realtime_pair


def _explain_reversal(key: Hashable, read: Act, pair: ReversedPair) -> Anomaly:
    later, missing, kind = pair
    has, lacks = to_hashable(later.asked), to_hashable(missing.asked)
    who = f" by the same process {later.process}" if kind == "process" else ""
    message = (
        f"{format_key_prefix(key)}read #{read.call}{read.place} returned {format_value(has)} (written by #{later.call}) but not "
        f"{format_value(lacks)}, whose write #{missing.call}{who} had completed at #{missing.ret}, before write #{later.call} began"
    )
    ops = sorted({*read.ops, *later.ops, *missing.ops})
    witness = {"read": read.call, "has": to_json_value(has), "lacks": to_json_value(lacks), "later": later.call, "earlier": missing.call}
    return Anomaly(REVERSE, message, ops, kind=kind, key=to_json_value(key), witness=witness)


def _explain_phantom(key: Hashable, read: Act, element: Hashable, write: Act | None) -> Anomaly:
    why = "no write of it can have taken effect" if write is None else f"its first write began later (#{write.call})"
    message = f"{format_key_prefix(key)}read #{read.call}{read.place} returned {format_value(element)}, but {why}"
    return Anomaly(PHANTOM, message, read.ops, key=to_json_value(key), witness={"read": read.call, "has": to_json_value(element)})


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted read and writes show the anomaly, and no other write of the later element began earlier."""
    acts, witness = get_acts_of_key(history, anomaly.key), anomaly.witness
    by_call: dict[Any, Act] = {act.call: act for act in acts}
    read = by_call[witness["read"]]
    seen = [to_hashable(value) for value in read.given or []] if read.ok and read.f == "read" else []
    starts = [a.call for a in acts if a.f != "read" and a.outcome != FAIL and to_hashable(a.asked) == to_hashable(witness["has"])]
    if to_hashable(witness["has"]) not in seen:
        return False
    if anomaly.type == PHANTOM:
        return all(call > read.ret for call in starts)
    earlier, later = by_call[witness["earlier"]], by_call[witness["later"]]
    misses_earlier = (
        earlier.ok and to_hashable(earlier.asked) == to_hashable(witness["lacks"]) and to_hashable(witness["lacks"]) not in seen
    )
    same_process = earlier.process == later.process and len(starts) == 1
    return misses_earlier and earlier.ret < min(starts) <= later.call and (same_process or anomaly.kind == "realtime")
