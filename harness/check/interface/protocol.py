"""The checker protocol: a pure function from a history to a verdict.

A checker uses no I/O, clock or cluster, so the same history always gets the same verdict. Workloads and stored runs refer to checkers by
name and options.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, ClassVar, NamedTuple, Protocol

import msgspec

from splitbrain.harness.check.timeline.node_changes import list_remaining_servers
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.decisions.behind import list_application_nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.status import StatusSample
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.history.seen import Seen
from splitbrain.harness.store.assertions import AssertionRecord
from splitbrain.harness.store.logs import ServiceLines
from splitbrain.harness.store.records import Records


class Otherwise(NamedTuple):
    """An alternative to an assumption that a finding may depend on: the `options` that select it, and an explanation (`says`).

    `concerns`, if given, has the indices of the ops on which it has a bearing. It explains no anomaly that lacks all of them.
    `bears_on`, if given, has the only anomalies that it may explain, which is more exact if an op uses several keys.
    """

    options: Mapping[str, Any]
    says: str
    concerns: frozenset[int] | None = None
    bears_on: Sequence[Anomaly] | None = None

    def may_explain(self, anomaly: Anomaly) -> bool:
        """Return whether the assumption has a bearing on this anomaly."""
        if self.concerns is not None and self.concerns.isdisjoint(anomaly.ops):
            return False
        return self.bears_on is None or anomaly in self.bears_on


class Model(msgspec.Struct):
    """A kind of history, as named by `--as`: its default consistency model, its checkers, and how it is recognised.

    A checker's module declares its models by name:

        MODELS = {"queue": Model("linearizable", [CheckerSpec("queue")], own=frozenset({"enqueue"}))}

    by_sessions    the default consistency model if only the order within each session is known; "" means `consistency`
    of_sessions    the checkers of such a history; empty means `checkers`
    own            operation names (`f`) unique to this model: one identifies it, provided all other names are among `words`
    words          all operation names that it allows; empty allows any
    reads          read-only operations besides read and get: a history with only these and no results shows nothing
    fits           a test on the values of a history, for when the names are not enough to recognise it
    never_guessed  the model must be named explicitly, since its operations do not hold all that its checker needs
    reads_alone    reads are compared with each other, so they can show an anomaly without any write
    rivals         if it was guessed, the models to try on an invalid history: name -> a condition such as "if it has no order"
    stricter       likewise for a valid history
    takes_models   its checkers also accept a user's model of an object, as their option `model`
    instead        if it was guessed: instead(history, expected) names a model that can decide that consistency model, or is ""
    of_models      if it has no default consistency model: the checkers to use when one is named; empty means `checkers`
    """

    consistency: str
    checkers: list[CheckerSpec]
    by_sessions: str = ""
    of_sessions: list[CheckerSpec] = []
    own: frozenset[str] = frozenset()
    words: frozenset[str] = frozenset()
    reads: frozenset[str] = frozenset()
    fits: Callable[[Seen], bool] | None = None
    never_guessed: bool = False
    reads_alone: bool = False
    takes_models: bool = False
    rivals: dict[str, str] = {}
    stricter: dict[str, str] = {}
    instead: Callable[[History, str], str] | None = None
    of_models: list[CheckerSpec] = []

    def specs(self, by_sessions: bool, expected: str) -> list[CheckerSpec]:
        """Return the checkers for a history that is expected to satisfy the consistency model `expected`.

        If there are several, those whose class has a `decides(expected)` that returns False are left out, unless that leaves none.
        """
        specs = (self.of_sessions if by_sessions else []) or (self.of_models if expected else []) or self.checkers
        deciding = [spec for spec in specs if getattr(find("checkers", spec.name), "decides", lambda _: True)(expected)]
        return (deciding or specs) if len(specs) > 1 else specs


@cache
def known_models() -> dict[str, Model]:
    """Return all registered models by their names for `--as`."""
    models: dict[str, Model] = {}
    for name in list_registered("models"):
        models.update(find("models", name))
    return models


class Phase(msgspec.Struct):
    """One phase of a run: healthy, fault, heal, settle or final. Times are in ns since the start of the run."""

    name: str
    start: int
    end: int


class CheckContext(msgspec.Struct, dict=True):
    """What a checker knows beyond the history. For a file, all fields but `expected`, `is_printed` and the limits are empty.

    expected  the promised consistency model (a name in elle_models.tsv)
    nodes     the names of the nodes that clients talk to
    phases    the run's phases in order
    requires  the minimum numbers of successes that the workload declared
    faults    the requested kinds of fault: {"partition": {"possible": True, "why": ""}}
    events    the run's events (events.jsonl), in order; for faults, primaries and the nodes' states, ask `get_timeline`
    is_run    False for a file given to `check`
    logs      node -> file -> lines; each file is read on access
    is_printed  the file is a history.txt or a jepsen.log, which cannot mark final reads
    read_only   the workload's operations that change nothing
    max_outage  the option --max-outage, or ""; likewise `max_latency` and `max_loss`
    statuses    the samples of `Target.node_status`, in `records`
    assertions  what the nodes reported through an Antithesis SDK, in `records`
    service_lines  finds what the services logged at some time, without reading whole files
    """

    expected: str = ""
    nodes: list[str] = []
    phases: list[Phase] = []
    requires: list[Require] = []
    faults: dict[str, dict[str, Any]] = {}
    events: list[dict[str, Any]] = []
    is_run: bool = False
    require_faults: bool = False
    logs: Mapping[str, Mapping[str, Sequence[str]]] = {}
    is_printed: bool = False
    read_only: frozenset[str] = frozenset({"read"})
    max_outage: str = ""
    statuses: Records[StatusSample] = msgspec.field(default_factory=lambda: Records([]))
    assertions: Records[AssertionRecord] = msgspec.field(default_factory=lambda: Records([]))
    service_lines: ServiceLines | None = None
    max_latency: str = ""
    max_loss: str = ""

    @property
    def log(self) -> Events:
        """The events as typed records. They are decoded once, and again only if `events` has changed."""
        log: Events | None = vars(self).get("_log")
        if log is None or vars(self)["_decoded"] is not self.events or len(log) != len(self.events):
            log = Events.of(self.events)
            vars(self).update(_log=log, _decoded=self.events)
        return log

    def get_timeline(self, history: History) -> Timeline:
        """Return the run's faults, primaries and node states. It is built once, and again only for other ops or events."""
        timeline: Timeline | None = vars(self).get("_timeline")
        if timeline is None or not timeline.is_built_from(history, self.log):
            timeline = vars(self)["_timeline"] = Timeline(history, self.log, self.nodes)
        return timeline

    @property
    def servers(self) -> list[str]:
        """The nodes that hold the data: those that clients talk to, unless these are an application with a database behind it."""
        return list_remaining_servers(self.log) if list_application_nodes(self.log) else self.nodes

    @property
    def unfinished(self) -> bool:
        """True for a run that is still going or was killed. It has no final reads, so missing data may only be late."""
        return self.is_run and not any(phase.name == "final" for phase in self.phases)


