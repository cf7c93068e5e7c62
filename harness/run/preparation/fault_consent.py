"""The rule for a running system: it gets only the faults that the user has named, or has confirmed from a list at a terminal.

Nothing predicts what a fault does to the applications around a server. One may exit, be restarted, and drop its tables. So this module
finds the faults that Splitbrain would choose, and asks. The gate (core/nemesis/fault_gate.py) withholds all that the user has not allowed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.clusters.survey.admission import NOTHING_WRITTEN, can_ask, is_agreed, print_notices
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import UnnamedFaultsError, UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.nemesis.fault_gate import NOT_ALLOWED, Clearance, judge_faults, load_faults
from splitbrain.harness.core.settings.defaults import ALLOW_FAULTS
from splitbrain.harness.run.planning.setup import Setup, add_plan_hazards, set_up
from splitbrain.harness.run.preflight.fault_notices import EFFECTS_NEEDING_OWN_NODES
from splitbrain.harness.run.preparation.decision import Decision, decide
from splitbrain.harness.run.preparation.real_effects import find_original
from splitbrain.harness.store.plan import Plan

CAUTION = "an application may exit while its server is away, and run its start-up code again; a copy risks nothing"


class FaultChoice(NamedTuple):
    """The faults of one command on a running system.

    unallowed   those that Splitbrain would choose, and that still need the user's consent
    names_some  the user has named or allowed a fault
    spared      if all that it would choose could destroy existing data: each of them -> what it could destroy
    rows        a line for each part of an assessment that has the faults
    """

    unallowed: Sequence[str] = ()
    names_some: bool = False
    spared: Mapping[str, str] = {}
    rows: Sequence[str] = ()


def merge_choices(choices: Sequence[FaultChoice]) -> FaultChoice:
    """Return the choice of a command that makes the runs of all these."""
    return FaultChoice(
        list(dict.fromkeys(name for choice in choices for name in choice.unallowed)),
        any(choice.names_some for choice in choices),
        {name: harm for choice in choices for name, harm in choice.spared.items()},
        [row for choice in choices for row in choice.rows],
    )


def read_allowed_faults(values: Iterable[str], plan: Plan) -> frozenset[str]:
    """Return the faults that the values of --allow-faults name. Raise UsageError for an unknown one."""
    names = {name.strip().replace("-", "_") for value in values for name in value.split(",")} - {""}
    if names and (unknown := sorted(names - (known := load_faults(plan.own_faults)).keys())):
        raise UsageError(f"{ALLOW_FAULTS} names the unknown fault {unknown[0]!r}", way_out=f"available: {', '.join(sorted(known))}")
    return frozenset(names)


def needs_fault_consent(plan: Plan) -> bool:
    """Return whether the plan's faults can reach servers that existed before the run."""
    return plan.is_borrowed and not plan.urls


def allow_faults(decision: Decision, names: Iterable[str]) -> Decision:
    """Return the decision that follows if the user allows these faults too."""
    request = decision.request
    return decide(replace(request, allow_faults=request.allow_faults.union(names)), decision.facts)


def allow_every_fault(decision: Decision) -> Decision:
    """Return the decision that would follow from any consent. It serves to show what a run would do, and is never executed."""
    return allow_faults(decision, load_faults(decision.make_plan().own_faults))


def choose_for_plan(plan: Plan) -> FaultChoice:
    """Return the faults of one run of a decided plan."""
    return choose_for_setup(set_up(plan)) if needs_fault_consent(plan) and (plan.nemesis or plan.schedule) else FaultChoice()


def choose_for_setup(setup: Setup) -> FaultChoice:
    """Return the faults of a run on a running system, by comparing its schedule with the one that any consent would give it."""
    plan, faults = setup.plan, load_faults(setup.plan.own_faults)
    lacking = EFFECTS_NEEDING_OWN_NODES if plan.namespace else EFFECTS_NEEDING_OWN_NODES | {"delete"}
    mechanisms = {fault.effect: Mechanism(fault.effect) for fault in faults.values() if fault.effect not in lacking}
    hazards = setup.hazards
    if not plan.admission.inspected:  # the run's own survey may find that no data is at risk, and that process cannot ask
        hazards = Hazards(needs_consent=hazards.needs_consent, allowed=hazards.allowed)
    present = setup.schedule(setup.nodes, mechanisms=mechanisms, hazards=hazards)
    allowed = setup.schedule(setup.nodes, mechanisms=mechanisms, hazards=replace(hazards, allowed=tuple(faults)))
    # The lines of a mix are only a sample of its faults, but those that it has to do without are all known.
    wanted = allowed.asked if allowed.episodes else dict.fromkeys([*allowed.asked, *present.asked])
    return _classify([name for name in wanted if name in allowed.asked or name in allowed.clearance.permitted], present.clearance, plan)


def choose_among(wanted: Sequence[str], plan: Plan, hazards: Hazards, named: Collection[str]) -> FaultChoice:
    """Return the choice of a command whose faults are known without a schedule."""
    return _classify(wanted, judge_faults(load_faults(plan.own_faults), add_plan_hazards(plan, hazards), named), plan)


def _classify(wanted: Sequence[str], clearance: Clearance, plan: Plan) -> FaultChoice:
    withheld = {name: clearance.withheld[name] for name in wanted if name in clearance.withheld}
    unallowed = [name for name, why in withheld.items() if why == NOT_ALLOWED]
    is_any_left = bool(unallowed) or not clearance.permitted.keys().isdisjoint(wanted)
    return FaultChoice(unallowed, bool(clearance.named or plan.admission.allow_faults), {} if is_any_left else withheld)


def settle_questions(plan: Plan, choice: FaultChoice) -> Sequence[str]:
    """Return the faults about which to ask the user. Raise UnnamedFaultsError for a script that names none, but asks for some."""
    if can_ask():
        return choice.unallowed
    if choice.names_some or not (choice.unallowed or choice.spared):
        return ()
    problem = "a running system gets only the faults that you name, or confirm at a terminal"
    if not choice.unallowed:
        problem = f"none of the faults was named, and each could destroy existing data: {format_exclusions(choice.spared.items())}"
    copy_options = [] if plan.namespace else find_original(plan).copy_options
    raise UnnamedFaultsError(problem, NOTHING_WRITTEN, choice.unallowed, copy_options)


def ask_about_faults(system: str, choice: FaultChoice, on_restart: Sequence[str] = ()) -> None:
    """Print the faults that need consent. Raise UsageError unless the user at the terminal allows them in this system."""
    lines = [f"this run injects: {', '.join(choice.unallowed)}"]
    if choice.rows:
        lines += [f"  {row}" for row in choice.rows]
    print_notices([*lines, *(f"warning: {text}" for text in (*on_restart, CAUTION))])
    if not is_agreed(f"Inject these faults into {system}?"):
        hint = f"to test a disposable copy, give the Compose file: --compose FILE; to allow only some faults, use {ALLOW_FAULTS} NAMES"
        raise UsageError(f"the faults in {system} were not confirmed", NOTHING_WRITTEN, hint)
