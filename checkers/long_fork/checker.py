"""Sort the reads of each group of keys by the number of writes they see, and compare neighbours. See the package docstring."""

from __future__ import annotations

import math
from collections.abc import Hashable, Iterable, Sequence
from functools import cache, partial
from itertools import pairwise
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.findings import Findings, find_models_ruled_out
from splitbrain.checkers.long_fork import ABORTED, FORK, GARBAGE
from splitbrain.checkers.models import weakest
from splitbrain.checkers.options import validate_options
from splitbrain.checkers.samples import take_sample
from splitbrain.checkers.transactions.initial_value import InitialValueOption
from splitbrain.checkers.transactions.txns import READ, UNSEEN, WRITE, Txn, format_value, read_register_txns, to_json_value
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History


class Read(NamedTuple):
    """A successful read of a group: its transaction, the requested keys, and those that it saw written."""

    txn: Txn
    keys: frozenset[Hashable]
    seen: frozenset[Hashable]


class Writes(NamedTuple):
    """The writes of a history, as key -> [(value, transaction), ...].

    by_key  the writes that may have happened
    failed  the writes that certainly did not
    """

    by_key: dict[Hashable, list[tuple[Hashable, Txn]]]
    failed: dict[Hashable, list[tuple[Hashable, Txn]]]


