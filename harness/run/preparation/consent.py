"""Tells the user what was decided, and asks for consent, before anything is written to containers or pods."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from splitbrain.harness.clusters.survey.admission import (
    CONSENT_HINT,
    NOTHING_WRITTEN,
    can_ask,
    check_connections,
    describe_fewer_clients,
    describe_reach,
    format_unchecked_risk,
    is_agreed,
    print_notices,
)
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.isolation import TABLE_CONNECTIONS
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.run.preparation.database import may_load_application
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.fault_consent import FaultChoice, allow_faults, ask_about_faults, choose_for_plan, settle_questions
from splitbrain.harness.run.preparation.real_effects import NOTHING_SENT, OPTION, ask_about_real_effects, find_original
from splitbrain.harness.run.preparation.run_commands import format_draft_command, format_run_command
from splitbrain.harness.run.preparation.selection import UNTOUCHED
from splitbrain.harness.run.preparation.survey import SystemReport
from splitbrain.harness.store.plan import Plan

SYSTEM_FILE_HINT = "describe its requests in a system file: docs/guides/applications.md"


def obtain_consent(decision: Decision, choice: FaultChoice | None = None) -> Decision:
    """Print the decision's notices, and return it with the faults that the user allows. Raise UsageError unless the user agrees to the run.

    `choice` has the command's faults, if they are not those of one run of the decided plan.
    """
    system = decision.system
    if system is not None:
        if not decision.request.plan.target:
            print_notices(_describe_detection(decision, system))
        facts = decision.facts
        print_notices(f"warning: {facts.project.name_by_service(text, facts.located)}" for text in _list_warnings(decision, system))
    if says := decision.way_in.says:
        print_notices([f"note: {says}"])
    print_notices(describe_derived_settings(decision))
    _confirm_application_load(decision)
    plan, confirmed = decision.request.plan, decision.request.confirmed
    choice = choose_for_plan(decision.make_plan()) if choice is None else choice
    questions = settle_questions(plan, choice)
    if system is not None and system.answered:
        confirm_use(plan, confirmed, system.to_survey(), system.list_all_writes(), asks_about_faults=bool(questions))
    else:  # the run's process looks for risks
        confirm_use(plan, confirmed, asks_about_faults=bool(questions))
    if not questions:
        return decision
    ask_about_faults(name_attached(plan), choice, system.on_restart if system is not None else ())
    return allow_faults(decision, questions)


def _confirm_application_load(decision: Decision) -> None:
    """Raise UsageError if the load goes to a running application, unless the user accepts what that may send. --yes is not enough."""
    request, plan = decision.request, decision.make_plan()
    if request.accepts_real_effects or not plan.is_borrowed or plan.urls:
        return
    if decision.facts.database is None and not may_load_application(plan):
        return
    hint = "" if plan.namespace else f"test a disposable copy, with `{shlex.join(find_original(plan).copy_options)}`"
    if request.is_series:  # its runs could not ask
        problem = "many runs on a running application could send real mail or payments"
        raise UsageError(problem, NOTHING_SENT, hint or f"make single runs: splitbrain run ... {OPTION}")
    ask_about_real_effects(["the load is thousands of requests, and nothing blocks the mail, payments or calls that they cause"], hint)


def describe_derived_settings(decision: Decision) -> Iterator[str]:
    """Yield a line for the failover time and the number of clients, if they come neither from the user nor from the target."""
    given, plan, system = decision.request.plan, decision.make_plan(), decision.system
    failover_s = None if "T" in given.target_options else plan.target_options.get("T")
    if failover_s is not None:
        if system is not None and failover_s == system.failover_s:
            yield f"failover time T = {failover_s:g} s, from the system's settings; override it with -o T=SECONDS"
        elif failover_s == decision.facts.measured.get(plan.target):
            yield f"failover time T = {failover_s:g} s, measured on this machine; override it with -o T=SECONDS"
    if system is not None and plan.concurrency != given.concurrency:
        yield describe_fewer_clients(system.to_survey(), given.threads(system.serving), plan.threads(system.serving))


def describe_omitted(system: SystemReport) -> str:
    """Return which faults the default leaves out on this system although they endanger no data."""
    return f"not among the default faults: {format_exclusions(system.not_default.items())}"


def _describe_detection(decision: Decision, system: SystemReport) -> Iterator[str]:
    request, project, plan = decision.request, decision.facts.project, decision.make_plan()
    if project.application is not None:
        untested = f"testing a database does not test the application ({', '.join(project.application.members)})"
        yield f"note: {untested}; to draft scenarios for it: {format_draft_command(plan)}"
        yield f"note: to test it during a failover, {SYSTEM_FILE_HINT}"
    for service in project.unknown_services:
        if service.is_cluster:
            yield f"note: {service.title} is a cluster of an unknown system, and is not tested; see docs/guides/any-system.md"
    members = ", ".join(f"{row.name} ({row.role or 'node'})" for row in system.nodes)
    yield f"{system.title}: {project.name_by_service(members, decision.facts.located)}"
    if system.entry_points and not plan.via and not decision.way_in.says:
        proxy = system.entry_points[0].service
        yield f"note: the load goes directly to the nodes; --via {proxy} sends it through {proxy}"
    if request.is_assessment:  # its table says what is left out
        return
    if not request.is_series:  # no `run` command is equivalent to a series
        yield f"equivalent command: {format_decided_command(decision, system)}"
    if system.not_default and plan.has_only_default_faults:
        yield f"note: {describe_omitted(system)}"


def format_decided_command(decision: Decision, system: SystemReport) -> str:
    """Return the command that names the detected system, and gets the same decision."""
    given_options = decision.request.plan.target_options  # that command derives the others again
    plan = replace(decision.make_plan(), target_options=given_options)
    return format_run_command(plan, system, decision.request.other_options)


def _list_warnings(decision: Decision, system: SystemReport) -> Iterator[str]:
    plan = decision.make_plan()
    if not system.answered and (plan.nemesis or plan.schedule):
        unknown = "the failover time T and risks to existing data are" if plan.is_borrowed else "the failover time T is"
        yield f"the preflight check failed, so {unknown} unknown until the system answers: {system.wrong}"
    if load_target_class(system.target).preflight is Target.preflight:  # otherwise the run prints them
        yield from system.warnings
    if plan.copy is not None:
        yield from system.on_restart


def admit_attached_table(plan: Plan, system: SystemReport, confirmed: bool) -> None:
    """Raise SplitbrainError unless the isolation table may be measured on the system."""
    survey = system.to_survey()
    if not system.answered:
        if system.refused or system.silent:
            raise SetupError(system.wrong, UNTOUCHED, system.way_out)
        survey = survey._replace(risk=format_unchecked_risk(system.wrong))
        if not confirmed:
            raise SetupError(survey.risk, UNTOUCHED, f"{system.way_out}; or add --yes")
    if system.unsafe:
        raise SetupError(f"{system.system}: {system.wrong}", UNTOUCHED, system.way_out)
    check_connections(survey, TABLE_CONNECTIONS, "the isolation table")
    print_notices(f"warning: {text}" for text in survey.warnings)
    confirm_use(plan, confirmed, survey._replace(warnings=()), system.list_all_writes())


def confirm_use(
    plan: Plan, confirmed: bool, survey: Survey | None = None, writes: Sequence[str] = (), *, asks_about_faults: bool = False
) -> None:
    """Say if the plan attaches to a running system, and what its writes reach. Raise UsageError unless the user agrees.

    A user at a terminal is asked before any run on a running system, unless the caller then `asks_about_faults`.
    A risk needs consent in a script too.
    """
    survey, attached = survey or Survey(), name_attached(plan)
    if attached:
        print_notices([f"attached to {attached}, not to a copy: the writes and faults of this run are real"])
    if confirmed or not (survey.risk or (attached and can_ask())):
        print_notices(describe_reach(survey))
        return
    if lines := [*writes, *describe_reach(survey), *(f"warning: {text}" for text in survey.warnings if survey.risk)]:
        print_notices(["this run writes:", *(f"  {line}" for line in lines)])
    if survey.risk and not is_agreed("Accept this risk?"):
        raise UsageError(f"{survey.risk}, and this was not confirmed", NOTHING_WRITTEN, CONSENT_HINT)
    if not survey.risk and not asks_about_faults and not is_agreed(f"Test {attached}?"):
        hint = CONSENT_HINT if plan.namespace else f"to test a disposable copy, give the Compose file: --compose FILE; {CONSENT_HINT}"
        raise UsageError(f"testing {attached} was not confirmed", NOTHING_WRITTEN, hint)


def name_attached(plan: Plan) -> str:
    """Return the user's own containers or pods that the plan selects, or "". A run by URL asks for itself."""
    if not plan.is_borrowed or plan.urls:
        return ""
    if plan.namespace:
        return f"the running pods in {plan.namespace} (context {plan.context})"
    if plan.compose:
        return f"the running project {plan.compose}"
    if plan.containers:
        return f"the running containers {format_name_list(plan.containers)}"
    return f"the running containers with the label {' and '.join(plan.attach.labels)}"
