"""Verdicts: valid, unknown or invalid, with a witness for each anomaly that can be checked by hand.

Checkers create verdicts, results.json stores them, and reports show them. Verdicts combine to the worst one, in the order true < unknown <
false. The classes' docstrings are part of the JSON Schema of results.json.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from typing import Any, Literal

import msgspec

from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.secrets.masking import mask_distinctive
from splitbrain.harness.core.verdicts.fault_costs import Burst
from splitbrain.harness.core.verdicts.write_doubts import CONFLICT, EXPIRY

Valid = bool | Literal["unknown"]
SCHEMA_VERSION = 1
HINT_SEPARATOR = ". hint: "  # in the reason of a verdict, between the problem and what to do about it
OTHER_REASON = "other"  # the code of a reason that was given as a plain string
CUT_SHORT = "cut-short"  # that of a run that ended early
ALLOWED_ANOMALIES = "allowed-anomalies"  # that of a valid verdict's list of the anomalies that its model permits
LAST_READS_ONLY = "last-reads-only"  # the code of the reason that a set's earlier reads were not checked
SERVING, ROLE = "serving", "role:"  # values of `Downtime.of`; ROLE is a prefix


class Downtime(msgspec.Struct, omit_defaults=True):
    """An interval in which all nodes of a group were down at once.

    nodes   the group
    to_s    None if they stayed down until the end
    of      which group it is: "" the whole cluster, "serving" the nodes that clients talk to, "role:db" those of a role
    moment  True if it was only at some moment between the two times (one op killed and restarted the nodes)
    faults  the indices of the invocations of the faults that caused it
    """

    nodes: list[str]
    from_s: float
    to_s: float | None
    of: str = ""
    moment: bool = False
    faults: list[int] = []

    def text(self) -> str:
        """Format the downtime: `all 3 nodes were down at once from 12.1 s to 13.0 s`."""
        kind = f"{self.of.removeprefix(ROLE)} node" if self.of.startswith(ROLE) else "node"
        which = " that clients talk to" if self.of == SERVING else ""
        many = len(self.nodes) > 1
        who = f"all {len(self.nodes)} {kind}s{which} were down at once" if many else f"{self.nodes[0]}, the only {kind}{which}, was down"
        until = "the end" if self.to_s is None else f"{self.to_s:.1f} s"
        return f"{who} {'for a moment between' if self.moment else 'from'} {self.from_s:.1f} s {'and' if self.moment else 'to'} {until}"


class Wrote(msgspec.Struct):
    """A line of a node's service log, possibly shortened, with the time at which the controller received it."""

    node: str
    at_s: float
    text: str


class Episode(msgspec.Struct, omit_defaults=True):
    """An episode of the schedule, as it was played once. `faults` are those that had begun by the moment in question, in order.

    `places` maps those of them that came at a crash point to that point.
    """

    name: str
    from_s: float
    to_s: float | None
    faults: list[str]
    places: dict[str, str] = {}


class Happened(msgspec.Struct, omit_defaults=True):
    """What happened between two moments of a run.

    all_down   when all nodes were down at once
    faults     the faults that could act then, most likely cause first
    others     the number of further faults
    kinds      the kinds of all these faults
    primaries  changes of the primary: {"at_s", "before": [nodes], "now": [nodes], "since_s": since when the former were primary,
               "held": how many entries each node held then, if known}
    wrote      relevant lines of the nodes' logs, most relevant first
    earlier    if no fault was in effect: the last one before, whose effects may have lasted
    lost_last  if all nodes were down: true if the lost writes were the last before that, false if later writes survived it; else null
    episodes   the episodes of these faults, most likely cause first; if there was none, the last one before
    beside     if there are `episodes`: the faults in effect that belong to none
    """

    all_down: list[Downtime] = []
    faults: list[str] = []
    others: int = 0
    kinds: list[str] = []
    primaries: list[dict[str, Any]] = []
    wrote: list[Wrote] = []
    earlier: str = ""
    lost_last: bool | None = None
    episodes: list[Episode] = []
    beside: list[str] = []

    def __bool__(self) -> bool:
        return bool(self.all_down or self.faults or self.primaries)


class Primaries(msgspec.Struct):
    """A time when more nodes than the `usual` number claimed to be primary. `to_s` is None if no later poll showed a change."""

    nodes: list[str]
    from_s: float
    to_s: float | None
    usual: int = 1


class Staleness(msgspec.Struct):
    """How far reads were behind. A read is stale if it misses a write that was acknowledged before it began.

    reads  how many succeeded
    stale  how many of them were stale
    max_s  the greatest age of a missed write when the read began; 0 if none was stale
    """

    reads: int
    stale: int
    max_s: float