class LongFork(InitialValueOption):
    """Checks `txn` ops of register micro-ops, of which some write (`["w", k, 1]`) and others read all keys of a group."""

    name: ClassVar[str] = "long-fork"
    signature = signatures.REGISTER_TXNS
    options: ClassVar[dict[str, Option]] = {
        "group": Option(None, "number of keys in a group (default: as many as in the first read)", kind=int, bounds=(1, math.inf)),
        **InitialValueOption.starting,
    }
    demands: ClassVar[tuple[str, ...]] = ("group",)

    def __init__(self, group: int | None = None, initial: Any = None) -> None:
        self.initial = initial
        validate_options(LongFork.options, group=group)
        self.group = group

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. Counts are of forked neighbours, or of reads of values that were never written.

        The facts are "reads", "groups", "early" (reads that see nothing), "late" (reads that see everything) and "unknown" (groups with a
        key written twice).
        """
        sample = take_sample("long_fork", history, self.group, self.initial)
        writes, reads = self._split_writes_and_reads(self.replace_initial(read_register_txns(sample.history)))
        findings = Findings(context.expected, [GARBAGE, ABORTED, FORK])
        groups: dict[frozenset[Hashable], list[Read]] = {}
        for read in reads:
            _check_values(read, writes, findings)
            groups.setdefault(read.keys, []).append(read)
        rewritten = {key: values for key, values in writes.by_key.items() if len(values) > 1}
        ambiguous_groups = [keys for keys in groups if keys & rewritten.keys()]
        for keys, members in groups.items():
            for first_read, second_read in [] if keys & rewritten.keys() else find_forks(members):
                findings.add(FORK, _fork_models(), partial(_explain_fork, first_read, second_read))
        facts = {
            "reads": len(reads),
            "groups": len(groups),
            "early": sum(not read.seen for read in reads),
            "late": sum(read.seen == read.keys for read in reads),
            "unknown": len(ambiguous_groups),
        }
        facts = sample.correct(findings, facts)
        return self.add_initial_note(findings.verdict(facts, _unknown_reason(reads, ambiguous_groups, rewritten)))

    def _split_writes_and_reads(self, txns: Sequence[Txn]) -> tuple[Writes, list[Read]]:
        writes, reads = Writes({}, {}), []
        size = self.group
        for txn in txns:
            kinds = {mop.kind for mop in txn.mops}
            if len(kinds) > 1:
                raise _invalid_txn_error(txn, "reads and writes; here a transaction must do only one of them")
            for mop in txn.mops:
                if mop.kind == WRITE:
                    table = writes.failed if txn.outcome == FAIL else writes.by_key
                    table.setdefault(mop.key, []).append((mop.value, txn))
            if kinds != {READ}:
                continue
            keys = frozenset(mop.key for mop in txn.mops)
            size = size or len(keys)
            if len(keys) != size or len(txn.mops) != size:
                raise _invalid_txn_error(txn, f"reads {len(txn.mops)} keys; a group has {size}, and a read must request each once")
            if txn.outcome == OK:
                reads.append(Read(txn, keys, frozenset(mop.key for mop in txn.mops if mop.value not in (None, UNSEEN))))
        return writes, reads


def _invalid_txn_error(txn: Txn, problem: str) -> HistoryError:
    way_out = "a transaction must either write keys or read one group of keys; -o group=N gives the group's size"
    return HistoryError(f"op {txn.call}: the transaction {problem}", way_out=way_out)


def find_forks(reads: Iterable[Read]) -> list[tuple[Read, Read]]:
    """Return the neighbours in the sorted reads that each see a write that the other misses."""
    ordered = sorted(reads, key=lambda read: (len(read.seen), read.txn.call))  # ties by call, so that the witness is deterministic
    # The second read sees at least as many writes as the first. So if it misses one that the first sees, it also sees one
    # that the first misses.
    return [(first_read, second_read) for first_read, second_read in pairwise(ordered) if not first_read.seen <= second_read.seen]


@cache
def _fork_models() -> tuple[str, ...]:
    """Return the weakest models that a long fork violates: prefix, and those that forbid two non-adjacent rw edges in a cycle."""
    return tuple(weakest([*find_models_ruled_out("G-nonadjacent-item"), "prefix"]))


def _check_values(read: Read, writes: Writes, findings: Findings) -> None:
    for mop in read.txn.mops:
        if mop.value is None or any(value == mop.value for value, _ in writes.by_key.get(mop.key, ())):
            continue
        failed = next((txn for value, txn in writes.failed.get(mop.key, ()) if value == mop.value), None)
        type_ = GARBAGE if failed is None else ABORTED
        findings.add(type_, find_models_ruled_out(type_), partial(_explain_value, type_, read, mop.key, mop.value, failed))


def _unknown_reason(reads: Sequence[Read], ambiguous_groups: Sequence[Any], rewritten: dict[Hashable, list[tuple[Hashable, Txn]]]) -> str:
    if not reads:
        return "no read of a group succeeded"
    if ambiguous_groups:
        key, [(_, first), (_, second), *_] = next(
            (key, values) for key, values in rewritten.items() if any(key in keys for keys in ambiguous_groups)
        )
        return f"{format_value(key)} is written twice (#{first.call}, #{second.call}): seeing it proves no order"
    return "" if any(read.seen for read in reads) else "no read saw a write, so nothing was observed"


def _explain_fork(first_read: Read, second_read: Read) -> Anomaly:
    first_key, second_key = _smallest_key(first_read.seen - second_read.seen), _smallest_key(second_read.seen - first_read.seen)
    message = (
        f"read #{first_read.txn.call} sees {format_value(first_key)} written and {format_value(second_key)} not; read "
        f"#{second_read.txn.call} sees "
        f"{format_value(second_key)} written and "
        f"{format_value(first_key)} not: no single order of the two writes explains both"
    )
    witness = {"reads": [first_read.txn.call, second_read.txn.call], "keys": [to_json_value(first_key), to_json_value(second_key)]}
    return Anomaly(FORK, message, sorted(first_read.txn.ops + second_read.txn.ops), witness=witness)


def _smallest_key(keys: Iterable[Hashable]) -> Hashable:
    return min(keys, key=lambda key: (type(key).__name__, format_value(key)))


def _explain_value(type_: str, read: Read, key: Hashable, value: Hashable, failed: Txn | None) -> Anomaly:
    why = "that was never written" if failed is None else f"the write of that (#{failed.call}) failed"
    message = f"read #{read.txn.call} found {format_value(value)} in {format_value(key)}, but {why}"
    ops = sorted(read.txn.ops + (failed.ops if failed is not None else []))
    return Anomaly(type_, message, ops, key=to_json_value(key), witness={"reads": [read.txn.call], "value": to_json_value(value)})


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether each quoted read sees a write that the other misses or, for a single read, no valid write has its value."""
    txns = {txn.call: txn for txn in read_register_txns(history)}
    reads = [{format_value(mop.key) + type(mop.key).__name__: mop.value for mop in txns[call].mops} for call in anomaly.witness["reads"]]
    if not all(txns[call].outcome == OK for call in anomaly.witness["reads"]):
        return False
    if anomaly.type == FORK:
        first_key, second_key = (typed_key_name(key) for key in anomaly.witness["keys"])
        first_read, second_read = reads
        return (
            first_read[first_key] is not None
            and first_read[second_key] is None
            and second_read[first_key] is None
            and second_read[second_key] is not None
        )
    key = typed_key_name(anomaly.key)
    failure_flags = {
        txn.outcome == FAIL
        for txn in txns.values()
        for mop in txn.mops
        if mop.kind == WRITE and typed_key_name(to_json_value(mop.key)) == key and mop.value == reads[0][key]
    }
    # An aborted read needs writes of the value that all failed; a garbage read needs there to be no write of it.
    return reads[0][key] is not None and failure_flags == ({True} if anomaly.type == ABORTED else set())


def typed_key_name(key: Any) -> str:
    """Return a unique name for a key, made of its JSON text and type."""
    from splitbrain.checkers.transactions.txns import to_hashable

    return format_value(to_hashable(key)) + type(to_hashable(key)).__name__
