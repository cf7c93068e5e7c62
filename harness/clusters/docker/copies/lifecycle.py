"""The steps that start a disposable copy of a Compose project, and remove it again."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import shlex
import shutil
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy
from pathlib import Path
from typing import NamedTuple

import msgspec
from docker.errors import APIError

from splitbrain.harness.clusters.docker.cleanup.marker import mark_copy
from splitbrain.harness.clusters.docker.cleanup.removal import remove_run
from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.copies.changes.change_preparation import DesignedChange, design_change, prepare_change
from splitbrain.harness.clusters.docker.copies.disks.disks import provide_disks, shorten_anonymous_volumes
from splitbrain.harness.clusters.docker.copies.hosts.reading import choose_reading
from splitbrain.harness.clusters.docker.copies.hosts.task_file_mounts import mount_task_files
from splitbrain.harness.clusters.docker.copies.isolation.advertised import list_advertised
from splitbrain.harness.clusters.docker.copies.isolation.binds import Bind, list_binds
from splitbrain.harness.clusters.docker.copies.isolation.command_gate import gate_commands, refuse_ungated_commands
from splitbrain.harness.clusters.docker.copies.isolation.filling import fill_private_copies, survey_engine_host
from splitbrain.harness.clusters.docker.copies.isolation.host_files import PathFacts
from splitbrain.harness.clusters.docker.copies.isolation.images import ImageSupply, name_default_images
from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.isolation.networks import check_host_is_outside, check_subnets_are_free, count_replicas
from splitbrain.harness.clusters.docker.copies.isolation.original import OriginalSurvey, survey_original
from splitbrain.harness.clusters.docker.copies.isolation.resolver import name_resolver, start_resolver, use_resolver
from splitbrain.harness.clusters.docker.copies.isolation.subnet_move import move_fixed_subnets
from splitbrain.harness.clusters.docker.copies.isolation.subnet_ties import describe_fixed_subnets
from splitbrain.harness.clusters.docker.copies.isolation.ulimits import lower_open_file_limits
from splitbrain.harness.clusters.docker.copies.isolation.user_commands import Original, refuse_commands_on_original
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.copies.project.leaving_out import ALL_SERVICES
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.clusters.docker.copies.settings.settings_files import read_original_folders
from splitbrain.harness.clusters.docker.copies.settings.settings_writer import seed_named_files
from splitbrain.harness.clusters.docker.copies.start.evidence import register_copy_secrets, store_logs_on_failure
from splitbrain.harness.clusters.docker.copies.start.second_starts import list_followers
from splitbrain.harness.clusters.docker.copies.start.set_up_command import run_set_up
from splitbrain.harness.clusters.docker.copies.start.starting import start_services
from splitbrain.harness.clusters.docker.copies.start.waiting import READY_TIMEOUT_S, ReadinessWait
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine
from splitbrain.harness.clusters.docker.engine.helper import remove_container
from splitbrain.harness.clusters.docker.engine.images import ensure_images
from splitbrain.harness.clusters.docker.engine.labels import PROJECT
from splitbrain.harness.clusters.docker.network.firewall import guard_services, install_firewall
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS
from splitbrain.harness.clusters.docker.resident.processes import dismiss_resident
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Completed, Say
from splitbrain.harness.core.protocols.copies import Copy, CopyDiscarded, CopySource, DiskRequest
from splitbrain.harness.core.protocols.original_settings import StoredSettings
from splitbrain.harness.core.util.command_record import add_entry, create_run_id
from splitbrain.harness.core.util.interrupts import defer_first_interrupt, interrupt_on_sigterm

MAX_REMOVAL_ROUNDS = 3


class CopySettings(NamedTuple):
    """How one command starts its copy.

    commands         the user's commands that will run on this machine, apart from the set-up
    ready_timeout_s  the user's limit for the start
    reuse_images     an earlier copy of the same series has built them, and has read the project
    disks            None for plain volumes
    store            where the logs of a failed start go
    required         patterns for the services that must not be left out, apart from the data services
    adapt            changes the resolved project, before it is made private
    stored_settings  what to look for in the original's data folders
    moves_subnets    it runs beside another copy, and `subnet_ties.py` has found that it can do without its fixed subnets
    """

    commands: Sequence[str] = ()
    ready_timeout_s: float | None = None
    keep: bool = False
    offline: bool = False
    reuse_images: bool = False
    disks: DiskRequest | None = DiskRequest()
    store: Path | None = None
    required: Sequence[str] = ALL_SERVICES
    adapt: Callable[[Model], None] = lambda model: None
    stored_settings: Sequence[StoredSettings] = ()
    moves_subnets: bool = False


DEFAULT_SETTINGS = CopySettings()
_workers: dict[CopySource, set[str]] = defaultdict(set)  # what this command's earlier copies have shown
_models: dict[CopySource, Model] = {}  # as the first copy of a series has read them
_open_waits: dict[CopySource, ReadinessWait] = {}  # of the copy that is up


@contextlib.contextmanager
def open_copy(source: CopySource, say: Say, settings: CopySettings = DEFAULT_SETTINGS) -> Iterator[Copy]:
    """Start a copy, yield it once it is ready, and remove it afterwards. Raise UsageError or SetupError if it cannot be started."""
    add_entry("compose file", os.path.realpath(source.files[0]))
    compose = _find_compose(source)
    blueprint, change = _design_copy(compose, source, settings, say)
    with interrupt_on_sigterm(), contextlib.closing(Engine()) as engine, contextlib.ExitStack() as removal:
        ensure_images(engine, None, settings.offline, say)
        has_started = threading.Event()
        removal.callback(lambda: _remove_copy(engine, blueprint, say, is_announced=has_started.is_set()))
        with engine.translate_errors("preparing the copy"):
            forms = [blueprint] if change is None else [blueprint, change.blueprint]
            if not settings.moves_subnets:
                for form in forms:
                    check_subnets_are_free(engine, form.model)
                    check_host_is_outside(engine, form)
            folder = mark_copy(engine, blueprint.id, source.files[0])
            removal.callback(shutil.rmtree, folder, ignore_errors=True)
            supply = ImageSupply(engine, compose, folder, say, blueprint.data_services)
            for form in forms:
                mount_task_files(engine, form)
                _provide_images(supply, form, settings)
            followers = list_followers(blueprint.model["services"], blueprint.data_services)  # while all mounts have the long syntax
            if settings.moves_subnets:
                move_fixed_subnets(engine, blueprint)
            copy = _prepare_copy(engine, forms, folder, settings.disks, compose.is_legacy, source.set_up)
            if change is not None:
                copy = prepare_change(engine, copy, blueprint, change, compose.is_legacy)
        if settings.keep:
            removal.enter_context(_keep_copy(removal.pop_all(), say, _describe_kept(compose, copy)))
            removal.callback(dismiss_resident, engine, copy.id)
        if settings.store is not None:
            removal.enter_context(store_logs_on_failure(engine, copy, settings.store))
        removal.enter_context(gate_commands(copy))
        has_started.set()
        say(f"starting a copy of {' + '.join(Path(file).name for file in source.files)} as the project {copy.project}")
        for note in copy.notes:
            say(f"note: {note}")
        readiness = ReadinessWait(
            engine, copy.project, say, settings.ready_timeout_s, _workers[source], copy.data_services, followers=followers
        )
        with _name_gaps_on_failure(blueprint), engine.translate_errors("starting the copy"):
            seed_named_files(engine, compose, copy, settings.stored_settings)
            notes = _start_copy(engine, compose, copy, readiness, source.set_up, settings.ready_timeout_s, say)
            jobs = readiness.list_jobs()
        _open_waits[source] = readiness
        removal.callback(_open_waits.pop, source, None)
        removal.callback(remember_workers, source)
        for note in notes:
            say(f"note: {note}")
        workers = (*_workers[source], *readiness.notes)
        yield msgspec.structs.replace(copy, notes=(*copy.notes, *notes), jobs=jobs, workers=workers, stalled=readiness.stalled)


@functools.cache
def _find_compose(source: CopySource) -> Compose:
    """Return the same program for all copies of a project, so that it is asked for its version once."""
    return Compose()


def _read_model(compose: Compose, source: CopySource, is_of_series: bool) -> Model:
    """Return the resolved project. With a pending change it is read again, or an edit of the files would pass for a part of that."""
    if not is_of_series or source.change or source not in _models:
        _models[source] = resolve_model(compose, source)
    return deepcopy(_models[source])


def remember_workers(source: CopySource) -> None:
    """Spare later copies the wait for those services of the present one that have turned out to be workers."""
    if (readiness := _open_waits.get(source)) is None:
        return
    with contextlib.suppress(*DOCKER_ERRORS):  # the next copy then waits for them again
        _workers[source] |= readiness.list_workers()


def _design_copy(compose: Compose, source: CopySource, settings: CopySettings, say: Say) -> tuple[Blueprint, DesignedChange | None]:
    """Decide what the copy and its pending change consist of, or refuse them. This leaves nothing on the Engine."""
    copy_id = create_run_id()

    def survey(paths: Mapping[str, bool]) -> dict[str, PathFacts]:
        with contextlib.closing(Engine()) as engine:
            ensure_images(engine, None, settings.offline, say)
            return survey_engine_host(engine, copy_id, paths, source.folder)

    def find_original() -> OriginalSurvey:
        with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for the original"):
            return survey_original(engine, model, source)

    model = _read_model(compose, source, is_of_series=settings.reuse_images)
    reading = choose_reading(model, source, lambda: find_original().is_started_from_files)
    if reading.says:
        say(reading.says)
    if not settings.reuse_images:  # or else the first copy of the series has done so
        reading.check_variables(compose, source)
    hosting = reading.adapt(model)
    source = msgspec.structs.replace(source, without=hosting.expand(source.without))
    settings.adapt(model)
    found = find_original()

    def isolate(form: Model, related: Sequence[Bind] = ()) -> Blueprint:
        own_source = source
        if source.change and form is model:  # --without may name a service that only the changed project has
            own_source = msgspec.structs.replace(source, without=tuple(name for name in source.without if name in model["services"]))
        isolated = isolate_model(form, own_source, copy_id, survey, found, settings.required, related)
        isolated.advertised = list_advertised(form, source.set_up)
        return isolated

    blueprint, change = design_change(compose, source, model, isolate, reading.adapt) if source.change else (isolate(model), None)
    blueprint.hosting = hosting
    project, *objects = blueprint.original
    original = Original(
        project,
        objects,
        source.files,
        ports=[str(port.host_port) for port in found.ports],
        mounted=[*found.mounted, *(bind.path for bind in list_binds(model) if not bind.mount.get("read_only"))],
        folder=source.folder,
        aliases=blueprint.original_projects[1:],
        addresses=found.addresses,
        others=found.others,
    )
    refuse_commands_on_original([source.set_up, *settings.commands], original)
    refuse_ungated_commands([source.set_up, *settings.commands], found.open_ports)
    if settings.stored_settings:
        with contextlib.closing(Engine()) as engine, engine.translate_errors("reading the original's settings"):
            ensure_images(engine, None, settings.offline, say)
            blueprint.original_folders = read_original_folders(engine, model, blueprint, settings.stored_settings)
    return blueprint, change


def _provide_images(supply: ImageSupply, blueprint: Blueprint, settings: CopySettings) -> None:
    services = blueprint.model["services"]
    for project in blueprint.original_projects:
        name_default_images(services, project)
    if settings.offline:
        blueprint.notes += supply.adopt_original_builds(services, blueprint.original_tags)
    supply.provide(blueprint.model, settings.offline, settings.reuse_images)


def _prepare_copy(
    engine: Engine, forms: Sequence[Blueprint], folder: Path, request: DiskRequest | None, is_legacy: bool, set_up: str
) -> Copy:
    """Create what must exist before the containers do, and write the copy's Compose file. A second form is that of a pending change."""
    blueprint = forms[0]
    fixed_subnets = None if blueprint.moved_networks else describe_fixed_subnets(blueprint, set_up)
    with ThreadPoolExecutor(2) as pool:  # each step mostly waits for its helper container
        firewall = pool.submit(install_firewall, engine, blueprint.id)
        resolver = pool.submit(start_resolver, engine, forms)
        disks = {} if request is None else provide_disks(engine, blueprint, is_legacy, request)
        fill_private_copies(engine, blueprint)
        lower_open_file_limits(engine, blueprint)
        for form in forms:
            guard_services(form.model, firewall.result())
            use_resolver(form, resolver.result())
    if is_legacy:
        shorten_anonymous_volumes(blueprint.model)
    file = folder / "compose.json"
    file.write_text(json.dumps(blueprint.model, indent=2, ensure_ascii=False), encoding="utf-8")
    services = blueprint.model["services"]
    return Copy(
        blueprint.id,
        blueprint.project,
        str(file),
        blueprint.original,
        disks,
        tuple(blueprint.notes),
        original_ports=blueprint.original_ports,
        advertised=blueprint.advertised,
        absent_stores=blueprint.absent_stores,
        data_services=tuple(name for name in blueprint.data_services if name in services and count_replicas(services[name])),
        folder_owners=tuple(blueprint.folder_owners),
        dependencies={name: tuple(service.get("depends_on", ())) for name, service in services.items()},
        original_projects=blueprint.original_projects,
        original_folders=tuple(blueprint.original_folders),
        storage_differences=blueprint.storage_differences,
        hosting=blueprint.hosting,
        fixed_subnets=fixed_subnets,
    )


