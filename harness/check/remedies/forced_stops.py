"""Warns of a server that `docker stop` had to kill. Each deployment and reboot is then a crash, without a handover or a last save."""

from __future__ import annotations

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.timeline.intervals import get_struck_nodes, has_killed_nodes
from splitbrain.harness.core.decisions.overload import measure_overload_s
from splitbrain.harness.core.events.subject import Subject
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.store.results import Results

MECHANISM = "forced-stop"
ROW = "primary-stop"  # the other rows that stop a node would only repeat it
USE_EXEC = "Start the server with exec in that script, so that it gets the stop signal"
ALLOW_MORE = "Raise stop_grace_period, or set a stop_signal at which the server shuts down without waiting for its clients"
OWN_SCRIPT = Change(obstacle="it is a change to your start script")
OWN_CHOICE = Change(obstacle="only you know how long a stop may take")


def add_forced_stop_cure(case: Case, failure: str, results: Results) -> None:
    """Add to `cures` how the stopped primary could have shut down by itself."""
    events = case.context.log
    forced = [fault for fault in case.timeline.faults if fault.kind == "stop" and has_killed_nodes(fault.evidence)]
    if failure != ROW or not forced:
        return
    node = min(get_struck_nodes(forced[0].value))
    if shell := (events.first(Subject) or Subject()).first_shells.get(node):
        says = f"the first process of {node} is {shell}, and a shell does not by itself pass the stop signal on to the server"
        results.cures.append(Fix(says, USE_EXEC, MECHANISM, cost="nothing can follow the server in that script", change=OWN_SCRIPT))
    elif not measure_overload_s(events):  # a busy machine may be all that has slowed it
        says = f"{node} was still running at the end of its stop_grace_period"
        results.cures.append(Fix(says, ALLOW_MORE, MECHANISM, cost="a stop may take longer, or end open sessions", change=OWN_CHOICE))
