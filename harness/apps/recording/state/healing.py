"""Puts back the data that a killed run has overwritten, for `splitbrain heal`.

People may have gone on working with that data. So this shows what differs, saves the present state, and asks before it overwrites anything.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import shutil
import time
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path

import msgspec

from splitbrain.harness.apps.recording.state import journal
from splitbrain.harness.apps.recording.state.halting import ApplicationHalt
from splitbrain.harness.apps.recording.state.journal import Journal, Manifest, Part
from splitbrain.harness.apps.recording.state.last_restore import LastRestore, restore_and_restart
from splitbrain.harness.apps.recording.state.ownership import Project
from splitbrain.harness.apps.recording.state.project import FILES, identify_storage, import_kind
from splitbrain.harness.apps.recording.state.restorable import Recovery, RestoreError
from splitbrain.harness.apps.recording.state.retrying import call_patiently
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.apps.scenarios.stores.discovery import locate_server, name_target
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import ensure_images
from splitbrain.harness.clusters.survey.admission import can_ask, is_agreed
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Attach, Say
from splitbrain.harness.steps.templates import StepError

SAVED = "overwritten"  # the folder, in the user's state folder, for what heal has replaced
MAX_SHOWN_LINES = 30
MIN_DRAFT_AGE_S = 5


def heal_data(is_confirmed: bool, say: Say, run_ids: Collection[str] | None = None) -> tuple[int, int]:
    """Offer to restore the data of each dead run, or only of `run_ids`. Return how many journals were removed, and how many remain."""
    removed = failed = 0
    for folder in journal.list_journals():
        if run_ids is not None and folder.name not in run_ids:
            continue
        try:
            with contextlib.closing(Journal(folder)) as held:
                if manifest := journal.read_manifest(folder):
                    asyncio.run(_heal_run(folder, manifest, is_confirmed, say))
                elif time.time() - folder.stat().st_mtime < MIN_DRAFT_AGE_S:  # its run is about to lock it
                    continue
                held.remove()
            removed += 1
            continue
        except BlockingIOError:
            say(f"kept the copy of the data of run {folder.name}, which is in progress")
            continue
        except SplitbrainError as error:
            problem = error.seen
            remedy = error.way_out
        except StepError as error:
            problem = f"Splitbrain {error}"
            remedy = error.hint
        except (OSError, msgspec.DecodeError) as error:
            problem = f"a file cannot be used: {error}"
            remedy = ""
        failed += 1
        say(f"the data that run {folder.name} has overwritten was not put back: {problem}")
        command = f"splitbrain heal {folder.name}"
        say(f"  to put it back: {f'{remedy}; then ' if remedy else ''}run `{command}` in a terminal, or `{command} --yes`")
        say(f"  to keep the data as it is now: delete {folder}")
    return removed, failed


async def _heal_run(folder: Path, manifest: Manifest, is_confirmed: bool, say: Say) -> None:
    """Attach to the run's containers without intercepting them. Only finding a route to a container needs the event loop."""
    with contextlib.closing(Engine()) as engine:
        with engine.translate_errors("listing the containers"):
            running = {each["Names"][0].lstrip("/") for each in engine.api.containers()} & manifest.containers.keys()
        if down := [part.container for part in manifest.parts if part.container and part.container not in running]:
            raise SetupError(f"{down[0]} is not running", way_out="start it")
        if not running:
            raise SetupError("none of its containers is running", way_out="start them")
        try:
            ensure_images(engine, None, False, say)  # the run may have been made by a version with another helper
        except SplitbrainError as error:  # a database can usually be restored without it
            say(error.seen)
        run_id = secrets.token_hex(3)  # under the run's own id, its late clean-up would restart what is halted here
        application = ContainerApplication(engine, Attach(containers=tuple(sorted(running))), run_id)
        try:
            project = Project(application, run_id, manifest.mounts)
            with contextlib.closing(project.engine), contextlib.ExitStack() as stack:
                halt = ApplicationHalt(project, lambda note: say(f"  {note}"))
                recoveries = await asyncio.to_thread(_open_recoveries, project, halt, manifest, folder, stack)
                halt.choose_containers()
                # The routes are known now. In this thread, Ctrl-C reaches the question.
                _offer(recoveries, halt, folder.name, manifest.started, _list_replaced(project, manifest), is_confirmed, say)
        finally:
            application.close_routes()


def _list_replaced(project: Project, manifest: Manifest) -> list[str]:
    """Return the containers that were recreated since the run, unless they have kept their volumes, and with those their data."""
    storage = identify_storage(project)
    recreated = [name for name, identity in project.ids.items() if manifest.containers[name] != identity]
    with_other_storage = {name for name in recreated if storage[name] != manifest.storage.get(name)}
    emptied = {name for name in recreated if name in project.databases and not storage[name]}
    return sorted(with_other_storage | emptied)


