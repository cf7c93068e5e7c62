"""The fault protocol: how a kind of fault is sampled, injected and healed.

Schedules, coverage and reports handle all faults through this interface. An outcome reports only what the fault backend (`FaultPlane`) has
verified.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any, ClassVar, NamedTuple, Protocol

import msgspec

from splitbrain.harness.core.decisions.node_roles import list_controllers
from splitbrain.harness.core.decisions.readiness import await_node
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Cluster
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.optional import Defaults, with_defaults
from splitbrain.harness.core.protocols.points import Hit
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.records.conditions import FaultCondition
from splitbrain.harness.core.settings.options import DECLARATION_HINT, Option, get_options
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.removed_members import reject_removed_members
from splitbrain.harness.core.util.user_code import call_hook, describe_hook_bug


class Outcome(msgspec.Struct):
    """The result of injecting or healing a fault.

    result    "injected" (verified to be in effect), "skipped" (not attempted), "failed" (attempted, not in effect), "healed", "unknown"
    why       the reason for skipped, failed or unknown
    evidence  JSON from the fault backend: mechanism, pairs or nodes, in_place (verified); for a heal: exercised
    """

    result: str
    why: str = ""
    evidence: Mapping[str, Any] = {}

    @property
    def op_type(self) -> str:
        """The type of the nemesis operation: ok if injected or healed, fail if skipped or failed, info if unknown."""
        return {"injected": "ok", "healed": "ok", "unknown": "info"}.get(self.result, "fail")


class Running(NamedTuple):
    """The running system under test, for faults that need it: rolling restart, upgrade, membership."""

    target: Target
    cluster: Cluster
    access: Callable[[str], Access]

    @property
    def names(self) -> list[str]:
        """The names of all nodes."""
        return [node.name for node in self.cluster.nodes]

    @property
    def roles(self) -> dict[str, str]:
        """The role of each node."""
        return {node.name: node.role for node in self.cluster.nodes}

    async def serves(self, node: str, limit_s: float) -> str:
        """Wait until the node serves requests. Return "", or its last response if the time limit passes."""
        return await await_node(self.target, self.cluster, self.access(node), limit_s)

    async def find_missing_data(self, node: str, limit_s: float) -> str | None:
        """Return a description of what data the node is still missing, or None if it has caught up."""
        try:
            return await asyncio.wait_for(call_hook(self.target.in_sync, self.access(node)), limit_s)
        except Exception as error:  # whatever the target's hook raises, the node is not known to have caught up
            return describe_hook_bug("in_sync", error) or str(error) or name_error(error)


class View(NamedTuple):
    """What a fault knows about the run when it is injected.

    Several fields concern size selectors, which choose nodes by number ("one", "majority") instead of by name.

    nodes, roles  the names of all nodes, and the role of each
    primaries     returns the nodes that claim to be primary
    rng           seeded from the plan
    failover_s    T, the time that the target needs for a failover
    struck        name of a schedule line -> the nodes that it affected last
    running       the system under test, if there is a target
    together      groups of nodes that share a network or process namespace; size selectors count each group as one node
    linkless      nodes whose links cannot be broken; for link faults, size selectors count them only if there are no others
    apart         nodes that size selectors skip, so they can only be selected by name
    cluster       the cluster that the nodes run on
    backends      returns the nodes in `apart` that client-facing nodes connect to; size selectors do not skip these
    hit           the call at which a thread is held, if the fault is injected at a crash point
    claim_ranks   returns claimant -> a number that is higher for a newer primary, and negative for a deposed one
    poll_problem  returns why `primaries` may have missed one, or ""
    stopped       returns the nodes that a fault keeps without a process; size selectors avoid them if the new fault needs one
    logs          the run's folder with the nodes' logs
    report_under_way  an injection that does its work before it returns calls this once that has begun, so that other lines can overlap
                  it. If it takes the nodes in turn, it passes those that have just gone down
    """

    nodes: Sequence[str]
    roles: Mapping[str, str]
    primaries: Callable[[], Awaitable[Sequence[str]]]
    rng: Random
    failover_s: float
    struck: Mapping[str, Sequence[str]] = {}
    running: Running | None = None
    together: Sequence[Sequence[str]] = ()
    linkless: frozenset[str] = frozenset()
    apart: frozenset[str] = frozenset()
    cluster: Cluster | None = None
    backends: Callable[[], Collection[str]] = frozenset
    hit: Hit | None = None
    claim_ranks: Callable[[], Mapping[str, int]] = dict
    poll_problem: Callable[[], str] = str
    stopped: Callable[[], Collection[str]] = frozenset
    logs: Path | None = None
    report_under_way: Callable[[Sequence[str]], None] = lambda stopped: None

    @property
    def spared(self) -> frozenset[str]:
        """The nodes that can only be selected by name."""
        return self.apart.difference(self.backends())

    @property
    def controllers(self) -> list[str]:
        """The target's nodes that hold no data."""
        return [] if self.running is None else list_controllers(self.running.target, self.running.cluster)

    @property
    def proxies(self) -> list[str]:
        """With --via, the entry point and the proxies behind it. They are the servers' clients."""
        entry = self.cluster.entry_point if self.cluster is not None else None
        return list(entry.proxies) if entry is not None else []

    def of(self, cluster: Cluster) -> View:
        """Return a copy of the view with this cluster and its information about shared namespaces."""
        return self._replace(
            together=cluster.together, linkless=frozenset(cluster.linkless), apart=frozenset(cluster.apart), cluster=cluster
        )


