"""For each read, find the row whose insert began last, and look for an older row that is missing. See the package docstring."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Mapping
from functools import partial
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers.acts import Act, acts_by_key, in_key, of_key, strange
from splitbrain.checkers.findings import Findings, broken_by, unordered
from splitbrain.checkers.transactions.txns import ident, plain, show
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.history.history import History
from splitbrain.harness.op import FAIL
from splitbrain.harness.verdict import Anomaly, Verdict

REVERSE, PHANTOM = "causal-reverse", "phantom-element"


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
                    raise strange(act, f"a read gave {str(act.given)[:60]!r}, not the list of all rows")
                self.reads += [act] if act.ok else []
            elif act.f not in ("write", "insert", "add"):
                raise strange(act, f"{act.f!r} is neither `write` nor `read`")
            elif act.outcome != FAIL:
                element = ident(act.asked)
                self.first.setdefault(element, act)
                self.tries[element] += 1
                self.done += [(act, element)] if act.ok else []
        self.done.sort(key=lambda pair: pair[0].ret)


class Pair(NamedTuple):
    """The insert of a row that a read has (`later`) and an earlier one that it lacks. `kind` is "process" or "realtime"."""

    later: Act
    missing: Act
    kind: str


class CausalReverse:
    """Checks blind inserts (`write x`, `insert` or `add`) and `read`, which returns the list of all rows. Each key is a table."""

    name: ClassVar[str] = "causal-reverse"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "writes", "reads" and "rows" (distinct rows, summed over reads). Counts are of reads."""
        if (verdict := unordered(history)) is not None:
            return verdict
        findings = Findings(context.expected, [PHANTOM, REVERSE])
        facts = {"writes": 0, "reads": 0, "rows": 0}
        for key, acts in acts_by_key(history).items():
            rows = Rows(acts)
            facts["writes"] += sum(act.f != "read" for act in acts)
            for read in rows.reads:
                seen = dict.fromkeys(map(ident, read.given or ()))
                facts["reads"] += 1
                facts["rows"] += len(seen)
                for element in seen:
                    if element not in rows.first or rows.first[element].call > read.ret:
                        findings.add(PHANTOM, (), partial(_tell_phantom, key, read, element, rows.first.get(element)))
                        break
                if (pair := reversed_pair(read, seen, rows)) is not None:
                    findings.add(REVERSE, broken_by(f"G-single-{pair.kind}"), partial(_tell, key, read, pair))
        unknown = "" if facts["rows"] else "no successful read has a row, so nothing was observed"
        return findings.verdict(facts, unknown)


def reversed_pair(read: Act, seen: Mapping[Hashable, None], rows: Rows) -> Pair | None:
    """Return a reversed pair of inserts in this read, or None. The cost is O(rows in the read + completed inserts).

    A pair from one process is preferred, since it rules out more. Only rows that were inserted once show a process's order.
    """
    has = [rows.first[element] for element in seen if element in rows.first and rows.first[element].call < read.ret]
    if not has:
        return None
    latest = max(has, key=lambda act: act.call)
    of_process: dict[int | str, Act] = {}
    for act in has:
        if rows.tries[ident(act.asked)] == 1 and (act.process not in of_process or act.call > of_process[act.process].call):
            of_process[act.process] = act
    found = None
    for act, element in rows.done:
        if act.ret > latest.call:
            break
        if element not in seen:
            found = found or Pair(latest, act, "realtime")
            own = of_process.get(act.process)
            if own is not None and act.ret < own.call:
                return Pair(own, act, "process")
    return found


def _tell(key: Hashable, read: Act, pair: Pair) -> Anomaly:
    later, missing, kind = pair
    has, lacks = ident(later.asked), ident(missing.asked)
    who = f" by the same process {later.process}" if kind == "process" else ""
    message = (
        f"{in_key(key)}read #{read.call}{read.place} has {show(has)} (written by #{later.call}) and lacks {show(lacks)}, whose write "
        f"#{missing.call}{who} had ended at #{missing.ret}, before that one began"
    )
    ops = sorted({*read.ops, *later.ops, *missing.ops})
    witness = {"read": read.call, "has": plain(has), "lacks": plain(lacks), "later": later.call, "earlier": missing.call}
    return Anomaly(REVERSE, message, ops, kind=kind, key=plain(key), witness=witness)


def _tell_phantom(key: Hashable, read: Act, element: Hashable, write: Act | None) -> Anomaly:
    why = "no write of it can have happened" if write is None else f"its first write began later (#{write.call})"
    message = f"{in_key(key)}read #{read.call}{read.place} has {show(element)}, but {why}"
    return Anomaly(PHANTOM, message, read.ops, key=plain(key), witness={"read": read.call, "has": plain(element)})


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted read and writes show the anomaly, and no other write of the later element began earlier."""
    acts, witness = of_key(history, anomaly.key), anomaly.witness
    by_call: dict[Any, Act] = {act.call: act for act in acts}
    read = by_call[witness["read"]]
    seen = [ident(value) for value in read.given or []] if read.ok and read.f == "read" else []
    starts = [a.call for a in acts if a.f != "read" and a.outcome != FAIL and ident(a.asked) == ident(witness["has"])]
    if ident(witness["has"]) not in seen:
        return False
    if anomaly.type == PHANTOM:
        return all(call > read.ret for call in starts)
    earlier, later = by_call[witness["earlier"]], by_call[witness["later"]]
    right = earlier.ok and ident(earlier.asked) == ident(witness["lacks"]) and ident(witness["lacks"]) not in seen
    same = earlier.process == later.process and len(starts) == 1
    return right and earlier.ret < min(starts) <= later.call and (same or anomaly.kind == "realtime")
