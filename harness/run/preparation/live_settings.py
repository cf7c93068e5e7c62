"""Finds the settings that were made in the servers of a running original, and that its copy lacks. It only asks, as `look` does."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from splitbrain.harness.clusters.docker.attached.project import Project, open_project
from splitbrain.harness.clusters.docker.copies.settings.running_original import find_running_original
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import DetectedSystem, detect_systems
from splitbrain.harness.clusters.survey.logins import remember_refusal, settle_logins
from splitbrain.harness.core.decisions.aliases import Aliases, resolve_names
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import Definite, Indefinite, SplitbrainError
from splitbrain.harness.core.events.projects import MissingSettings
from splitbrain.harness.core.protocols.cluster import Attach, Say
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.original_settings import HasLiveSettings, LiveSetting
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.options import ALL_FOLLOWING
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.run.preparation.chosen_settings import ChosenSettings
from splitbrain.harness.run.preparation.startup import await_startup
from splitbrain.harness.run.preparation.survey import create_target, inspect_project
from splitbrain.harness.store.plan import Plan

QUERY_TIMEOUT_S = 3.0
SERVER_ERRORS = (SplitbrainError, Definite, Indefinite, OSError)
ByService = dict[str, Mapping[str, LiveSetting]]


class Server(NamedTuple):
    """A running server of a project, with a login that it has accepted."""

    service: str
    target: Target
    access: Access


class Answers(NamedTuple):
    """The settings that a project's services have told, and the services that would not."""

    told: ByService
    silent: list[str]


def attach_to_copy(plan: Plan, copy: Copy) -> Attach:
    """Return the selection of all the copy's services, also of those that the plan does not test."""
    return Attach(copy.project, source=plan.copy_source, copy=copy)


def await_servers(plan: Plan, copy: Copy) -> None:
    """Wait until no system of the copy seems to be starting."""
    with contextlib.suppress(SplitbrainError):  # the command's own survey reports what is wrong
        attach = attach_to_copy(plan, copy)
        await_startup(replace(plan, target=""), lambda: inspect_project(attach, plan.target_options), needs_system=False)


def is_tested(plan: Plan, service: str) -> bool:
    """Return whether --service includes this one."""
    selected, _ = resolve_names(plan.service, [Aliases(service, service, also=(f"{service}-1",))])
    return not plan.service or bool(selected)


def compare_live_settings(plan: Plan, copy: Copy, say: Say) -> Copy:
    """Return the copy with a record of each such setting that it lacks, and with a note on the services that could not be compared."""
    original = find_running_original(copy)
    if original is None:
        return copy
    try:
        answers = clock.run(_read_settings(Attach(containers=original.containers), plan.target_options))
    except SplitbrainError as error:  # its containers have stopped meanwhile, or this machine cannot reach them
        return _note_uncompared(copy, "the running original", error.seen, say)
    if silent := [service for service in answers.silent if is_tested(plan, service)]:
        why = "it refused the login or the query, or did not answer"
        copy = _note_uncompared(copy, f"the running original's {format_name_list(silent)}", why, say)
    wanted = {service: settings for service, settings in answers.told.items() if settings and is_tested(plan, service)}
    if not wanted:
        return copy
    chosen = ChosenSettings.read(plan.copy_source)

    def compare() -> tuple[list[MissingSettings], list[str]]:
        present: ByService = {}
        with contextlib.suppress(SplitbrainError):  # the command's own survey reports what is wrong
            present = clock.run(_read_settings(attach_to_copy(plan, copy), plan.target_options)).told
        comparable = {service: settings for service, settings in wanted.items() if service in present}
        return list(list_missing(comparable, present, original.changed_services, chosen)), sorted(wanted.keys() - present.keys())

    missing, silent = compare()
    if missing or silent:
        await_servers(plan, copy)
        missing, silent = compare()
    if silent:
        copy = _note_uncompared(copy, f"the running original's {format_name_list(silent)}", "the copy did not tell its own", say)
    return replace(copy, missing_settings=(*copy.missing_settings, *missing))


def _note_uncompared(copy: Copy, owner: str, why: str, say: Say) -> Copy:
    note = f"the settings of {owner} were not compared with the copy's ({why}), so the copy may lack some that were made at run time"
    say(f"note: {note}")
    return replace(copy, notes=(*copy.notes, note))


def list_missing(wanted: ByService, present: ByService, changed: frozenset[str], chosen: ChosenSettings) -> Iterator[MissingSettings]:
    """Compare the original's settings with the copy's. Those of a `changed` service count only if they would outlast its container."""
    for service, settings in wanted.items():
        for name, setting in settings.items():
            own = present.get(service, {}).get(name)
            if (own is not None and own.value == setting.value) or chosen.has(name) or (service in changed and not setting.is_stored):
                continue
            says = f"the running {service} has {name} set to {setting.value or 'nothing'}, unlike the copy"
            yield MissingSettings(service, says, setting.remedy.replace("{service}", service))


async def _read_settings(attach: Attach, options: Mapping[str, Any]) -> Answers:
    """Take the settings of each service's first server that tells some."""
    told: ByService = {}
    async with open_servers(attach, options, HasLiveSettings) as (servers, services):
        for service, target, access in servers:
            assert isinstance(target, HasLiveSettings)
            with contextlib.suppress(Exception):  # it is denied, or a look-alike of the product answers in another form
                told[service] = told.get(service) or await target.read_live_settings(access)
    return Answers(told, sorted(services - told.keys()))


@contextlib.asynccontextmanager
async def open_servers(attach: Attach, options: Mapping[str, Any], protocol: type) -> AsyncIterator[tuple[list[Server], set[str]]]:
    """Yield the servers whose target follows a protocol, and all services with such a server, even if it has refused the login.

    Each is logged into alone, since two services may have different passwords.
    """
    async with open_project(attach) as project:
        servers, services = [], set()
        for system in detect_systems(project.seen):
            helpers = {node for helper in system.helpers for node in helper.instances if not system.instances[node].serves}
            for node in system.instances.keys() - helpers if isinstance(load_target_class(system.target), protocol) else ():
                services.add(project.seen[node].service)
                with contextlib.suppress(*SERVER_ERRORS):
                    servers.append(await _log_in(project, system, node, options, is_copy=attach.copy is not None))
        yield sorted(servers, key=lambda server: server.access.node.label), services


async def _log_in(project: Project, system: DetectedSystem, name: str, options: Mapping[str, Any], is_copy: bool) -> Server:
    cls = load_target_class(system.target)
    target = create_target(cls, DetectedSystem(system.target, {name: system.instances[name]}), {**options, ALL_FOLLOWING: ""})
    site: ClientSite = await project.site(system.instances, cls.ports, target.opt)
    await settle_logins(target, site, is_copy)
    node = next(node for node in site.nodes if node.name == name)
    access = target.access(node, site, scale_limit(QUERY_TIMEOUT_S))
    if not is_copy and target.serves(node):
        with remember_refusal(target, site):  # each further copy would send the wrong password again, which may lock the account
            await target.check_login(access, "client")
    return Server(project.seen[name].service, target, access)