class Shrank(msgspec.Struct):
    """An interval in which nodes lost entries. `nodes` maps each to its numbers of entries at the first and the second time."""

    between_s: tuple[float, float]
    nodes: dict[str, tuple[int, int]]


class Occasion(msgspec.Struct):
    """Lost items that were acknowledged in a row.

    happened  what happened in their window
    later     how many more faults began before a read missed them
    """

    count: int
    acknowledged_s: tuple[float, float]
    happened: Happened
    later: int


class Loss(msgspec.Struct, omit_defaults=True):
    """A group of lost items that may all have disappeared at one moment.

    acknowledged_s  when the first and the last of them were acknowledged
    between_s       if all disappeared at one moment, it lies between these times; at the second they are missing.
                    In a run, the second is never before the last acknowledgement
    by              node -> how many of them it acknowledged
    ops             the positions of these four moments
    seen            whether a read showed all of them at the start of `between_s`; otherwise each existed at least when acknowledged
    bursts          the stretches in which they were acknowledged

    Only for runs:

    first_missed_s  if items were still being lost after a read had missed the first ones: the time of that read
    shrank          when nodes' entry counts dropped, the largest drop first
    candidates      the injections of the faults that could have destroyed them, the likeliest first; null if that was not examined
    may_need_no_fault  no read shows that they were stored, and no fault met them or they were lost throughout the load
    happened        these faults, and what else happened in `between_s`
    during          the faults that were in effect at every one of their acknowledgements
    since           the faults that began in the second before the first acknowledgement
    after           other faults on the nodes that acknowledged them, in effect while they were pending or just before; the latest first
    occasions       if reads do not tell which of several faults destroyed them: one entry for all of them
    """

    count: int
    acknowledged_s: tuple[float, float]
    between_s: tuple[float, float]
    by: dict[str, int] = {}
    ops: list[int] = []
    seen: bool = False
    shrank: list[Shrank] = []
    happened: Happened = msgspec.field(default_factory=Happened)
    during: list[str] = []
    since: list[str] = []
    after: list[str] = []
    bursts: list[Burst] = []
    occasions: list[Occasion] = []
    candidates: list[int] | None = None
    may_need_no_fault: bool = False
    first_missed_s: float | None = None

    @property
    def noticed_s(self) -> float:
        """When a read first missed some of the items."""
        return self.between_s[1] if self.first_missed_s is None else self.first_missed_s


class Tally(msgspec.Struct):
    """`of` some violations, how many arose `before` the first fault, and `during` each kind of fault; "" counts those without one."""

    of: int
    before: int
    during: dict[str, int]


class Example(msgspec.Struct, omit_defaults=True):
    """The earliest of the reported violations: when it arose, and what happened then.

    between_s  the state was correct at the first time and wrong at the second; the first is None if nothing shows it correct
    during     kind of fault -> how many of the reported violations arose while one was in effect; "" counts those without a fault
    of         how many reported violations were examined
    before     how many of them arose before the first fault began (later, even a healed fault may have had effects)
    later_kinds  the kinds of fault that were first injected only after most of them
    tally      the same counts with the violations that were not kept as examples, if their checker has dated those too
    """

    type: str
    between_s: tuple[float | None, float]
    kind: str | None = None
    key: Any = None
    happened: Happened = msgspec.field(default_factory=Happened)
    during: dict[str, int] = {}
    of: int = 0
    before: int = 0
    later_kinds: list[str] = []
    tally: Tally | None = None


class Known(msgspec.Struct):
    """A known finding with the same settings, faults and anomalies as a run. Its control is the same test with a safe setting.

    about    what it is, in a sentence
    change   option of the target -> its value in the control, which is valid
    source   who published it, or what documents it
    replay   if the run is the finding's own test: the arguments that turn a replay of it into the control
    control  the arguments of `splitbrain` that run the control itself
    finds    the anomaly types by which it was matched
    besides  the control's --nodes and --consistency, where they differ from the finding's
    """

    name: str
    about: str
    change: dict[str, str]
    source: str = ""
    replay: list[str] = []
    control: list[str] = []
    finds: list[str] = []
    besides: list[str] = []


class TopicLoss(msgspec.Struct):
    """The records of one topic that are not known to be present, each as the position of its acknowledgement."""

    lost: list[int]
    undecided: list[int]