class Checker(Protocol):
    """A checker: it is constructed from JSON options and gives a verdict on a history.

    The module that registers it may declare the following, which is read without loading the class:

    MODELS  its models: name for `--as` -> Model
    RUNS    the runs that it checks in addition to the workload's checkers: "load" (with clients), "directed" (step by step),
            "status" (with samples of the nodes' status) or "assertions" (in which nodes reported some)
    REPORT  formats its statistics: REPORT(facts, in_full) -> lines; in_full if it was requested by name, and on a run's page
    THINGS  nouns for what it counts at the end of a run: AtEnd.of -> (singular, plural)
    MEANS   its anomalies in plain words: type -> a lower-case sentence, "an order appeared that nobody had made"

    Attributes of the class:

    name          a stable name, its key in results.json
    options       the constructor keywords that users may set with `-o name=value`: name -> Option
    signature     the argument and result that each operation may have (signature.py); any other history gets the verdict `unknown`
    otherwise     if the verdict rests on assumptions: otherwise(history, verdict) yields an `Otherwise` for each one in doubt
    name_unprinted  name_unprinted(history, verdict) names the fields that history.txt and jepsen.log lack and the verdict needs, or is ""
    demands       the options that require more than the promised model
    shrinks_like  the name of a checker whose histories are shrunk in the same way, for `explain --minimize`
    """

    name: ClassVar[str]

    def __init__(self, **options: Any) -> None: ...

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict on a history. If this raises, the verdict is `unknown`, with the exception as the reason."""
        ...
