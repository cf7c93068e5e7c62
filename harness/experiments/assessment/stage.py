"""Keeps the system fit for the next row of an assessment: it surveys it again, and replaces a copy that a row has changed."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.core.decisions.set_ups import summarize_set_up
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.events.subject import UntestedService
from splitbrain.harness.core.protocols.containers import SPLIT_TROUBLE
from splitbrain.harness.core.protocols.copies import BrokenService, CopyDiscarded
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.experiments.assessment.progress import hide_progress
from splitbrain.harness.experiments.assessment.room import Baseline
from splitbrain.harness.experiments.assessment.services import Service, list_services
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.facts import Facts, inspect_selection, open_system
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.selection import UNTOUCHED
from splitbrain.harness.run.preparation.survey import BROKEN_PREFIX, SystemReport
from splitbrain.harness.run.preparation.untested import list_untested
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import get_faulted_plan

HEALTH_WAIT_S, HEALTH_POLL_S = 20.0, 1.0


class Excuses(NamedTuple):
    """What is known to be wrong with a service: the containers that have not recovered, and whether it has several primaries."""

    broken: Collection[str] = ()
    is_split: bool = False


NO_EXCUSES = Excuses()


class Stage:
    """The system on which the rows are played. `resources` must hold nothing but the `open_system` that gave the facts."""

    def __init__(self, request: Request, facts: Facts, resources: ExitStack, baseline: Baseline) -> None:
        self.request, self._resources, self.baseline = request, resources, baseline
        _, self.start_busy = baseline.cpu.measure()  # the share of the CPU that the start of its copy took
        self._adopt_project(facts)

    def _adopt_project(self, facts: Facts) -> None:
        """Take the facts of a project's first copy. The assessment records the members that this one lacks."""
        absent = frozenset(member.name for member in facts.absent_members)
        self.request = replace(self.request, known_absent=absent, known_fronts=facts.fronts)
        self._facts = facts
        self.services = {service.name: service for service in list_services(self.request, facts)}

    @property
    def is_replaceable(self) -> bool:
        """Whether a fresh system can be had."""
        return not self.request.plan.is_borrowed

    @property
    def located(self) -> Plan:
        """The request's plan, with the present copy."""
        return self._facts.located

    def count_containers(self) -> int:
        """Return how many are running."""
        return len(self._facts.project.containers)

    def list_untested(self) -> list[UntestedService]:
        """Return the project's data services that get no rows, as far as a survey shows which containers do."""
        systems = [service.system for service in self.services.values() if service.system is not None]
        return list_untested(self._facts, systems) if systems else list(self._facts.absent_members)

    def renew(self) -> None:
        """Replace the copy. Raise SplitbrainError if the new one does not start, or has other services."""
        if not self.request.plan.compose_files:  # each run creates its own nodes
            return
        with hide_progress():
            self._discard_copy()
            self._open_copy()

    def apply_change(self) -> None:
        """From now on, use copies that start with the override of --apply. Raise SplitbrainError if the first does not start."""
        self._discard_copy()
        self.request = replace(self.request, plan=self.request.plan.after_change(), known_absent=frozenset(), known_fronts=None)
        self._adopt_project(self._resources.enter_context(open_system(self.request)))

    def _discard_copy(self) -> None:
        with contextlib.suppress(CopyDiscarded), self._resources.pop_all():
            raise CopyDiscarded

    def prepare_twins(self) -> None:
        """Let further copies start as quickly as if this one had been removed before them."""
        from splitbrain.harness.clusters.docker.copies.lifecycle import remember_workers

        remember_workers(self.request.plan.copy_source)

    def open_twin(self, resources: ExitStack) -> Stage:
        """In a fork: return a stage on a further copy, which lasts as long as `resources`. Raise SplitbrainError if it is no equal."""
        first = self.located.copy
        assert first is not None
        for name in first.environment:  # or Compose would take the first copy for the original
            del os.environ[name]
        os.environ.update(self.baseline.environment)
        twin = Stage(self.request, self._facts, resources, self.baseline)
        plan = replace(self.request.plan, moves_subnets=first.fixed_subnets is not None)
        twin.request = replace(self.request, plan=plan)  # the present copy may lack other members than the first
        twin._open_copy()
        assert twin.located.copy is not None
        if len(twin.located.copy.disks.get("devices", ())) < len(first.disks.get("devices", ())):
            raise SetupError("the Engine has too few loop devices for the disks of another copy")
        return twin

    def remove_copy_early(self) -> None:
        """In a fork: remove the copy. Its owner does that again later, and reports what is left."""
        from splitbrain.harness.clusters.docker.copies.lifecycle import remove_copy_quietly

        assert self.located.copy is not None
        remove_copy_quietly(self.located.copy)

    def _open_copy(self) -> None:
        plan = replace(self.request.plan, reuse_images=True, found_data=self._facts.located.found_data)
        self._facts = self._resources.enter_context(open_system(replace(self.request, plan=plan)))
        services = {service.name: service for service in list_services(self.request, self._facts)}
        if missing := sorted(self.services.keys() - services.keys()):
            raise SetupError(f"the fresh copy has no {missing[0]}", way_out="run it again")
        self.services = services