class AtEnd(msgspec.Struct):
    """The final state of one kind of acknowledged item (adds, keys, ...) at the end of a history.

    of              the kind of item: a key of THINGS, built in or defined by a checker
    acknowledged    how many were acknowledged, and so had to be there at the end
    on_no_node      how many of these no final read has
    on_some_nodes   how many of these only some nodes' final reads have
    not_on          node -> how many of `on_some_nodes` it lacks
    unacknowledged  how many other items a read had shown, but a final read lacks
    late            how many were missed by a read that began after their acknowledgement, but appeared later
    late_reads      how many of all `reads` missed such an item
    late_s          how long the oldest missed item had been acknowledged by then; null if ops have no times
    nodes           the nodes that were read at the end; empty if the history names none
    unread          the nodes that did not answer every final read
    lost            when the items that are on no node disappeared
    example         one of the missing items, in a sentence, if the checker reports no `lost-write` anomalies
    behind          node -> the nodes whose final reads have something that its own lack
    part            in an assessment: the part that it is about, unless that is the leading one
    undecided       how many of `acknowledged` are known neither to be present nor to be lost
    doubts          why, and what else limits these counts
    by_topic        for a log: each topic that lost records, and which ones
    """

    of: str
    acknowledged: int = 0
    on_no_node: int = 0
    on_some_nodes: int = 0
    not_on: dict[str, int] = {}
    unacknowledged: int = 0
    late: int = 0
    late_reads: int = 0
    reads: int = 0
    late_s: float | None = None
    nodes: list[str] = []
    unread: list[str] = []
    lost: list[Loss] = []
    example: str = ""
    behind: dict[str, list[str]] = {}
    part: str = ""
    undecided: int = 0
    doubts: list[Reason] = []
    by_topic: dict[str, TopicLoss] = {}

    @property
    def is_disputed(self) -> bool:
        """Whether other evidence contradicts the final reads."""
        return any(doubt.code == CONFLICT for doubt in self.doubts)

    @property
    def may_hide_loss(self) -> bool:
        """Whether more writes may be lost than were counted."""
        return self.is_disputed or (self.undecided > 0 and any(doubt.code != EXPIRY for doubt in self.doubts))

    def add(self, must: Collection[Hashable], shown: Mapping[str, Collection[Hashable]], nodes: Sequence[str]) -> frozenset[Hashable]:
        """Count one object (a set, an account, a list), and return its items that are on no node.

        `must` holds the items that had to be there, `shown` what each node's final read returned, and `nodes` all that should have been
        read.
        """
        self.acknowledged += len(must)
        self.nodes = sorted({*self.nodes, *filter(None, shown)})
        self.unread = sorted({*self.unread, *(node for node in nodes if node not in shown)})
        present = {node: frozenset(must).intersection(elements) for node, elements in shown.items()}
        on_any_node = frozenset[Hashable]().union(*present.values())
        self.on_no_node += len(must) - len(on_any_node)
        self.on_some_nodes += len(on_any_node) - len(on_any_node.intersection(*present.values()))
        for node, elements in sorted(present.items()):
            if missing_count := len(on_any_node) - len(elements):
                self.not_on[node] = self.not_on.get(node, 0) + missing_count
        held = {node: frozenset(elements) for node, elements in shown.items()}
        for node, elements in held.items():
            if ahead := [other for other in held if not held[other] <= elements]:
                self.behind[node] = sorted({*self.behind.get(node, ()), *ahead})
        return frozenset(must) - on_any_node


class Statement(msgspec.Struct, omit_defaults=True):
    """A SQL statement with its values. `by` names the transaction or operation that sent it, and `key` is the key that it is about."""

    by: str
    text: str
    key: Any = None


class Sql(msgspec.Struct):
    """The SQL of an anomaly's operations.

    variants    those of the run's variants that these tables and statements use
    session     the settings of the sessions
    schema      the statements that create the tables
    statements  in the order in which their responses arrived
    """

    variants: list[str]
    session: str
    schema: list[str]
    statements: list[Statement]


class Scene(msgspec.Struct, omit_defaults=True):
    """On which nodes and when a violation showed.

    during      the faults that were in effect then, with the names that the schedule gave them
    after       if there were none: the one that had ended last
    candidates  the faults that could act while it arose, the likeliest cause first
    """

    nodes: list[str]
    at_s: float
    during: list[str] = []
    after: str = ""
    candidates: list[str] = []


class Anomaly(msgspec.Struct, omit_defaults=True):
    """One violation.

    type       a stable identifier: nonlinearizable, lost-write, G-single, ...
    message    one sentence that demonstrates it, with op numbers as #index
    ops        the indices of the ops that demonstrate it (positions in the file if it has no indices)
    kind       a more specific name, such as stale-read
    key        the independent key, if any
    rules_out  the consistency models that this alone rules out (names in elle_models.tsv)
    witness    the data for the verifier: the edges of a cycle, a window of ops, or an element and its reads
    allowed    the expected model allows this one, though others of its type may violate it

    Filled in by the harness after the check:

    faults     the faults that were active then, most likely cause first
    all_down   when all nodes were down at once during it
    wrote      relevant lines of the nodes' logs
    rests_on   the assumptions without which it disappears, each with the option that changes it
    failed     the invocation and completion of a failed operation that wrote the value, if no other one did
    sql        the SQL of its operations, if the run had varied SQL
    part       in an assessment: the part that has it with its `ops`, unless that is the leading one
    scene      in a run: where and when it showed
    """

    type: str
    message: str
    ops: list[int] = []
    kind: str | None = None
    key: Any = None
    rules_out: list[str] = []
    witness: dict[str, Any] = {}
    faults: list[str] = []
    all_down: list[Downtime] = []
    wrote: list[Wrote] = []
    rests_on: list[str] = []
    failed: list[int] = []
    allowed: bool = False
    sql: Sql | None = None
    part: str = ""
    scene: Scene | None = None


