"""Gives a plan that names Compose files its disposable copy, for the length of a command."""

from __future__ import annotations

import contextlib
import os
import shlex
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from splitbrain.harness.clusters.survey.detection import can_detect
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.copies import Copy, CopyDiscarded, DiskRequest
from splitbrain.harness.core.secrets.masking import MASK_IN_COMMAND
from splitbrain.harness.core.settings.client_arguments import hide_seals
from splitbrain.harness.core.settings.registry import list_registered
from splitbrain.harness.core.settings.sealing import SEAL
from splitbrain.harness.core.util.formatting import print_progress
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import load_cluster_class, make_target
from splitbrain.harness.store.schedule_commands import read_command_lines


class _DataMissed(CopyDiscarded):
    """The disks of a copy miss some of its data."""


@contextlib.contextmanager
def provide_copy(plan: Plan, is_application: bool = False) -> Iterator[Plan]:
    """Yield a plan that attaches to a fresh copy, which lasts as long as the block; or the same plan, if it names no Compose files.

    A copy whose disks turn out to miss its servers' data is replaced first, once.
    """
    if not plan.compose_files:
        yield plan
        return
    _check_source(plan)
    if list_local_commands(plan.schedule) or plan.set_up:
        print_progress("note: your commands get the copy's COMPOSE_PROJECT_NAME and COMPOSE_FILE, but nothing confines them to it")
    with contextlib.suppress(_DataMissed), _attach_to_copy(plan, is_application, plan.reuse_images) as attached:
        # Scenarios have no disk faults, and the first copy of a series has looked for the data.
        missed = {} if is_application or plan.reuse_images else _find_mountable_data(attached)
        if missed:
            _announce_second_start(missed)
            raise _DataMissed
        yield attached
        return
    with contextlib.ExitStack() as stack:
        try:
            attached = stack.enter_context(_attach_to_copy(replace(plan, found_data=plan.found_data | missed), reuse_images=True))
        except SetupError as error:  # an entry script may fail on a mount point, which is no fault of the project
            print_progress(f"note: with those disks, {error.seen}; so the copy starts without them, and its disk faults will not count")
            attached = stack.enter_context(_attach_to_copy(replace(plan, found_data={}), reuse_images=True))
        yield attached


def _find_mountable_data(plan: Plan) -> dict[str, tuple[str, ...]]:
    """Return each service's data folders that the disks of the plan's copy miss, and that those of another copy could hold."""
    from splitbrain.harness.clusters.docker.copies.disks.disks import can_have_more_disks
    from splitbrain.harness.clusters.docker.copies.disks.disks_folders import select_mountable
    from splitbrain.harness.run.preparation.missed_data import find_missed_data

    assert plan.copy is not None
    missed = find_missed_data(plan) if can_have_more_disks(plan.copy.disks) else {}
    return select_mountable(plan.copy, missed) if missed else {}


def _announce_second_start(missed: Mapping[str, Sequence[str]]) -> None:
    places = ", ".join(f"{service} has data in {' and '.join(folders)}" for service, folders in missed.items())
    print_progress(f"note: {places}, which its disks missed, so the copy is started again; a volume there in your file saves that time")


@contextlib.contextmanager
def _attach_to_copy(plan: Plan, is_application: bool = False, reuse_images: bool = False) -> Iterator[Plan]:
    """Start one copy, and yield the plan that attaches to it."""
    from splitbrain.harness.clusters.docker.copies.isolation.user_commands import export_variables
    from splitbrain.harness.clusters.docker.copies.lifecycle import CopySettings, open_copy
    from splitbrain.harness.run.planning.disk_needs import build_disk_request
    from splitbrain.harness.run.preparation.early_mistakes import refuse_unknown_services
    from splitbrain.harness.run.preparation.startup import read_ready_timeout
    from splitbrain.harness.run.preparation.stored_settings import list_kinds

    disks = DiskRequest() if is_application else build_disk_request(plan)  # an application's `target` is its scenario file
    commands = list_local_commands(plan.schedule)
    settings = CopySettings(commands, read_ready_timeout(plan), plan.keep, plan.offline, reuse_images, disks=disks, store=Path(plan.store))
    settings = settings._replace(stored_settings=list_kinds(), adapt=partial(refuse_unknown_services, plan))
    settings = settings._replace(moves_subnets=plan.moves_subnets)
    if not is_application and _loads_databases_directly(plan):
        settings = settings._replace(required=plan.service)
    host = load_cluster_class(plan.cluster).copy_host
    opening = open_copy(plan.copy_source, print_progress, settings) if host is None else host.open_copy(plan.copy_source)
    with opening as copy, export_variables(copy.environment):
        attached = replace(plan, copy=_match_original(plan, copy))
        with contextlib.nullcontext() if is_application else _confine_clients(attached, copy):
            yield attached


def _match_original(plan: Plan, copy: Copy) -> Copy:
    """Give the copy the settings that the project's files do not show. Return it with those that it lacks in the services under test."""
    from splitbrain.harness.run.preparation.live_settings import compare_live_settings, is_tested
    from splitbrain.harness.run.preparation.stored_settings import adopt_stored_settings

    copy = compare_live_settings(plan, adopt_stored_settings(plan, copy, print_progress), print_progress)
    return replace(copy, missing_settings=tuple(each for each in copy.missing_settings if is_tested(plan, each.service)))


def _loads_databases_directly(plan: Plan) -> bool:
    """Return whether the load needs no service but a database. Any other load could fail just because a service is left out."""
    if plan.via:
        return False
    if not plan.target:
        return True
    return plan.target in list_registered("targets") and can_detect(load_target_class(plan.target))


def _confine_clients(plan: Plan, copy: Copy) -> contextlib.AbstractContextManager[None]:
    """Keep the clients of a named target from the original. Detected targets and a file's steps connect only to the nodes' endpoints."""
    from splitbrain.harness.run.preparation.own_clients import has_own_clients, keep_from_original

    if not plan.target or not has_own_clients(plan.target):
        return contextlib.nullcontext()
    return keep_from_original(make_target(plan), copy, print_progress)


def list_local_commands(schedule: str) -> list[str]:
    """Return the commands that a schedule, or one that it names, runs on this machine."""
    return [str(line.get("run")) for line in read_command_lines(schedule) if line.get("where") == "beside"]


def _check_source(plan: Plan) -> None:
    for file in plan.compose_files:
        if not os.path.isfile(file):
            hint = "give its path, or the name of a running project"
            raise UsageError(f"the Compose file {os.path.relpath(file)} does not exist", "nothing was started", hint)
    if SEAL.search(plan.copy_source.set_up):
        problem = "the values in the set-up command may be passwords, so only the user and machine that made the run can read them"
        raise UsageError(problem, "nothing was started", f"give them again: --set-up {shlex.quote(hide_seals(plan.set_up))}")
    if MASK_IN_COMMAND in plan.copy_source.set_up:  # in a run of an earlier release
        raise UsageError("the set-up command was stored without its password", "nothing was started", "give it again: --set-up COMMAND")