def _open_recoveries(
    project: Project, halt: ApplicationHalt, manifest: Manifest, folder: Path, stack: contextlib.ExitStack
) -> dict[str, Recovery]:
    """Return the recovery of each part, by the part's name for the user."""
    application = project.application
    recoveries = {}
    systems = {Part(name_target(system), name): system for system in detect_systems(application.containers) for name in system.instances}
    for index, part in enumerate(manifest.parts):
        recover: Callable[..., Recovery] = import_kind(part.kind).recover
        if not part.container:
            recover = partial(recover, project)
        elif part in systems:
            locate = partial(locate_server, application, systems[part], part.container)
            locate()  # this finds the route, which cannot be done later in the event loop's thread
            recover = partial(recover, halt.build_site(part.container, locate))
        else:
            raise SetupError(f"the database in {part.container} has not started", way_out="wait until it has")
        name = part.container or part.kind
        recoveries[name] = call_patiently(name, partial(recover, folder / str(index)))
        stack.callback(recoveries[name].close)
    return recoveries


def _offer(
    recoveries: dict[str, Recovery], halt: ApplicationHalt, run_id: str, started: float, anew: list[str], is_confirmed: bool, say: Say
) -> None:
    """Show what has changed since a run, and put its data back if the user agrees. `anew` are the containers that were replaced."""
    changes = {name: call_patiently(name, recovery.describe_changes) for name, recovery in recoveries.items()}
    if not (lines := [line for each in changes.values() for line in each]):
        say(f"the data is as it was before run {run_id}")
        return
    _show_changes(lines, run_id, started, say)
    # A replaced container matters only if something would be written to it. `--yes` was not given with that in mind.
    at_risk = [name for name in anew if name in recoveries or changes.get(FILES)]
    if at_risk:
        say(f"  {at_risk[0]} was created anew since, and may hold other data")
        if is_confirmed and not can_ask():
            raise SetupError(f"--yes does not cover the new container {at_risk[0]}", way_out="use a terminal")
    for line in halt.describe():
        say(line)
    if not (is_confirmed or can_ask()):
        raise SetupError("there is no terminal to ask at")
    _save_and_ask(recoveries, run_id, say, must_ask=bool(at_risk) or not is_confirmed)
    _restore(recoveries, halt, say)
    say(f"put back the data as it was before run {run_id}")


def _show_changes(lines: list[str], run_id: str, started: float, say: Say) -> None:
    say(f"run {run_id} has not put back the data of {time.strftime('%Y-%m-%d %H:%M', time.localtime(started))}. This has changed since:")
    for line in lines[:MAX_SHOWN_LINES]:
        say(f"  {line}")
    if len(lines) > MAX_SHOWN_LINES:
        say(f"  and {len(lines) - MAX_SHOWN_LINES} more")


def _save_and_ask(recoveries: dict[str, Recovery], run_id: str, say: Say, must_ask: bool) -> None:
    """Save the present state. Raise SetupError, and delete it again, if the user does not agree that it is overwritten."""
    saved = journal.create_folder(SAVED, f"{run_id}-{time.strftime('%Y%m%d-%H%M%S')}")
    try:
        _save_present(recoveries, saved)
        say(f"saved the present state in {saved}; it is not masked, so delete it when you no longer need it")
        if must_ask:
            if not is_agreed("Put back the data of that time?"):
                raise SetupError("you have not agreed, so the saved state was deleted again")
            _save_present(recoveries, saved)  # with what was written while the question waited
    except BaseException:  # nothing has been overwritten
        shutil.rmtree(saved, ignore_errors=True)
        raise


def _restore(recoveries: dict[str, Recovery], halt: ApplicationHalt, say: Say) -> None:
    """Overwrite the present data. Raise RestoreError if some of the old data could not be put back."""
    ending = restore_and_restart(halt, [LastRestore(name, recovery.restore, recovery.is_erased) for name, recovery in recoveries.items()])
    for clause in ending.remarks:
        say(f"  {clause}")
    if ending.losses:
        raise RestoreError("; ".join(ending.losses))


def _save_present(recoveries: dict[str, Recovery], folder: Path) -> None:
    for name, recovery in recoveries.items():
        shutil.rmtree(folder / name, ignore_errors=True)
        (folder / name).mkdir(mode=0o700)
        call_patiently(name, partial(recovery.save_current, folder / name))
    journal.sync_folder(folder)
