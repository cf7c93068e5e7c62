"""The account of acknowledged writes: each is present, lost or undecided.

The checkers of sets, lists, queues and logs say what was acknowledged, and what each node's last final read showed. One rule then decides:

    lost       complete final reads lack it, whoever saw it earlier
    undecided  they lack it, but data was still arriving, or they are incomplete; they show it, but other evidence lacks it;
               or there are none
    present    they show it, on all nodes or on some

The result is an `AtEnd`, from which the headline, the table of costs and --max-loss take their figures.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.check.final_reads.final_state import COUNTER_AMOUNT
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.losses.loss_windows import STRICT_MODELS, find_losses
from splitbrain.harness.check.losses.moments import Gap
from splitbrain.harness.check.losses.sampled_misses import SampledMisses
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.recovery import LateWritesAwaited, WritesInDoubt
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, AtEnd, Reason, Verdict
from splitbrain.harness.core.verdicts.write_doubts import CONFLICT, EXPIRY, INCOMPLETE, WriteDoubt
from splitbrain.harness.history.history import History

NOT_READ = Reason("no-final-read", "no final read covers them")
EXPIRED = Reason(EXPIRY, "retention or compaction may have removed them")
MAYBE_TAKEN = Reason("maybe-taken", "a dequeue of unknown outcome may have taken them")
# What these doubts mean for the verdict is for the checker and the workload to say. All others rule out a valid one.
TOLERATED = (NOT_READ, EXPIRED, MAYBE_TAKEN)


class Settled(NamedTuple):
    """The items of one object that final reads lack: those that are lost, and those that are undecided because of `doubt`."""

    lost: frozenset[Hashable]
    undecided: frozenset[Hashable] = frozenset()
    doubt: Reason | None = None


class WriteAccount:
    """The account of one history. `of` names its items, as in `AtEnd`. A write is given by the position of its acknowledgement.

    With `must_agree`, no model allows the nodes' final reads to differ.
    """

    def __init__(self, of: str, history: History, context: CheckContext, must_agree: bool = False) -> None:
        self.at_end = AtEnd(of)
        self._history, self._context = history, context
        self._is_strict = context.expected in ("", *STRICT_MODELS)
        self._must_agree = must_agree or self._is_strict
        self._gaps: list[Gap] = []
        self._undecided: Counter[Reason] = Counter()
        self._samples = SampledMisses(history, context.log)
        self._has_final_reads = False
        # The run's doubts by the text of their keys; None stands for all keys.
        self._doubts: dict[str | None, Reason] = {}
        self._conflicts: dict[str | None, Reason] = {}
        for doubt in _read_doubts(context.log):
            by_key = self._conflicts if doubt.kind == CONFLICT else self._doubts
            for key in doubt.keys or [None]:
                by_key.setdefault(None if key is None else str(key), Reason(doubt.kind, doubt.says, hint=doubt.hint))
        if (wait := context.log.last(LateWritesAwaited)) and not wait.is_over:
            self._doubts.setdefault(None, Reason(CUT_SHORT, "the run ended before late data had been waited for"))

    @property
    def has_conflicts(self) -> bool:
        """Whether a write that all final reads show may yet be undecided. No fast path may then leave it out."""
        return bool(self._conflicts)

    def find_doubt(self, key: Hashable) -> Reason | None:
        """Return what the run observed that keeps a key's missing writes from being lost, or None."""
        return self._doubts.get(str(key)) or self._doubts.get(None)

    def settle(
        self,
        key: Hashable,
        writes: Mapping[Hashable, int],
        shown: Mapping[str, Collection[Hashable]],
        nodes: Sequence[str],
        doubt: Reason | None = None,
        proved_lost: Collection[Hashable] = (),
    ) -> Settled:
        """Decide the writes of one object, such as a set or a topic.

        writes       item -> its acknowledgement, for those that must be in the final reads
        shown        node -> the items of its last final read
        nodes        all that should have been read
        doubt        why the history itself shows these reads to be incomplete
        proved_lost  items that cannot arrive any more, as a log's record cannot once later ones have
        """
        self._has_final_reads = True
        doubt = self.find_doubt(key) or doubt
        conflict = None if key is None else self._conflicts.get(str(key))
        decided, undecided = frozenset(writes), frozenset[Hashable]()
        if doubt is not None:
            undecided = decided.difference(decided.intersection(*shown.values()), proved_lost)
            self.add_undecided([writes[item] for item in undecided], doubt)
            decided -= undecided
        if conflict is not None:
            disputed = decided.intersection(*shown.values())
            self.add_undecided([writes[item] for item in disputed], conflict)
            decided -= disputed
        lost = self.at_end.add(decided, shown, nodes)
        self._samples.forget(writes[item] for item in lost)
        return Settled(lost, undecided, doubt)

    def add_present(self, count: int) -> None:
        """Count writes that a fast path has found in all final reads."""
        self.at_end.acknowledged += count

    def add_lost(self, writes: Collection[int]) -> None:
        """Count writes that other reads than final ones prove lost."""
        self.at_end.acknowledged += len(writes)
        self.at_end.on_no_node += len(writes)
        self._samples.forget(writes)

    def add_undecided(self, writes: Collection[int], why: Reason, others: int = 0) -> None:
        """Count undecided writes, and `others` more that are known only by their number."""
        self.at_end.acknowledged += len(writes) + others
        self._undecided[why] += len(writes) + others
        self._samples.leave_open(writes)

    def exempt(self, writes: Iterable[int]) -> None:
        """Take note of writes that need not last, since the history removes them."""
        self._samples.forget(writes)

    def date(self, gaps: Iterable[Gap]) -> None:
        """Take note of when lost writes disappeared."""
        self._gaps += gaps

    def close(self, verdict: Verdict) -> Verdict:
        """Add the account to a checker's verdict. That is not valid while the evidence leaves a loss open."""
        at_end = self.at_end
        at_end.lost = find_losses(self._gaps, self._history, self._context)
        at_end.undecided = self._undecided.total()
        obstacles, remarks = self._list_doubts()
        at_end.doubts = [*obstacles, *remarks]
        verdict.at_end = [at_end] if at_end.acknowledged else []
        if verdict.valid is True and at_end.on_some_nodes and self._must_agree:
            lacked = format_count(at_end.on_some_nodes, "acknowledged write")
            obstacles.append(Reason(CONFLICT, f"the final reads on {', '.join(at_end.not_on)} lack {lacked} that others show"))
        if verdict.valid is not False and obstacles:
            verdict.valid, verdict.holds = "unknown", []
            verdict.set_reasons(*obstacles, *verdict.list_reasons())
        elif verdict.valid is True:
            verdict.set_reasons(*verdict.list_reasons(), *remarks)
        return verdict

    def _list_doubts(self) -> tuple[list[Reason], list[Reason]]:
        """Return the doubts that rule out a valid verdict, and those that it only has to state."""
        obstacles: list[Reason] = []
        remarks: list[Reason] = []
        for why, count in (+self._undecided).items():
            writes = format_count(self.at_end.acknowledged, "acknowledged write")
            if self.at_end.of == COUNTER_AMOUNT:
                writes = f"the acknowledged total of {self.at_end.acknowledged:,}"
            stated = Reason(why.code, f"{count:,} of {writes} {'is' if count == 1 else 'are'} undecided", why.headline, why.hint)
            (remarks if why in TOLERATED else obstacles).append(stated)
        # A conflict counts even if it names no write of the history.
        obstacles += [conflict for conflict in dict.fromkeys(self._conflicts.values()) if conflict not in self._undecided]
        if not self._has_final_reads:
            self._samples.leave_all_open()
        if unconfirmed := self._samples.describe_open():
            obstacles.append(unconfirmed)
        if returned := self._samples.describe_returned(self._is_strict):
            (obstacles if returned.code == CONFLICT else remarks).append(returned)
        return obstacles, remarks


def may_hide_loss(at_end: AtEnd) -> bool:
    """Return whether more writes may be lost than were counted."""
    return at_end.may_hide_loss


def _read_doubts(events: Events) -> Iterator[WriteDoubt]:
    yield from (event.doubt for event in events.select(WritesInDoubt))
    if events.has_damaged(WritesInDoubt):
        yield WriteDoubt(INCOMPLETE, "the run doubted its final reads, in an event that is damaged")
