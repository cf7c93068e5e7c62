"""The public names, for people who extend Splitbrain or call it from Python: `import splitbrain as sb`.

Why it exists  a user's file needs only this import, and these names are stable. By purpose:

    a target     Target, Client, ErrorTable, Result, Definite, Indefinite, Access, Node, Site, Recipe, Wheel, Service, Option, Membership,
                 Compacted
    a workload   Workload, WorkloadContext, Completion, Require, CheckerSpec, Op, on_every_node, insist; modules: capabilities, generators
    a fault      Fault, Outcome, View, FaultPlane, ClockChange, proved, undone, Unsupported
    conditions   what a run must exercise, of a workload: Overlap, ReadAfterWrite, FinalRead; of a fault: Failover, Recovery, Progress,
                 Interruption
    a checker    Invariant, Act, Anomaly; for full control Checker, CheckContext, History, Verdict, Model, Seen
    a format     Format, for histories in a form of your own
    a report     Panel, RunData: what a report shows beside the verdict
    tests        run, check: the commands as functions, which return Judged; docs/test-your-project.md
    errors       UsageError, SetupError: one sentence for the user, with a way out

Relies on      lazy loading: importing this loads no other package until a name is used.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from splitbrain import forwarding

if TYPE_CHECKING:
    from splitbrain.checkers.acts import Act as Act
    from splitbrain.checkers.invariant import Invariant as Invariant
    from splitbrain.harness import capabilities as capabilities
    from splitbrain.harness import generators as generators
    from splitbrain.harness.capabilities import Client as Client
    from splitbrain.harness.capabilities import ErrorTable as ErrorTable
    from splitbrain.harness.capabilities import Result as Result
    from splitbrain.harness.checker import CheckContext as CheckContext
    from splitbrain.harness.checker import Checker as Checker
    from splitbrain.harness.checker import Model as Model
    from splitbrain.harness.checker_spec import CheckerSpec as CheckerSpec
    from splitbrain.harness.checker_spec import Require as Require
    from splitbrain.harness.conditions import Failover as Failover
    from splitbrain.harness.conditions import FinalRead as FinalRead
    from splitbrain.harness.conditions import Interruption as Interruption
    from splitbrain.harness.conditions import Overlap as Overlap
    from splitbrain.harness.conditions import Progress as Progress
    from splitbrain.harness.conditions import ReadAfterWrite as ReadAfterWrite
    from splitbrain.harness.conditions import Recovery as Recovery
    from splitbrain.harness.errors import Compacted as Compacted
    from splitbrain.harness.errors import Definite as Definite
    from splitbrain.harness.errors import Indefinite as Indefinite
    from splitbrain.harness.errors import SetupError as SetupError
    from splitbrain.harness.errors import Unsupported as Unsupported
    from splitbrain.harness.errors import UsageError as UsageError
    from splitbrain.harness.fault import Fault as Fault
    from splitbrain.harness.fault import Outcome as Outcome
    from splitbrain.harness.fault import View as View
    from splitbrain.harness.history.format import Format as Format
    from splitbrain.harness.history.history import History as History
    from splitbrain.harness.history.seen import Seen as Seen
    from splitbrain.harness.op import Op as Op
    from splitbrain.harness.options import Option as Option
    from splitbrain.harness.plane import ClockChange as ClockChange
    from splitbrain.harness.plane import FaultPlane as FaultPlane
    from splitbrain.harness.report.panel import Panel as Panel
    from splitbrain.harness.report.panel import RunData as RunData
    from splitbrain.harness.target import Access as Access
    from splitbrain.harness.target import Membership as Membership
    from splitbrain.harness.target import Node as Node
    from splitbrain.harness.target import Recipe as Recipe
    from splitbrain.harness.target import Service as Service
    from splitbrain.harness.target import Site as Site
    from splitbrain.harness.target import Target as Target
    from splitbrain.harness.target import Wheel as Wheel
    from splitbrain.harness.testing.calls import Judged as Judged
    from splitbrain.harness.testing.calls import check as check
    from splitbrain.harness.testing.calls import run as run
    from splitbrain.harness.verdict import Anomaly as Anomaly
    from splitbrain.harness.verdict import Verdict as Verdict
    from splitbrain.harness.workload import Completion as Completion
    from splitbrain.harness.workload import Workload as Workload
    from splitbrain.harness.workload import WorkloadContext as WorkloadContext
    from splitbrain.nemeses.shared.outcomes import proved as proved
    from splitbrain.nemeses.shared.outcomes import undone as undone
    from splitbrain.workloads.final_reads import insist as insist
    from splitbrain.workloads.final_reads import on_every_node as on_every_node

_HOME = {
    "Access": "splitbrain.harness.target",
    "Act": "splitbrain.checkers.acts",
    "Anomaly": "splitbrain.harness.verdict",
    "CheckContext": "splitbrain.harness.checker",
    "Checker": "splitbrain.harness.checker",
    "CheckerSpec": "splitbrain.harness.checker",
    "Client": "splitbrain.harness.capabilities",
    "ClockChange": "splitbrain.harness.plane",
    "Compacted": "splitbrain.harness.errors",
    "Completion": "splitbrain.harness.workload",
    "Definite": "splitbrain.harness.errors",
    "ErrorTable": "splitbrain.harness.capabilities",
    "Failover": "splitbrain.harness.conditions",
    "Fault": "splitbrain.harness.fault",
    "FaultPlane": "splitbrain.harness.plane",
    "FinalRead": "splitbrain.harness.conditions",
    "Format": "splitbrain.harness.history.format",
    "History": "splitbrain.harness.history.history",
    "Indefinite": "splitbrain.harness.errors",
    "Interruption": "splitbrain.harness.conditions",
    "Invariant": "splitbrain.checkers.invariant",
    "Judged": "splitbrain.harness.testing.calls",
    "Membership": "splitbrain.harness.target",
    "Model": "splitbrain.harness.checker",
    "Node": "splitbrain.harness.target",
    "Op": "splitbrain.harness.op",
    "Option": "splitbrain.harness.options",
    "Outcome": "splitbrain.harness.fault",
    "Overlap": "splitbrain.harness.conditions",
    "Panel": "splitbrain.harness.report.panel",
    "Progress": "splitbrain.harness.conditions",
    "ReadAfterWrite": "splitbrain.harness.conditions",
    "Recipe": "splitbrain.harness.target",
    "Recovery": "splitbrain.harness.conditions",
    "Require": "splitbrain.harness.checker",
    "Result": "splitbrain.harness.capabilities",
    "RunData": "splitbrain.harness.report.panel",
    "Seen": "splitbrain.harness.history.seen",
    "Service": "splitbrain.harness.target",
    "SetupError": "splitbrain.harness.errors",
    "Site": "splitbrain.harness.target",
    "Target": "splitbrain.harness.target",
    "Unsupported": "splitbrain.harness.errors",
    "UsageError": "splitbrain.harness.errors",
    "Verdict": "splitbrain.harness.verdict",
    "View": "splitbrain.harness.fault",
    "Wheel": "splitbrain.harness.target",
    "Workload": "splitbrain.harness.workload",
    "WorkloadContext": "splitbrain.harness.workload",
    "capabilities": "splitbrain.harness.capabilities",
    "check": "splitbrain.harness.testing.calls",
    "generators": "splitbrain.harness.generators",
    "insist": "splitbrain.workloads.final_reads",
    "on_every_node": "splitbrain.workloads.final_reads",
    "proved": "splitbrain.nemeses.shared.outcomes",
    "run": "splitbrain.harness.testing.calls",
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


forwarding.install()