def decide_when_healthy(service: Service) -> Decision:
    """Return a service's decision. Raise SplitbrainError if it is unhealthy, which other runs of a named target accept."""
    system = service.decide().system
    if system is not None and system.wrong and (problem := await_health(service)):
        raise BrokenService(f"{service.name} is unhealthy: {problem}", UNTOUCHED, "repair it, or test it as it is with --nemesis default")
    return service.decide()


def await_health(service: Service, is_overdue: bool = False, excuses: Excuses = NO_EXCUSES) -> str:
    """Survey a service until it is healthy and has all its nodes; only once if that `is_overdue`. Return what is still wrong, or ""."""
    before = service.system
    if before is None or not before.answered:  # each run surveys it in its own process, once it is ready
        return ""
    plan = get_faulted_plan(service.decide().make_plan())
    if plan.apply and not plan.service:  # the override may have added another system of this kind
        plan = replace(plan, service=list(dict.fromkeys(row.service for row in before.nodes)))
    deadline = clock.monotonic() + scale_limit(HEALTH_WAIT_S) + (before.failover_s or 0.0)
    while True:
        try:
            systems = inspect_selection(plan).systems
            _check_health(systems, before, excuses)
        except SplitbrainError as error:
            if is_overdue or clock.monotonic() >= deadline:
                return mask(service.facts.project.name_by_service(error.seen, service.facts.located))
            clock.sleep(HEALTH_POLL_S)
        else:
            if not any(excuses):
                service.adopt_survey(systems[0])
            return ""


def _check_health(systems: Sequence[SystemReport], before: SystemReport, excuses: Excuses) -> None:
    """Raise SetupError if a new survey shows a service to be unhealthy or incomplete, for another reason than the excused ones."""
    if not excuses.broken:  # else a target's complaint may be about those, and does not say so
        if not systems or (len(systems) > 1 and not excuses.is_split):
            raise SetupError("its servers are no longer one system" if systems else "none of its servers is running")
        for system in systems:
            if system.wrong and not (excuses.is_split and system.wrong.endswith(SPLIT_TROUBLE)):
                raise SetupError(system.wrong.removeprefix(BROKEN_PREFIX))
    present = {row.name for system in systems for row in system.nodes}
    if len(present) < len(before.nodes) and (absent := sorted({row.name for row in before.nodes}.difference(present, excuses.broken))):
        raise SetupError(f"no server is running in {', '.join(absent)}")


def list_fixed_primaries(service: Service) -> list[str]:
    """Return the service's primaries, unless its nodes are set up alike, so that it does not matter which of them leads.

    A promoted Redis replica, for example, has its own persistence settings, and follows its old primary again after a restart.
    """
    if service.system is None:
        return []
    rows, containers = service.system.list_data_nodes(), service.facts.project.containers
    set_ups = {summarize_set_up(containers[row.node]) for row in rows if row.node in containers}
    return [] if len(set_ups) == 1 else service.list_primaries()