class FaultDefaults(Defaults, Protocol):
    """The optional members of a `Fault`, which describes them."""

    consequences: ClassVar[Sequence[Consequence]] = (Consequence.UNKNOWN,)
    impact: ClassVar[Impact | None] = None
    provokes: ClassVar[Sequence[FaultCondition]] = ()
    instant: ClassVar[bool] = False
    long: ClassVar[bool] = False
    everywhere: ClassVar[bool] = False
    of_clients: ClassVar[bool] = False
    sides: ClassVar[Sequence[str]] = ()
    fails: ClassVar[Sequence[str]] = ()
    extra_heal_s: ClassVar[float] = 0.0

    def needs(self, params: Mapping[str, Any]) -> Sequence[str]:
        return ()

    def nonsense(self, params: Mapping[str, Any]) -> str:
        return ""

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        return 0.0

    @staticmethod
    def in_turn(params: Mapping[str, Any]) -> bool:
        return False

    def get_impact(self, params: Mapping[str, Any]) -> Impact | None:
        if self.impact is not None and self.in_turn(params):
            return msgspec.structs.replace(self.impact, is_staggered=True)
        return self.impact


class Fault(FaultDefaults, Protocol):
    """A kind of fault.

    name     the registered name
    title    one line for `splitbrain list`
    options  its parameters, which schedules and `-p` set: name -> Option
    effect   the mechanism that it needs from the fault backend: links, process, pause, clock, ...

    `token` is the fault id: it identifies one injection, so that overlapping faults are healed independently.

    `consequences` is a tuple of what it can do to a node (`Consequence`). Without it, the fault counts as a danger to any existing data.

    `impact` is what it does to its nodes (`Impact`), and is recorded with each injection. Without it, the checks do not know that a node
    was down or cut off. If it depends on the parameters, define the method `get_impact(params)` instead.

    Other optional members, which are empty or False by default:

    provokes          a tuple of the conditions (conditions.py) that the fault is meant to bring about
    instant           True if it is complete when `inject` returns, so that there is nothing to heal
    long              True if random schedules should let it last long, so that other faults overlap it
    everywhere        True if it applies to all nodes when none is selected
    of_clients        True if its parameter `pairs` may name clients
    sides             the values of its parameter `shape` that select the nodes themselves
    fails             if it makes a system call fail: the calls before which it can be injected
    extra_heal_s      how much longer than the usual minute `heal` may take
    needs(params)     the effects that it needs besides `effect`
    nonsense(params)  why these values, each of them valid, cannot be combined
    in_turn(params)   for a fault that restarts nodes within its own operation: whether they go down one after the other
    count_extra_seconds(params, view)  how much longer than the usual minute `inject` may take
    """

    name: ClassVar[str]
    effect: ClassVar[str]
    title: ClassVar[str]
    options: ClassVar[Mapping[str, Option]] = {}
    params: ClassVar[Mapping[str, Any]] = {}  # parameter -> default; derived from `options`

    def __init_subclass__(cls, **arguments: Any) -> None:
        super().__init_subclass__(**arguments)
        if "options" in vars(cls):
            cls.params = _get_defaults(cls)

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Return a random (node selector, params), for schedules generated from `--nemesis`."""
        ...

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Inject the fault on `targets`, the names of the selected nodes."""
        ...

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Undo the injection with this fault id. A second call does nothing."""
        ...


def load_fault_class(name: str) -> type[Fault]:
    """Return the fault's class, given its registered name, file or module."""
    found = find("faults", name)
    reject_removed_members(found, dict.fromkeys(("choices", "ranges", "times"), DECLARATION_HINT))
    cls: type[Fault] = with_defaults(found, FaultDefaults)
    defaults = _get_defaults(cls)
    if getattr(cls, "params", defaults) != defaults:
        raise UsageError(f"the fault {name} has `params` that its `options` do not declare", way_out=DECLARATION_HINT)
    return cls


def _get_defaults(fault: type[Fault]) -> dict[str, Any]:
    return {name: option.default for name, option in get_options(fault).items()}
