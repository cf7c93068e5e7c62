"""Decides a run from the user's request and the facts about the system. Nothing here contacts a system, prints or asks.

Each setting has one function, so the order in which they are computed does not matter.
"""

from __future__ import annotations

import math
import os
from copy import deepcopy
from typing import Any

import msgspec

from splitbrain.harness.clusters.survey.admission import check_connections, fit_clients, format_unchecked_risk, has_room_for
from splitbrain.harness.core.decisions.behind import AUTO, DATABASE_OPTION, PROBE_CONNECTIONS, get_database_choice
from splitbrain.harness.core.decisions.hazards import Hazards, assess_survey
from splitbrain.harness.core.decisions.node_roles import Topology
from splitbrain.harness.core.decisions.system_files import has_toml_suffix
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import AccessError, SetupError
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.varied_sql import RANDOM, SQL, HasVariedSql
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.options import leave_open
from splitbrain.harness.run.preparation.addressing import survey_addressing
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.fronts import locate_proxies
from splitbrain.harness.run.preparation.hosts import survey_hosts
from splitbrain.harness.run.preparation.odd_members import survey_odd_members
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import suggest_plan
from splitbrain.harness.run.preparation.selection import UNTOUCHED, select_system
from splitbrain.harness.run.preparation.survey import COPY_SCHEDULE, FAILOVER_SCHEDULE, SystemReport
from splitbrain.harness.run.preparation.way_in import WayIn, choose_way_in
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target

FAILOVER_MARGINS = {FAILOVER_SCHEDULE: 1.5, COPY_SCHEDULE: 4.0}  # each needs a time limit of this many failover times


class Decision(msgspec.Struct, frozen=True):
    """How a request is carried out.

    system  the system that the faults hit; None if no survey has found it
    risk    a lasting harm that could not be ruled out; it needs the user's consent
    """

    request: Request
    facts: Facts
    system: SystemReport | None
    risk: str
    _plan: Plan

    @property
    def way_in(self) -> WayIn:
        """Where the rows of an assessment send their load, unless the user has said that."""
        if self.system is None or not self.request.is_assessment or not self.request.leaves_open("via"):
            return WayIn()
        return choose_way_in(self.facts.get_front(self.system), self.system.fails_over and len(self.system.list_data_nodes()) > 1)

    def make_plan(self) -> Plan:
        """Return the decided plan. Each call makes a new one, so no caller can change the decision."""
        return deepcopy(self._plan)


def decide(request: Request, facts: Facts) -> Decision:
    """Return the decision. Raise SplitbrainError if no run may begin, even with --yes."""
    system = select_system(request, facts)
    if system is not None:
        _refuse_untestable(system, facts)
    given = facts.located
    if system is not None and not given.target:
        given = suggest_plan(given, system)
    nemesis = _choose_nemesis(request, given)
    plan = msgspec.structs.replace(
        given,
        nemesis=nemesis,
        failure="" if request.is_series else given.failure,  # a series has schedules of its own
        target_options=_choose_target_options(request, facts, given.target, system),
        time_limit=_choose_time_limit(request, system),
        round_limit=_choose_round_limit(request, nemesis),
        concurrency=_choose_concurrency(request, facts, system),
        nodes=_count_nodes(request, facts, system),
        copy=_annotate_copy(given.copy, system),
        admission=_admit(request, facts, system),
    )
    return Decision(request, facts, system, _find_risk(facts, system), deepcopy(plan))


def _refuse_untestable(system: SystemReport, facts: Facts) -> None:
    if system.unsafe:
        raise SetupError(f"{system.system}: {system.wrong}", UNTOUCHED, system.way_out)
    if system.refused and facts.is_final:
        raise AccessError(system.wrong, way_out=system.way_out)


def _find_risk(facts: Facts, system: SystemReport | None) -> str:
    if system is None:
        return ""
    if facts.is_final and not system.answered and facts.located.is_borrowed:
        return format_unchecked_risk(system.wrong)
    return system.risk


def _choose_nemesis(request: Request, given: Plan) -> list[str]:
    if "nemesis" in request.explicit and not request.plan.nemesis:  # --nemesis none
        return []
    if given.nemesis or given.schedule or not request.leaves_open("nemesis"):
        return given.nemesis
    # A run on the user's containers must not pass untested. On nodes that it starts, a named target is first tried without faults.
    return ["default"] if request.has_containers or not given.target or has_toml_suffix(given.target) else []


def _choose_target_options(request: Request, facts: Facts, target: str, system: SystemReport | None) -> dict[str, Any]:
    options = dict(request.plan.target_options)
    if facts.database is not None:
        options[DATABASE_OPTION] = facts.database.system.target
    elif get_database_choice(target, options) == AUTO:
        del options[DATABASE_OPTION]
    if (failover_s := _choose_failover_time(request, facts, target, system)) is not None:
        options.setdefault("T", failover_s)
    # A plan file keeps the fixed SQL that it was written for, and a series compares runs that differ only in their faults.
    if not request.is_stored and not request.is_series and issubclass(load_target_class(target), HasVariedSql):
        options.setdefault(SQL, RANDOM)
    if request.follows_project(facts.located):
        options = leave_open(load_target_class(target).options) | options
    return options


def _choose_failover_time(request: Request, facts: Facts, target: str, system: SystemReport | None) -> float | None:
    """Return T from its best source, or None for the target's own value."""
    if facts.database is not None and facts.database.stated_failover_s is not None:
        return facts.database.stated_failover_s
    if system is not None and system.failover_s is not None:
        return system.failover_s
    return None if request.is_stored else facts.measured.get(target)