@contextlib.contextmanager
def _name_gaps_on_failure(blueprint: Blueprint) -> Iterator[None]:
    """If the block raises SetupError, let its hint name what the copy lacks."""
    try:
        yield
    except SetupError as error:
        if blueprint.gaps:
            cause = f"the cause may be that in the copy, {' and '.join(blueprint.gaps)}"
            error.way_out = "; ".join(filter(None, [cause, error.way_out]))
        raise


def _start_copy(
    engine: Engine, compose: Compose, copy: Copy, readiness: ReadinessWait, set_up: str, limit_s: float | None, say: Say
) -> list[str]:
    """Start the containers, form the cluster, and wait until all is ready. Return notes for the user."""
    _bring_up(functools.partial(start_services, engine, compose, copy, say), readiness, needs_health=not set_up)
    readiness.second_starts.end()
    register_copy_secrets(engine, copy)
    if set_up:
        say("running the set-up command")
        run_set_up(copy, set_up, limit_s or READY_TIMEOUT_S, threading.Event())
        readiness.wait()
    return [*readiness.second_starts.notes.values(), *readiness.notes.values()]


def _bring_up(start: Callable[[threading.Event], Completed], readiness: ReadinessWait, needs_health: bool) -> None:
    """Run `docker compose up` in a thread, because it waits for dependencies silently and without a time limit."""

    def is_starting() -> bool:
        if not starting.done():
            return True
        if (completed := starting.result()).code:
            readiness.report_failed_service()
            problem = f"Compose could not start the copy: {quote_last_words(completed)}"
            raise SetupError(problem, way_out="correct the file, or, if that service holds no data, leave it out: --without SERVICE")
        return False

    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        try:
            starting = pool.submit(start, stop)
            readiness.wait(is_starting, needs_health)
        finally:
            stop.set()


