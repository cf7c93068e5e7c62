"""Tells the user what the gate has decided about a run's faults, before any of them is injected."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.clusters.survey.admission import confirm_dangerous_faults, print_notices
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.nemesis.fault_gate import Clearance, format_warnings
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.events import EventLog

_REBUILDING_EFFECTS = {"version", "membership", "address", "recreation"}
# No borrowed system has these.
EFFECTS_NEEDING_OWN_NODES = (EFFECTS_NEEDING_VOLUME - {"disk:slow"}) | _REBUILDING_EFFECTS | {"log_recycling", "host-restart"}


def confirm_named_faults(setup: Setup, confirmed: bool) -> Setup:
    """Warn about the dangerous faults that the user has named, and ask at a terminal. The run's own process could not ask.

    Return the set-up with these warnings noted, so that the run does not repeat them.
    """
    if not setup.hazards:
        return setup
    clearance: Clearance = setup.schedule(setup.nodes).clearance
    supported = [name for name in clearance.dangerous if clearance.permitted[name].effect not in EFFECTS_NEEDING_OWN_NODES]
    warnings = confirm_dangerous_faults({name: clearance.dangerous[name] for name in supported}, confirmed)
    admission = setup.plan.admission
    return setup.revise(admission=msgspec.structs.replace(admission, warned=(*admission.warned, *warnings)))


def announce_series(setup: Setup) -> None:
    """Name the faults that a series of runs on an attached system leaves out. The output of its runs is not shown."""
    driver = setup.schedule(setup.nodes, elections=False)
    left_out = {}
    for name in driver.asked:
        if not setup.plan.is_borrowed or driver.faults[name].effect not in EFFECTS_NEEDING_OWN_NODES:
            left_out[name] = driver.left_out.get(name, "")
        elif name in driver.clearance.named:
            left_out[name] = "it needs nodes that Splitbrain starts"
            if setup.plan.compose:
                left_out[name] += ", as it does with --compose FILE"
    _print_left_out({name: why for name, why in left_out.items() if why})


def _print_left_out(reasons: Mapping[str, str]) -> None:
    if reasons:
        print_notices([f"note: not injected: {format_exclusions(reasons.items())}"])


def announce_decisions(driver: Any, events: EventLog) -> None:
    """Name the faults that the schedule's driver leaves out, and record a warning for each dangerous one."""
    _print_left_out(driver.left_out | driver.passed_over)
    for warning in format_warnings(driver.dangerous):
        events.emit(Warned(warning))
    if shortage := driver.describe_time_shortage():
        print_notices([f"note: {shortage}"])
    for line in driver.lines:
        _question_jitter(line.params)


def _question_jitter(params: Mapping[str, Any]) -> None:
    """Print a note for `delay = "100ms"` with `jitter = 10`, which means ten seconds but is hardly meant so."""
    delay_s, jitter_s = params.get("delay"), params.get("jitter")
    if isinstance(delay_s, int | float) and isinstance(jitter_s, int | float) and 0 < delay_s < 1 <= jitter_s:
        print_notices([f'note: a jitter of {jitter_s:g} s is more than its delay; for milliseconds, write jitter = "{jitter_s:g}ms"'])