def _choose_time_limit(request: Request, system: SystemReport | None) -> float:
    """Return the plan's time limit, or a longer one if its schedule waits for a failover that would come too late."""
    plan = request.plan
    if system is None or not request.leaves_open("time_limit") or "T" in plan.target_options:
        return plan.time_limit
    needed_s = FAILOVER_MARGINS.get(plan.schedule, 0.0) * (system.failover_s or 0.0)
    return max(plan.time_limit, float(math.ceil(needed_s)))


def _choose_round_limit(request: Request, nemesis: list[str]) -> float:
    if request.is_series:  # its runs are measured in seconds
        return 0.0
    has_own_schedule = os.path.isfile(request.plan.schedule) and "folder" not in request.explicit  # a replay takes as long as its run
    if not has_own_schedule and not msgspec.structs.replace(request.plan, nemesis=nemesis).has_only_default_faults:
        return 0.0
    return defaults.ROUND_LIMIT if request.leaves_open("time_limit") else request.plan.round_limit


def _choose_concurrency(request: Request, facts: Facts, system: SystemReport | None) -> str:
    """Return the number of clients that leaves the application its share of the connections. Raise UsageError if there is none."""
    plan = request.plan
    if system is None or not system.answered:
        return plan.concurrency
    if facts.database is not None:  # only the probe connects to it
        check_connections(system.to_survey(), PROBE_CONNECTIONS, "the probe of the database")
        return plan.concurrency
    wanted = plan.threads(system.serving)
    fitted = fit_clients(system.to_survey(), wanted, request.leaves_open("concurrency"))
    return plan.concurrency if fitted == wanted else str(fitted)


def _count_nodes(request: Request, facts: Facts, system: SystemReport | None) -> int:
    """A series composes its schedules before it has a cluster to ask, and an assessment lists its rows."""
    if request.is_assessment and system is not None:
        return len(system.list_data_nodes())
    if not request.is_series:
        return request.plan.nodes
    return len(system.nodes if system is not None else facts.project.unknown) or request.plan.nodes


def _annotate_copy(copy: Copy | None, system: SystemReport | None) -> Copy | None:
    """A copy is killed all the same, so the verdict must explain why a node came back empty, or not at all."""
    if copy is None or system is None:
        return copy
    return msgspec.structs.replace(copy, notes=(*copy.notes, *system.on_restart))


def _admit(request: Request, facts: Facts, system: SystemReport | None) -> Admission:
    plan = facts.located
    if not request.has_containers:
        return plan.admission
    admission = msgspec.structs.replace(
        plan.admission,
        confirmed=request.confirmed,
        allow_faults=tuple(sorted(request.allow_faults)),
        has_restart_policy=_has_restart_policy(facts, system),
        hazards=_assess_hazards(facts, system),
    )
    if not plan.is_borrowed:
        addressing = survey_addressing(system, facts.project.containers)
        admission = msgspec.structs.replace(
            admission, addressing=addressing, odd_members=survey_odd_members(system, facts.project.containers)
        )
    if plan.copy is not None and request.is_assessment:
        hosts = survey_hosts(plan.copy.hosting, system, facts.project.containers.values(), is_narrowed=bool(plan.service))
        admission = msgspec.structs.replace(admission, hosts=hosts)
    if system is None or not system.answered:
        return admission
    is_asked = bool(system.risk) and not request.confirmed
    return msgspec.structs.replace(
        admission,
        inspected=not system.wrong,  # an unhealthy system may have shown only a part of itself
        warned=tuple(system.warnings) if is_asked else (),  # they are printed with the question
        has_room_for_readers=has_room_for(system.to_survey(), request.plan.threads(system.serving) + system.serving),
        unsuitable=system.not_default,
        fails_over=system.fails_over,
        topology=_choose_topology(request, facts, system),
        without_data=tuple(row.name for row in system.nodes if row.serves and row.stores_nothing),
        replicas=system.replicas,
        without_replica=system.without_replica,
        controller=system.controller,
        coordination=system.coordination,
        proxies=locate_proxies(facts.get_front(system), facts.project),
        roles=tuple(row.role for row in system.list_data_nodes()),
    )


def _has_restart_policy(facts: Facts, system: SystemReport | None) -> bool:
    """If no survey has found a system, any container may be its server, and only the attempt can tell."""
    restarted = {container.name for container in facts.project.containers.values() if container.has_restart_policy}
    if system is None:
        return bool(restarted)
    rows = system.list_data_nodes()
    primaries = [row for row in rows if "primary" in row.role.split()]
    return all(row.name in restarted for row in primaries or rows)


def _choose_topology(request: Request, facts: Facts, system: SystemReport) -> Topology | None:
    """A client program's port is an option, so its survey counts every container. Rows must fit those that the run will use."""
    if not request.is_assessment or system.target != "program":
        return system.topology
    ports = set(make_target(facts.located).ports.values())
    listening = sum(not ports.isdisjoint(container.ports) for container in facts.project.containers.values())
    return Topology(listening, listening, False) if listening else system.topology


def _assess_hazards(facts: Facts, system: SystemReport | None) -> Hazards:
    if system is None:
        return assess_survey(load_target_class(facts.located.target), None).add_containers(facts.project.unknown)
    if facts.database is not None:
        return facts.database.add_application_hazards(system.hazards)
    return system.hazards
