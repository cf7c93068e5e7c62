"""Compute the bounds of each counter read from the adds around it and from earlier reads. The package docstring describes the rules.

An "add" may have a negative amount. Totals of subtractions are negative numbers, and the checker stores read values relative to the
counter's initial value. A session is the sequence of ops of one process.

Example: `add 1` completes, `add 2` and `add -4` begin, and then a read runs while both are still pending. The read must include the 1 and
may include either of the others, so its bounds are 1 - 4 = -3 and 1 + 2 = 3.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import partial
from itertools import accumulate
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, acts_by_key, format_key_prefix, get_acts_of_key, make_unsupported_op_error, require_int
from splitbrain.checkers.counter import BACKWARDS, IMPOSSIBLE, OUTSIDE
from splitbrain.checkers.counter.minimum import MinimumTracker
from splitbrain.checkers.final_reads import doubt_closing_read, find_closing_reads, find_final_reads, is_eventual, needs_final_reads
from splitbrain.checkers.findings import Findings, unknown_without_real_time
from splitbrain.checkers.options import validate_options
from splitbrain.checkers.samples import take_excerpt, take_sample
from splitbrain.checkers.transactions.txns import to_json_value
from splitbrain.harness.check.final_reads.final_state import COUNTER_AMOUNT
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.check.losses.write_account import WriteAccount
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.op import FAIL
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Verdict
from splitbrain.harness.history.history import History

LINEARIZABLE = ("linearizable",)
NIL = object()  # stored as the argument of a read that found no counter


class BoundedRead(NamedTuple):
    """A read with the bounds of its value."""

    read: Act
    low: int
    high: int


class SessionCheck(NamedTuple):
    """The result of comparing a read with only its own process's ops.

    models     the weakest models whose bounds the read violates; empty if there are none
    low, high  those bounds
    back       the weakest models that the read violates by being too low after an earlier read of its process; empty if there are none
    demands    (that earlier read, the amount that the process certainly added since); it matters only if `back` is not empty
    """

    models: tuple[str, ...]
    low: int
    high: int
    back: tuple[str, ...]
    demands: tuple[Act, int] | None


class Counter:
    """Checks histories of `add n`, where n may be negative, and `read`."""

    name: ClassVar[str] = "counter"
    signature = signatures.COUNTER
    options: ClassVar[dict[str, Option]] = {"initial": Option(0, "initial value of the counter")}

    def __init__(self, initial: int = options["initial"].default) -> None:
        validate_options(Counter.options, initial=initial)
        self.starts = initial  # the initial value

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield another initial value to try, if a read was wrong before any other op had completed."""
        outside = [anomaly for anomaly in verdict.anomalies if anomaly.type != BACKWARDS]
        if outside:
            first = min(outside, key=lambda anomaly: anomaly.witness["read"])
            acts = get_acts_of_key(take_excerpt("counter", history, [first]) or history, first.key)
            adds, reads = _split_adds_and_reads(acts, self.starts)
            read, low, high = compute_bounds(adds, [read for read in reads if read.call == first.witness["read"]])[0]
            if any(act.ok and act.ret < read.call for act in (*reads, *(add for add, _ in adds))):
                return  # an add that was lost or applied twice looks the same, and another initial value would hide it
            # Shift the initial value by the least amount that brings the read within its bounds.
            start = self.starts + read.given - (high if read.given > high else low)
            hint = f"assumes that the counter starts as {self.starts}; if it starts as {start}: -o initial={start}"
            yield Otherwise({"initial": start}, hint)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, in O(n log n). Counts are of reads.

        The facts are "adds" ({outcome: n}), "reads", "outside", "furthest" (the worst read's distance from its bounds), and the "lowest"
        and "highest" values read.
        """
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        findings = Findings(context.expected, [IMPOSSIBLE, OUTSIDE, BACKWARDS])
        outcomes = {"ok": 0, "fail": 0, "info": 0}
        values: list[int] = []
        account = WriteAccount(COUNTER_AMOUNT, history, context)
        furthest, unknown = 0, ""
        sample = take_sample("counter", history, self.starts, context)
        for key, acts in acts_by_key(sample.history).items():
            adds, reads = _split_adds_and_reads(acts, self.starts)
            for act in acts:
                if act.f == "add":
                    outcomes[act.outcome] += 1
            # Whatever the order of ops, the counter stays between the sum of all subtractions and the sum of all additions.
            overall_bounds = (sum(n for _, n in adds if n < 0), sum(n for _, n in adds if n > 0))
            possible_reads = [read for read in reads if overall_bounds[0] <= read.given <= overall_bounds[1]]
            session_checks = check_sessions(adds, possible_reads, overall_bounds)
            in_bounds, bounded_reads = [], compute_bounds(adds, reads)
            final_calls = _settle(account, key, bounded_reads, context)
            if not context.phases and not context.is_run:
                final_calls, undecided = _find_file_final_reads(history, adds, bounded_reads, context)
                unknown = unknown or (undecided and format_key_prefix(key) + undecided)
            # First rule: each read lies within its bounds.
            for bounded in bounded_reads:
                value = bounded.read.given
                values.append(value)
                furthest = max(furthest, bounded.low - value, value - bounded.high)
                if not overall_bounds[0] <= value <= overall_bounds[1]:
                    findings.add(
                        IMPOSSIBLE,
                        (),
                        partial(_explain_bounds, IMPOSSIBLE, key, BoundedRead(bounded.read, *overall_bounds), start=self.starts),
                    )
                elif not bounded.low <= value <= bounded.high:
                    session_check = session_checks[bounded.read.call]
                    explain = _explain_final_read if bounded.read.call in final_calls and is_eventual(context.expected) else _explain_bounds
                    build = partial(explain, OUTSIDE, key, bounded, session_check, self.starts)
                    findings.add(OUTSIDE, session_check.models or LINEARIZABLE, build, always=bounded.read.call in final_calls)
                else:
                    in_bounds.append(bounded.read)
            # Second rule, only if nothing is ever subtracted: no read is too low after an earlier one. Pairs within one
            # process come first, since they rule out weaker models. Real time is then used for the remaining reads.
            for later in possible_reads:
                back, demands = session_checks[later.call].back, session_checks[later.call].demands
                if back and demands is not None:
                    findings.add(BACKWARDS, back, partial(_explain_decrease, key, demands[0], later, demands[1], "process", self.starts))
            for earlier, later, between in find_decreasing_reads(adds, in_bounds) if overall_bounds[0] == 0 else ():
                if not session_checks[later.call].back:
                    findings.add(BACKWARDS, LINEARIZABLE, partial(_explain_decrease, key, earlier, later, between, "realtime", self.starts))
        facts: dict[str, Any] = {"adds": outcomes, "reads": len(values), "outside": sum(findings.counts.values()), "furthest": furthest}
        facts = sample.correct(findings, facts)
        if values:
            facts.update(lowest=min(values) + self.starts, highest=max(values) + self.starts)
        doubt = doubt_closing_read(unknown, context) if unknown else ""
        verdict = findings.verdict(facts, doubt if values else "no read succeeded, so nothing was observed")
        return account.close(verdict)


Adds = list[tuple[Act, int]]  # adds that may have happened, by invocation


def _split_adds_and_reads(acts: Sequence[Act], start: int = 0) -> tuple[Adds, list[Act]]:
    """Return the adds that may have happened, and the successful reads with their values relative to `start`."""
    adds: Adds = []
    reads = []
    for act in acts:
        if act.f == "add":
            amount = require_int(act, act.asked)
            if act.outcome != FAIL:
                adds.append((act, amount))
        elif act.f != "read":
            raise make_unsupported_op_error(act, f"{act.f!r} is neither `add` nor `read`")
        elif act.ok and act.given is None:  # the counter does not exist yet, so nothing has been added
            reads.append(act._replace(asked=NIL, given=0))
        elif act.ok:
            reads.append(act._replace(given=require_int(act, act.given) - start))
    return adds, reads


def compute_bounds(adds: Adds, reads: Sequence[Act]) -> list[BoundedRead]:
    """Return each read, in order of invocation, with the bounds of its value."""
    by_invocation = [(act.call, max(amount, 0), min(amount, 0)) for act, amount in adds]  # position, amount added, amount subtracted
    by_completion = sorted((act.ret, max(amount, 0), min(amount, 0)) for act, amount in adds)
    sums_begun, sums_completed = _prefix_sums(by_invocation), _prefix_sums(by_completion)
    # Lower bound: the additions completed before the read began, plus the subtractions begun before it ended. The upper
    # bound is the reverse. An add with unknown outcome completes at NEVER, so it only ever widens the bounds.
    return [
        BoundedRead(read, sums_completed(read.call)[0] + sums_begun(read.ret)[1], sums_begun(read.ret)[0] + sums_completed(read.call)[1])
        for read in reads
    ]


def _settle(account: WriteAccount, key: Hashable, bounded_reads: Sequence[BoundedRead], context: CheckContext) -> frozenset[int]:
    """Enter a counter into the account of writes. Return the final reads that no model allows to be wrong."""
    if (doubt := account.find_doubt(key)) is not None:
        counts = AtEnd(COUNTER_AMOUNT)
        record_final_shortfall(counts, bounded_reads, context)
        if missing := counts.on_no_node + counts.on_some_nodes:
            account.add_present(max(0, counts.acknowledged - missing))
            account.add_undecided((), doubt, missing)
            return frozenset()
    return record_final_shortfall(account.at_end, bounded_reads, context)


def record_final_shortfall(at_end: AtEnd, bounded_reads: Sequence[BoundedRead], context: CheckContext) -> frozenset[int]:
    """Record in `at_end` the least amount that each node's last final read is missing: the part that all nodes miss, and the rest.

    Return the invocation indices of these reads. Replicas have had time to catch up before them, so no model allows them to be wrong.
    """
    start = min((phase.start for phase in context.phases if phase.name == "final"), default=None)
    last_by_node = {
        bounded.read.node: bounded
        for bounded in bounded_reads
        if start is not None and bounded.read.began >= start and bounded.read.node is not None
    }
    if not last_by_node:
        return frozenset()
    shortfall = {node: max(0, bounded.low - bounded.read.given) for node, bounded in sorted(last_by_node.items())}
    everywhere = min(shortfall.values())
    at_end.acknowledged += max(0, min(bounded.low for bounded in last_by_node.values()))
    at_end.on_no_node += everywhere
    at_end.on_some_nodes += max(shortfall.values()) - everywhere
    for node, amount in shortfall.items():
        if amount > everywhere:
            at_end.not_on[node] = at_end.not_on.get(node, 0) + amount - everywhere
    at_end.nodes = sorted({*at_end.nodes, *last_by_node})
    at_end.unread = sorted({*at_end.unread, *(node for node in context.nodes if node not in last_by_node)})
    return frozenset(bounded.read.call for bounded in last_by_node.values())


def _find_file_final_reads(
    history: History, adds: Adds, bounded_reads: Sequence[BoundedRead], context: CheckContext
) -> tuple[frozenset[int], str]:
    """Return the invocation indices of a file's final reads and, if it is undecided whether the counter converged, what was observed."""
    written = [act.ops[-1] for act, _ in adds]
    if final := find_final_reads(history, [bounded.read for bounded in bounded_reads], written, context.expected):
        return frozenset(read.call for read in final), ""
    if not needs_final_reads(context):
        return frozenset(), ""
    # Eventual consistency has no deadline, so a wrong last read that is not a final read neither refutes nor confirms it.
    closing_calls = {read.call for read in find_closing_reads([bounded.read for bounded in bounded_reads], written)}
    for read, low, high in bounded_reads:
        if read.call in closing_calls and not low <= read.given <= high:
            observation = f"the last read of process {read.process} (#{read.call}) is out of bounds"
            return frozenset(), observation
    return frozenset(), ""


def _format_read(read: Act, start: int) -> str:
    return f"null (counted as {start})" if read.asked is NIL else str(read.given + start)


def check_sessions(adds: Adds, reads: Sequence[Act], overall_bounds: tuple[int, int]) -> dict[int, SessionCheck]:
    """Compare each read with its own process's ops, in O(n log n). Return the results by invocation index.

    `overall_bounds` is (the sum of all subtractions, the sum of all additions), outside which the counter can never be.
    """
    sessions: dict[int | str, list[tuple[Act, int | None]]] = {}
    for act, amount in sorted([*adds, *((read, None) for read in reads)], key=lambda entry: entry[0].call):
        sessions.setdefault(act.process, []).append((act, amount))
    checks: dict[int, SessionCheck] = {}
    for session in sessions.values():
        # The process's subtractions and additions that are still to come.
        own_later = [sum(n for _, n in session if n is not None and n < 0), sum(n for _, n in session if n is not None and n > 0)]
        own_done = [0, 0]  # certain subtractions, certain additions
        highest: Act | None = None
        demand: tuple[Act, int] | None = None  # the earlier read that implies the highest minimum, and the adds since
        for act, amount in session:
            if amount is not None:
                # Index 0 holds the subtractions and index 1 the additions.
                own_later[amount > 0] -= amount
                if act.ok:
                    own_done[amount > 0] += amount
                    demand = None if demand is None else (demand[0], demand[1] + amount)
                continue
            checks[act.call] = _check_against_session(
                act, overall_bounds, own_done, own_later, (highest, demand) if overall_bounds[0] == 0 else (None, None)
            )
            highest = act if highest is None or act.given > highest.given else highest
            # Later adds raise the minimum of all earlier reads alike, so only the read with the highest minimum is kept.
            demand = (act, 0) if demand is None or act.given >= demand[0].given + demand[1] else demand
    return checks


def _check_against_session(
    read: Act,
    overall_bounds: tuple[int, int],
    own_done: list[int],
    own_later: list[int],
    earlier_reads: tuple[Act | None, tuple[Act, int] | None],
) -> SessionCheck:
    """Check one read against the ops of its own process.

    overall_bounds  (all subtractions, all additions) of all processes
    own_done        [subtractions, additions] that the process completed before the read
    own_later       [subtractions, additions] that the process begins after the read
    earlier_reads   (its highest earlier read, (the earlier read that implies the highest minimum, its adds since)); each may be None
    """
    highest, demand = earlier_reads
    back: tuple[str, ...] = ()
    # Reading less than before violates monotonic reads. Reading less than an earlier read plus the process's own adds
    # since then violates only PRAM, which is stronger.
    if highest is not None and read.given < highest.given:
        back, demand = ("monotonic-reads",), (highest, 0)
    elif demand is not None and read.given < demand[0].given + demand[1]:
        back = ("PRAM",)
    # Read your writes: the process's completed adds are included, and any other add may or may not be.
    low, high = overall_bounds[0] + own_done[1], overall_bounds[1] + own_done[0]
    if not low <= read.given <= high:
        return SessionCheck(("read-your-writes",), low, high, back, demand)
    # PRAM also excludes the adds that the process has yet to make.
    low, high = low - own_later[0], high - own_later[1]
    return SessionCheck(() if low <= read.given <= high else ("PRAM",), low, high, back, demand)


def _prefix_sums(steps: list[tuple[int, int, int]]) -> Callable[[int], tuple[int, int]]:
    """Return a function from a position to (total added, total subtracted) by the steps before it."""
    positions = [position for position, _, _ in steps]
    ups = [0, *accumulate(up for _, up, _ in steps)]
    downs = [0, *accumulate(down for _, _, down in steps)]

    def before(position: int) -> tuple[int, int]:
        at = bisect_left(positions, position)
        return ups[at], downs[at]

    return before


def find_decreasing_reads(adds: Adds, reads: Sequence[Act]) -> list[tuple[Act, Act, int]]:
    """Return (earlier read, later read, amount certainly added in between) for each later read that is too low.

    All adds must be non-negative. The cost is O(n log n).
    """
    # Sweep over the history. The event kinds are 0: an add completes, 1: a read completes, 2: a read begins.
    events: list[tuple[int, int, Any]] = [(act.ret, 0, (act.call, amount)) for act, amount in adds if amount]
    events += [(read.ret, 1, read) for read in reads]
    events += [(read.call, 2, read) for read in reads]
    tracker = MinimumTracker[Act]()
    decreases = []
    for _, kind, payload in sorted(events, key=lambda event: event[0]):
        if kind == 0:
            tracker.record_add(*payload)
        elif kind == 1:
            tracker.record_read(payload)
        elif tracker.earlier and payload.given < tracker.top:
            earlier = tracker.earlier[tracker.last]
            decreases.append((earlier, payload, tracker.top - earlier.given))
    return decreases


def _explain_bounds(type_: str, key: Hashable, bounded: BoundedRead, own: SessionCheck | None = None, start: int = 0) -> Anomaly:
    read, low, high = bounded.read, bounded.low + start, bounded.high + start
    value = read.given + start
    side = f"can have been at most {high}" if value > high else f"must have been at least {low}"
    when = "at any time, whichever indeterminate operations took effect" if type_ == IMPOSSIBLE else "by then"
    message = f"{format_key_prefix(key)}read #{read.call}{read.place} returned {_format_read(read, start)}, but the counter {side} {when}"
    if own is not None and own.models:
        own_bound = f"at most {own.high + start}" if value > own.high + start else f"at least {own.low + start}"
        message += (
            f"; given its own earlier operations, process {read.process} must read {own_bound}, "
            "no matter when those of other processes take effect"
        )
    return Anomaly(
        type_,
        message,
        read.ops,
        kind="too-high" if value > high else "too-low",
        key=to_json_value(key),
        witness={"read": read.call, "value": value, "low": low, "high": high, **({"initial": start} if start else {})},
    )


def _explain_final_read(type_: str, key: Hashable, bounded: BoundedRead, own: SessionCheck | None = None, start: int = 0) -> Anomaly:
    """Explain a wrong final read under a model that allows other reads to be stale."""
    anomaly = _explain_bounds(type_, key, bounded, own, start)
    anomaly.message += "; it counts as a final read, before which replicas must have caught up"
    return anomaly


def _explain_decrease(key: Hashable, earlier: Act, later: Act, between: int, kind: str, start: int = 0) -> Anomaly:
    who = f" by process {later.process} itself" if kind == "process" else ""
    added = f", and {between} more was certainly added between them{who}" if between else ""
    message = (
        f"{format_key_prefix(key)}read #{later.call}{later.place} returned {_format_read(later, start)}, but read "
        f"#{earlier.call}{earlier.place}, which completed before it began, returned {_format_read(earlier, start)}{added}; "
        "the counter is never decremented"
    )
    witness = {"earlier": earlier.call, "later": later.call, "between": between, **({"initial": start} if start else {})}
    return Anomaly(BACKWARDS, message, earlier.ops + later.ops, kind=kind, key=to_json_value(key), witness=witness)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted reads are in the history, and its adds, counted one by one, do not allow them. O(n)."""
    witness = anomaly.witness
    reads, adds = _split_acts(history, anomaly.key, witness.get("initial", 0))
    if anomaly.type == BACKWARDS:
        earlier, later = reads[witness["earlier"]], reads[witness["later"]]
        inside = [act for act in adds if act.call > earlier.ret and act.ret < later.call]
        if anomaly.kind == "process":
            same_process = earlier.process == later.process
            own_added = 0 if anomaly.rules_out == ["monotonic-reads"] else sum(act.asked for act in inside if act.process == later.process)
            return (
                same_process
                and earlier.ret < later.call
                and later.given < earlier.given + own_added
                and all(act.asked >= 0 for act in adds)
            )
        between = sum(act.asked for act in inside)
        return earlier.ret < later.call and later.given < earlier.given + between and all(act.asked >= 0 for act in adds)
    read = reads[witness["read"]]
    read = read._replace(given=read.given - witness.get("initial", 0))
    if anomaly.type == IMPOSSIBLE:
        return not sum(min(act.asked, 0) for act in adds) <= read.given <= sum(max(act.asked, 0) for act in adds)
    begun = adds[: bisect_left(adds, read.ret, key=lambda act: act.call)]
    concurrent_amounts = [act.asked for act in begun if act.ret >= read.call]
    total = sum([act.asked for act in begun])
    # Of the adds that had begun, only those that had not completed before the read began may be missing from it.
    low, high = total - sum(n for n in concurrent_amounts if n > 0), total - sum(n for n in concurrent_amounts if n < 0)
    return not low <= read.given <= high and (anomaly.rules_out == list(LINEARIZABLE) or _violates_own_adds(anomaly, read, adds))


@cached_parser
def _split_acts(history: History, key: Any, initial: int) -> tuple[dict[int, Act], list[Act]]:
    """Return, for the verifier, the successful reads by invocation with null as the initial value, and the adds that did not fail."""
    key_ops = get_acts_of_key(history, key)
    reads = {act.call: act._replace(given=initial) if act.given is None else act for act in key_ops if act.f == "read" and act.ok}
    return reads, [act for act in key_ops if act.f == "add" and act.outcome != FAIL]


def _violates_own_adds(anomaly: Anomaly, read: Act, adds: Sequence[Act]) -> bool:
    """Return whether the read contradicts its own process's adds, counted one by one, under the models that the anomaly rules out."""
    own = [act for act in adds if act.process == read.process]
    included = [act for act in own if act.ret < read.call]
    decided = {act.call for act in own if act.ret < read.call or (act.call > read.ret and anomaly.rules_out == ["PRAM"])}
    optional = [act for act in adds if act.call not in decided]
    included_total = sum(act.asked for act in included)
    return (
        not included_total + sum(min(act.asked, 0) for act in optional)
        <= read.given
        <= included_total + sum(max(act.asked, 0) for act in optional)
    )