@contextlib.contextmanager
def _keep_copy(removal: contextlib.ExitStack, say: Say, notice: str) -> Iterator[None]:
    """Print the notice after the block, in place of the removal, unless the copy is discarded."""
    with contextlib.ExitStack() as kept:
        kept.callback(say, notice)
        try:
            yield
        except CopyDiscarded:
            kept.pop_all()
            removal.close()
            raise


def _describe_kept(compose: Compose, copy: Copy) -> str:
    command = shlex.join([*compose.program, "-p", copy.project, "-f", copy.file, "ps"])
    return f"the copy is kept: `{command}` lists it, and `splitbrain heal {copy.id}` removes it"


def remove_copy_quietly(copy: Copy) -> None:
    """Remove a copy before the end of its block, which tries again and reports what is left. A fork may call this."""
    shutil.rmtree(Path(copy.file).parent, ignore_errors=True)  # before the marker, which tells `heal` where it is
    with contextlib.suppress(SplitbrainError), contextlib.closing(Engine()) as engine:
        _remove_copy(engine, copy, lambda _: None)


def _remove_copy(engine: Engine, blueprint: Blueprint | Copy, say: Say, is_announced: bool = True) -> None:
    """Remove everything of a copy. A failure is printed and not raised, since it must replace neither a verdict nor an earlier error."""
    with defer_first_interrupt():
        if is_announced:
            with contextlib.suppress(OSError):  # the terminal may be gone
                say("removing the copy")
        try:
            with engine.translate_errors("removing the copy"):
                problems = _remove_objects(engine, blueprint)
        except SplitbrainError as error:
            problems = [error.seen]
        if problems:
            say(f"warning: a part of the copy remains: {'; '.join(problems)}; run `splitbrain heal {blueprint.id}`")


def _remove_objects(engine: Engine, blueprint: Blueprint | Copy) -> list[str]:
    """Return what could not be removed."""

    def remove(container: str) -> None:
        with contextlib.suppress(APIError):  # `remove_run` tries again, and reports it
            remove_container(engine, container)

    # The Engine may still be creating a container for a Compose that was killed.
    for _ in range(MAX_REMOVAL_ROUNDS):
        containers = engine.api.containers(all=True, filters={"label": [f"{PROJECT}={blueprint.project}"]})
        with ThreadPoolExecutor() as pool:
            list(pool.map(remove, [name_resolver(blueprint.project), *(container["Id"] for container in containers)]))
        _, problems = remove_run(engine, blueprint.id)
        if not problems and not engine.api.containers(all=True, filters={"label": [f"{RUN}={blueprint.id}"]}):
            break
    return problems