class Reason(msgspec.Struct, frozen=True, omit_defaults=True):
    """Why a verdict is unknown or invalid, or what a valid one does not cover.

    code      a stable identifier, such as `nothing-observed`; an anomaly's type if it describes those; `other` for a plain string
    headline  one short sentence that is true by itself
    detail    the evidence or the consequence, which does not repeat the headline
    hint      what to do about it
    """

    code: str
    headline: str
    detail: str = ""
    hint: str = ""

    def with_detail(self, detail: str) -> Reason:
        """Return a copy with this detail."""
        return msgspec.structs.replace(self, detail=detail)

    def describe(self) -> str:
        """Return the headline with the detail."""
        return f"{self.headline}: {self.detail}" if self.detail else self.headline

    def text(self) -> str:
        """Return all of it, as the field `reason` has it."""
        return add_hint(self.describe(), self.hint) if self.hint else self.describe()


def join_reasons(reasons: Iterable[Reason]) -> str:
    """Return the field `reason` that goes with these records."""
    return "; ".join(reason.text() for reason in reasons)


def reconcile_reasons(text: str, reasons: Sequence[Reason]) -> list[Reason]:
    """Return the records of a field `reason`.

    A user's checker or an earlier release sets only the text, and a checker that wraps another may replace it. It is then kept whole.
    """
    if join_reasons(reasons) == text:
        return list(reasons)
    return [Reason(OTHER_REASON, text)] if text else []


class Verdict(msgspec.Struct, omit_defaults=True):
    """The result of one checker.

    valid       True, False or "unknown"
    reason      why it is unknown, or in what sense it is valid; one sentence
    anomalies   the witnesses, worst first; their number is capped per type
    counts      anomaly type -> the total number
    not_models  the weakest consistency models that are violated ("not" in results.json)
    holds       the strongest models that still hold
    facts       statistics for the report
    broken      the types in `counts` that violate the promised model; empty means all of them
    at_end      the state of acknowledged data at the end
    reasons     `reason` as records; give either one
    spans       for the types of which `anomalies` may have only examples: the first and the last op of every one
    """

    valid: Valid
    reason: str = ""
    anomalies: list[Anomaly] = []
    counts: dict[str, int] = {}
    not_models: list[str] = []
    holds: list[str] = []
    facts: dict[str, Any] = {}
    broken: list[str] = []
    at_end: list[AtEnd] = []
    reasons: list[Reason] = []
    spans: dict[str, list[tuple[int, int]]] = {}

    def __post_init__(self) -> None:
        if self.reasons and not self.reason:
            self.reason = join_reasons(self.reasons)

    @classmethod
    def unknown(cls, code: str, headline: str, detail: str = "", hint: str = "", **fields: Any) -> Verdict:
        """Return an unknown verdict with one reason. `fields` are other fields of the verdict, such as `facts`."""
        return cls("unknown", reasons=[Reason(code, headline, detail, hint)], **fields)

    @classmethod
    def from_error(cls, code: str, error: SplitbrainError) -> Verdict:
        """Return an unknown verdict whose reason is an error's message and hint."""
        return cls.unknown(code, *(mask_distinctive(text.rstrip(". ")) for text in (error.seen, error.left, error.way_out)))

    def list_reasons(self) -> list[Reason]:
        """Return the reasons as records, even if only `reason` was set."""
        return reconcile_reasons(self.reason, self.reasons)

    def set_reasons(self, *reasons: Reason) -> None:
        """Replace both `reasons` and `reason`."""
        self.reasons, self.reason = list(reasons), join_reasons(reasons)


_RANK: dict[Valid, int] = {True: 0, "unknown": 1, False: 2}


def worst_verdict(valids: Iterable[Valid]) -> Valid:
    """Return the worst of several verdicts, or "unknown" if there are none."""
    ranked = sorted(valids, key=_RANK.__getitem__)
    return ranked[-1] if ranked else "unknown"


def add_hint(problem: str, hint: str) -> str:
    """Return the reason of an unknown verdict, whose hint the summary shows as the next step."""
    return f"{problem}{HINT_SEPARATOR}{hint}"
