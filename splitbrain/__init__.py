"""The public API, for extending Splitbrain or calling it from Python: `import splitbrain as sb`.

Only these names are public and stable. Every module below `splitbrain` is private and may move.

    a target     Target, Client, ErrorTable, Result, Definite, Indefinite, Access, Node, Site, Recipe, Wheel, Service, Option, Membership,
                 UnsweptAction,
                 Compacted; its consistency model: Promise, OBJECTS, TRANSACTIONS; detection in containers: Container, Instance, Survey;
                 connection URLs: Url, Server; a store without a server: Embedded; a setting that a verdict can blame: Risk;
                 its replication: NotLeader, Shard, SnapshotLogs, Recycling; a full disk: FullDiskActions;
                 what it says about its settings: Limitations, SettingsReport
    invariants   over the status of a target's nodes: NeverDecreases, OneVotePerTerm, OneLeaderPerTerm, SameStateAtIndex; your own: Holds,
                 HoldsOverTime; their base class: StatusInvariant
    a workload   Workload, WorkloadContext, Completion, Require, CheckerSpec, Op, on_every_node, insist; modules: capabilities, generators
    a fault      Fault, Consequence, Impact, Outcome, View, FaultPlane, ClockChange, proved, undone, Unsupported
    conditions   what a run must exercise, for a workload: Overlap, ReadAfterWrite, FinalRead; for a fault: Failover, Recovery, Progress,
                 Interruption
    a checker    Invariant, Act, Anomaly; for full control Checker, CheckContext, Timeline, History, Verdict, Model, Seen
    a format     Format, for histories in your own file format
    a report     Panel, RunData, RunFaults: what a report shows beside the verdict
    tests        run, check: the commands as functions, which return Judged; see docs/guides/pytest-and-ci.md
    scenarios    Scenario, Trial, run_scenarios: tests of an application; see docs/guides/applications.md
    errors       UsageError, SetupError: one sentence for the user, with a hint

Each name is imported when it is first used, so importing this package is fast.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from splitbrain.checkers.acts import Act as Act
    from splitbrain.checkers.invariant import Invariant as Invariant
    from splitbrain.harness.check.interface.protocol import CheckContext as CheckContext
    from splitbrain.harness.check.interface.protocol import Checker as Checker
    from splitbrain.harness.check.interface.protocol import Model as Model
    from splitbrain.harness.check.timeline.causes import RunFaults as RunFaults
    from splitbrain.harness.check.timeline.timeline import Timeline as Timeline
    from splitbrain.harness.core import generators as generators
    from splitbrain.harness.core.errors import Compacted as Compacted
    from splitbrain.harness.core.errors import Definite as Definite
    from splitbrain.harness.core.errors import Indefinite as Indefinite
    from splitbrain.harness.core.errors import NotLeader as NotLeader
    from splitbrain.harness.core.errors import SetupError as SetupError
    from splitbrain.harness.core.errors import Unsupported as Unsupported
    from splitbrain.harness.core.errors import UsageError as UsageError
    from splitbrain.harness.core.fixes import Risk as Risk
    from splitbrain.harness.core.op import Op as Op
    from splitbrain.harness.core.options import Option as Option
    from splitbrain.harness.core.protocols import capabilities as capabilities
    from splitbrain.harness.core.protocols.capabilities import Client as Client
    from splitbrain.harness.core.protocols.capabilities import ErrorTable as ErrorTable
    from splitbrain.harness.core.protocols.capabilities import Result as Result
    from splitbrain.harness.core.protocols.checker_spec import CheckerSpec as CheckerSpec
    from splitbrain.harness.core.protocols.checker_spec import Require as Require
    from splitbrain.harness.core.protocols.conditions import Failover as Failover
    from splitbrain.harness.core.protocols.conditions import FinalRead as FinalRead
    from splitbrain.harness.core.protocols.conditions import Interruption as Interruption
    from splitbrain.harness.core.protocols.conditions import Overlap as Overlap
    from splitbrain.harness.core.protocols.conditions import Progress as Progress
    from splitbrain.harness.core.protocols.conditions import ReadAfterWrite as ReadAfterWrite
    from splitbrain.harness.core.protocols.conditions import Recovery as Recovery
    from splitbrain.harness.core.protocols.consequences import Consequence as Consequence
    from splitbrain.harness.core.protocols.containers import Container as Container
    from splitbrain.harness.core.protocols.containers import Instance as Instance
    from splitbrain.harness.core.protocols.containers import Survey as Survey
    from splitbrain.harness.core.protocols.fault import Fault as Fault
    from splitbrain.harness.core.protocols.fault import Outcome as Outcome
    from splitbrain.harness.core.protocols.fault import View as View
    from splitbrain.harness.core.protocols.fault_backend import ClockChange as ClockChange
    from splitbrain.harness.core.protocols.fault_backend import FaultPlane as FaultPlane
    from splitbrain.harness.core.protocols.full_disk import FullDiskActions as FullDiskActions
    from splitbrain.harness.core.protocols.impact import Impact as Impact
    from splitbrain.harness.core.protocols.log_recycling import Recycling as Recycling
    from splitbrain.harness.core.protocols.maintenance import UnsweptAction as UnsweptAction
    from splitbrain.harness.core.protocols.promise import OBJECTS as OBJECTS
    from splitbrain.harness.core.protocols.promise import TRANSACTIONS as TRANSACTIONS
    from splitbrain.harness.core.protocols.promise import Promise as Promise
    from splitbrain.harness.core.protocols.shards import Shard as Shard
    from splitbrain.harness.core.protocols.snapshots import SnapshotLogs as SnapshotLogs
    from splitbrain.harness.core.protocols.status import Holds as Holds
    from splitbrain.harness.core.protocols.status import HoldsOverTime as HoldsOverTime
    from splitbrain.harness.core.protocols.status import NeverDecreases as NeverDecreases
    from splitbrain.harness.core.protocols.status import OneLeaderPerTerm as OneLeaderPerTerm
    from splitbrain.harness.core.protocols.status import OneVotePerTerm as OneVotePerTerm
    from splitbrain.harness.core.protocols.status import SameStateAtIndex as SameStateAtIndex
    from splitbrain.harness.core.protocols.status import StatusInvariant as StatusInvariant
    from splitbrain.harness.core.protocols.target import Access as Access
    from splitbrain.harness.core.protocols.target import Membership as Membership
    from splitbrain.harness.core.protocols.target import Node as Node
    from splitbrain.harness.core.protocols.target import Recipe as Recipe
    from splitbrain.harness.core.protocols.target import Service as Service
    from splitbrain.harness.core.protocols.target import Site as Site
    from splitbrain.harness.core.protocols.target import Target as Target
    from splitbrain.harness.core.protocols.target import Wheel as Wheel
    from splitbrain.harness.core.protocols.target_records import Limitations as Limitations
    from splitbrain.harness.core.protocols.target_records import SettingsReport as SettingsReport
    from splitbrain.harness.core.protocols.workload import Completion as Completion
    from splitbrain.harness.core.protocols.workload import Workload as Workload
    from splitbrain.harness.core.protocols.workload import WorkloadContext as WorkloadContext
    from splitbrain.harness.core.urls import Server as Server
    from splitbrain.harness.core.urls import Url as Url
    from splitbrain.harness.core.verdict import Anomaly as Anomaly
    from splitbrain.harness.core.verdict import Verdict as Verdict
    from splitbrain.harness.history.format import Format as Format
    from splitbrain.harness.history.history import History as History
    from splitbrain.harness.history.seen import Seen as Seen
    from splitbrain.harness.report.panel import Panel as Panel
    from splitbrain.harness.report.panel import RunData as RunData
    from splitbrain.harness.scenarios.scenario import Scenario as Scenario
    from splitbrain.harness.scenarios.scenario import Trial as Trial
    from splitbrain.harness.testing.calls import Judged as Judged
    from splitbrain.harness.testing.calls import check as check
    from splitbrain.harness.testing.calls import run as run
    from splitbrain.harness.testing.scenarios import run_scenarios as run_scenarios
    from splitbrain.nemeses.shared.outcomes import proved as proved
    from splitbrain.nemeses.shared.outcomes import undone as undone
    from splitbrain.targets.embedded import Embedded as Embedded
    from splitbrain.workloads.final_reads import insist as insist
    from splitbrain.workloads.final_reads import on_every_node as on_every_node

_HOME = {
    "Access": "splitbrain.harness.core.protocols.target",
    "Act": "splitbrain.checkers.acts",
    "Anomaly": "splitbrain.harness.core.verdict",
    "CheckContext": "splitbrain.harness.check.interface.protocol",
    "Checker": "splitbrain.harness.check.interface.protocol",
    "CheckerSpec": "splitbrain.harness.check.interface.protocol",
    "Client": "splitbrain.harness.core.protocols.capabilities",
    "ClockChange": "splitbrain.harness.core.protocols.fault_backend",
    "Compacted": "splitbrain.harness.core.errors",
    "Completion": "splitbrain.harness.core.protocols.workload",
    "Consequence": "splitbrain.harness.core.protocols.consequences",
    "Impact": "splitbrain.harness.core.protocols.impact",
    "Container": "splitbrain.harness.core.protocols.containers",
    "Definite": "splitbrain.harness.core.errors",
    "Embedded": "splitbrain.targets.embedded",
    "ErrorTable": "splitbrain.harness.core.protocols.capabilities",
    "Failover": "splitbrain.harness.core.protocols.conditions",
    "Fault": "splitbrain.harness.core.protocols.fault",
    "FaultPlane": "splitbrain.harness.core.protocols.fault_backend",
    "FinalRead": "splitbrain.harness.core.protocols.conditions",
    "Format": "splitbrain.harness.history.format",
    "FullDiskActions": "splitbrain.harness.core.protocols.full_disk",
    "History": "splitbrain.harness.history.history",
    "Holds": "splitbrain.harness.core.protocols.status",
    "HoldsOverTime": "splitbrain.harness.core.protocols.status",
    "Indefinite": "splitbrain.harness.core.errors",
    "Instance": "splitbrain.harness.core.protocols.containers",
    "Interruption": "splitbrain.harness.core.protocols.conditions",
    "Invariant": "splitbrain.checkers.invariant",
    "Judged": "splitbrain.harness.testing.calls",
    "UnsweptAction": "splitbrain.harness.core.protocols.maintenance",
    "Limitations": "splitbrain.harness.core.protocols.target_records",
    "SettingsReport": "splitbrain.harness.core.protocols.target_records",
    "Membership": "splitbrain.harness.core.protocols.target",
    "Model": "splitbrain.harness.check.interface.protocol",
    "NeverDecreases": "splitbrain.harness.core.protocols.status",
    "Node": "splitbrain.harness.core.protocols.target",
    "OBJECTS": "splitbrain.harness.core.protocols.promise",
    "OneLeaderPerTerm": "splitbrain.harness.core.protocols.status",
    "OneVotePerTerm": "splitbrain.harness.core.protocols.status",
    "NotLeader": "splitbrain.harness.core.errors",
    "Op": "splitbrain.harness.core.op",
    "Option": "splitbrain.harness.core.options",
    "Outcome": "splitbrain.harness.core.protocols.fault",
    "Overlap": "splitbrain.harness.core.protocols.conditions",
    "Panel": "splitbrain.harness.report.panel",
    "Progress": "splitbrain.harness.core.protocols.conditions",
    "Promise": "splitbrain.harness.core.protocols.promise",
    "ReadAfterWrite": "splitbrain.harness.core.protocols.conditions",
    "Recipe": "splitbrain.harness.core.protocols.target",
    "Recycling": "splitbrain.harness.core.protocols.log_recycling",
    "Recovery": "splitbrain.harness.core.protocols.conditions",
    "Require": "splitbrain.harness.check.interface.protocol",
    "Result": "splitbrain.harness.core.protocols.capabilities",
    "Risk": "splitbrain.harness.core.fixes",
    "RunData": "splitbrain.harness.report.panel",
    "RunFaults": "splitbrain.harness.check.timeline.causes",
    "Timeline": "splitbrain.harness.check.timeline.timeline",
    "SameStateAtIndex": "splitbrain.harness.core.protocols.status",
    "Scenario": "splitbrain.harness.scenarios.scenario",
    "Seen": "splitbrain.harness.history.seen",
    "Server": "splitbrain.harness.core.urls",
    "Service": "splitbrain.harness.core.protocols.target",
    "SetupError": "splitbrain.harness.core.errors",
    "Shard": "splitbrain.harness.core.protocols.shards",
    "Site": "splitbrain.harness.core.protocols.target",
    "SnapshotLogs": "splitbrain.harness.core.protocols.snapshots",
    "StatusInvariant": "splitbrain.harness.core.protocols.status",
    "Survey": "splitbrain.harness.core.protocols.containers",
    "TRANSACTIONS": "splitbrain.harness.core.protocols.promise",
    "Target": "splitbrain.harness.core.protocols.target",
    "Trial": "splitbrain.harness.scenarios.scenario",
    "Unsupported": "splitbrain.harness.core.errors",
    "Url": "splitbrain.harness.core.urls",
    "UsageError": "splitbrain.harness.core.errors",
    "Verdict": "splitbrain.harness.core.verdict",
    "View": "splitbrain.harness.core.protocols.fault",
    "Wheel": "splitbrain.harness.core.protocols.target",
    "Workload": "splitbrain.harness.core.protocols.workload",
    "WorkloadContext": "splitbrain.harness.core.protocols.workload",
    "capabilities": "splitbrain.harness.core.protocols.capabilities",
    "check": "splitbrain.harness.testing.calls",
    "generators": "splitbrain.harness.core.generators",
    "insist": "splitbrain.workloads.final_reads",
    "on_every_node": "splitbrain.workloads.final_reads",
    "proved": "splitbrain.nemeses.shared.outcomes",
    "run": "splitbrain.harness.testing.calls",
    "run_scenarios": "splitbrain.harness.testing.scenarios",
    "undone": "splitbrain.nemeses.shared.outcomes",
}
_MODULES = ("capabilities", "generators")

__all__ = sorted(_HOME)  # noqa: PLE0605 (a list of literals is not possible here: one table is the decision)


def __getattr__(name: str) -> Any:
    if name not in _HOME:
        raise AttributeError(f"splitbrain has no public name {name!r}; it has {', '.join(__all__)}")
    module = import_module(_HOME[name])
    return module if name in _MODULES else getattr(module, name)


def __dir__() -> list[str]:
    return __all__
