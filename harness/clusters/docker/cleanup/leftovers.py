"""Finds and removes what killed runs left on this Engine, and checks the Engine for `splitbrain doctor`.

Containers, networks and volumes do not expire, so those of a killed run stay until a command removes them. Their labels identify the owner
process, and the run's record volume (`record.py`) lists the containers it attached to. The agent's `heal` command, run in a helper
container, undoes nftables tables, stopped processes and clock changes.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.cleanup.damage import describe_damage
from splitbrain.harness.clusters.docker.cleanup.leftover_data import remove_leftover_data
from splitbrain.harness.clusters.docker.cleanup.marker import COPY_ROLE, remove_private_folder
from splitbrain.harness.clusters.docker.cleanup.removal import remove_run
from splitbrain.harness.clusters.docker.engine.engine import (
    ATTACHED,
    LABEL,
    ROLE,
    RUN,
    Engine,
    is_owner_alive,
    make_once_labels,
)
from splitbrain.harness.clusters.docker.engine.helper import RESIDENT_ROLE, run_once
from splitbrain.harness.clusters.docker.engine.images import AGENT, BASE, helper_tag
from splitbrain.harness.clusters.docker.engine.volumes import find_helper_image, free_loop_devices
from splitbrain.harness.clusters.docker.network.firewall import FIREWALL_ROLE, TABLE_PREFIX, remove_firewall
from splitbrain.harness.clusters.docker.network.inspector import Inspector
from splitbrain.harness.clusters.docker.nodes import record as docker_record
from splitbrain.harness.clusters.docker.nodes.stop_claims import RECORD_ROLE
from splitbrain.harness.clusters.docker.resident.processes import dismiss_resident, list_hosted_runs
from splitbrain.harness.core.errors import SetupError, SplitbrainError, format_error
from splitbrain.harness.core.protocols.cluster import Diagnosis, Say
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count

HEALING_ROLES = ("helper", "once", "holds")  # roles of the containers in which a dead run heals itself
HEALING_LIMIT_S, QUIET_S, MAX_HEAL_ROUNDS = 20.0, 1.0, 3
LIST_TABLES_SCRIPT = (
    "import json, subprocess; print(subprocess.run(['nft', '-j', 'list', 'tables'], capture_output=True, text=True).stdout)"
)


def heal_until_clean(everyone: bool, say: Say, only: Collection[str] = ()) -> tuple[int, int]:
    """Like `heal`, but again until a pass finds nothing: the Engine may still be creating what a killed process has asked for."""
    removed = 0
    for _ in range(MAX_HEAL_ROUNDS + 1):
        removed_now, failed = heal(everyone, say, only)
        removed += removed_now
        if failed or not removed_now:
            return removed, failed
    say(format_error("docker: new leftovers keep appearing\nhint: end the command that creates them, and heal again"))
    return removed, 1


def heal(everyone: bool, say: Say, only: Collection[str] = ()) -> tuple[int, int]:
    """Remove the leftovers of runs whose owner is dead, or with `everyone` of all runs. Return the counts (removed, failed).

    `only` restricts this to some run ids. Raise SetupError if no Engine answers.
    """
    engine = Engine()
    try:
        with engine.translate_errors("looking for leftovers"):
            return _heal(engine, everyone, say, only)
    except SplitbrainError as error:  # an error after connecting, for example because of a concurrent heal
        command = "this command" if len(only) > 1 else f"`{' '.join(['splitbrain heal', *only])}`"
        say(format_error(f"docker: {error.seen}\nhint: run {command} again"))
        return 0, 1
    finally:
        engine.close()


def list_live_runs() -> list[str]:
    """Describe the runs on this Engine that `heal` skips. Raise SetupError if no Engine answers."""
    with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for runs in progress"):
        runs = list_objects_by_run(engine)
        living = _find_living(runs, _locate_agents(engine, runs))
        names = {run: ", ".join(sorted(_attached(runs, {run}))) for run in sorted(living)}
        return [f"run {run} at {engine.endpoint}" + (f" (attached to {each})" if each else "") for run, each in names.items()]


def _find_living(runs: Mapping[str, Sequence[Mapping[str, str]]], agents: Mapping[str, str]) -> set[str]:
    """Return the runs whose owner is alive, and those with one of the `agents` on a live copy.

    A kept cluster also counts as alive while a live run is attached to it.
    """
    living = {run for run, objects in runs.items() if any(is_owner_alive(labels) for labels in objects)}
    living |= {run for run, copy_id in agents.items() if copy_id in living}
    in_use = _attached(runs, living)
    return living | {run for run in runs if any(name.startswith((f"sb-{run}-", f"sb-{run}_")) for name in in_use)}


def _locate_agents(engine: Engine, runs: Mapping[str, Sequence[Mapping[str, str]]]) -> dict[str, str]:
    """Return each run whose agent is in the helper of a copy -> that copy."""
    copies = [run for run, objects in runs.items() if any(labels.get(ROLE) == RESIDENT_ROLE for labels in objects)]
    return {run: copy_id for copy_id in copies for run in list_hosted_runs(engine, copy_id)}


def heal_crashed(run_id: str, say: Say) -> tuple[int, int]:
    """Remove the leftovers of one run whose process has just died. Return the counts (removed, failed).

    The run's agent and pipe process are healing on their own at this moment. Wait for them first, because they make the run look alive.
    """
    removed, failed, messages = 0, 0, list[str]()
    with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for leftovers"):
        for _ in range(MAX_HEAL_ROUNDS):
            _wait_for_healing(engine, run_id)
            messages.clear()
            removed_now, failed = heal(False, messages.append, only=[run_id])
            removed += removed_now
            if run_id not in list_objects_by_run(engine):
                break
        else:
            messages.append(format_error(f"docker, run {run_id}: not everything could be removed.\nhint: splitbrain heal {run_id}"))
    for line in messages:
        say(line)
    return removed, failed


def _wait_for_healing(engine: Engine, run_id: str) -> None:
    """Wait until nothing of the run has been healing for a moment. After a limit, its agent in the helper of a copy is stopped."""
    busy_at = time.monotonic()
    deadline = busy_at + scale_limit(HEALING_LIMIT_S)
    copies: list[str] = []
    while time.monotonic() < min(deadline, busy_at + scale_limit(QUIET_S)):
        runs = _group_by_run(each["Labels"] for each in engine.api.containers(filters={"label": [f"{LABEL}=1"]}))
        copies = [copy_id for run, copy_id in _locate_agents(engine, runs).items() if run_id in (run, copy_id)]
        if copies or any(labels.get(ROLE) in HEALING_ROLES for labels in runs.get(run_id, ())):
            busy_at = time.monotonic()
        time.sleep(0.1)
    for copy_id in copies:
        dismiss_resident(engine, copy_id)


def _heal(engine: Engine, everyone: bool, say: Say, only: Collection[str] = ()) -> tuple[int, int]:
    # First: a starting run creates its network or marker before its table, so it cannot look dead.
    runs_with_tables, firewalls = _list_tables(engine)
    runs = list_objects_by_run(engine)
    agents = _locate_agents(engine, runs)
    living = _find_living(runs, agents)
    if everyone:
        living = living.difference(only) if only else set()
    in_use = _attached(runs, living)
    removed = failed = 0
    copies = firewalls | {run for run, objects in runs.items() if any(labels.get(ROLE) == COPY_ROLE for labels in objects)}
    # A copy goes after the run on it, whose agent may still hold its disks or restart its containers.
    for run in sorted({*runs, *runs_with_tables, *firewalls, *agents} - living, key=lambda run: (run in copies, run)):
        if only and run not in only:
            continue
        attached = sorted(_attached(runs, {run}) - in_use)  # a live run restores the containers that it is attached to
        started = 0
        if run in agents:
            dismiss_resident(engine, agents[run])
        if run in copies:
            removed_now, problems = _remove_copy(engine, run, runs.get(run, ()), run in firewalls)
        else:
            removed_now, problems = remove_run(engine, run)  # first the helper, which heals if it is still alive
        # Only a run with attached containers, a table or a record can have left effects outside its own objects.
        if attached or run in runs_with_tables or any(labels.get(ROLE) == RECORD_ROLE for labels in runs.get(run, ())):
            started, undone, not_undone, notes = _undo(engine, run, attached)
            removed_now, problems = removed_now + len(undone), problems + not_undone
            for message in notes:
                say(f"docker: {message}")
        if removed_now or started:
            counts = [format_count(started, "container") + " started"] * bool(started) + [
                format_count(removed_now, "object") + " removed"
            ] * bool(removed_now)
            say(f"docker, run {run}: {', '.join(counts)}")
        if damaged := describe_damage(runs.get(run, ())):
            say(f"docker, run {run}: healed, but {damaged}")
        for message in problems:
            say(format_error(f"docker, run {run}: {message}"))
        removed, failed = removed + removed_now, failed + len(problems)
    return removed, failed


def _remove_copy(engine: Engine, copy_id: str, objects: Sequence[Mapping[str, str]], has_table: bool) -> tuple[int, list[str]]:
    """Like `remove_run`, and also remove the copy's private folder."""
    folder_problems = remove_private_folder(copy_id, objects)
    removed, problems = remove_run(engine, copy_id)
    # `docker volume prune` deletes the empty volumes that record a copy's table and disks, since no container uses them.
    if has_table and not any(labels.get(ROLE) == FIREWALL_ROLE for labels in objects):
        freed, not_freed = free_loop_devices(engine, copy_id)
        why = "its disks are not freed yet" if not_freed else remove_firewall(engine, copy_id)  # it leads the next heal to them
        removed += freed + (not why)
        problems += [*not_freed, f"the copy's firewall: {why}"] if why else []
    return removed, folder_problems + problems


def _attached(runs: Mapping[str, Sequence[Mapping[str, str]]], run_ids: set[str]) -> set[str]:
    """Return the names of the containers that these runs attached to."""
    return {name for run in run_ids for labels in runs.get(run, ()) for name in labels.get(ATTACHED, "").split(",") if name}


def attached_by_other_runs(engine: Engine, run: str) -> set[str]:
    """Return the names of the containers that other live runs are attached to."""
    runs = list_objects_by_run(engine)
    return _attached(runs, {other for other, objects in runs.items() if other != run and any(is_owner_alive(labels) for labels in objects)})


def list_objects_by_run(engine: Engine) -> dict[str, list[Mapping[str, str]]]:
    """Return run id -> the labels of each object that the run created."""
    api, label_filter = engine.api, {"label": [f"{LABEL}=1"]}
    objects: list[Mapping[str, str]] = [each["Labels"] for each in api.containers(all=True, filters=label_filter)]
    objects += [each["Labels"] for each in api.networks(filters=label_filter)]
    objects += [each["Labels"] for each in api.volumes(filters=label_filter)["Volumes"] or ()]
    return _group_by_run(objects)


def _group_by_run(objects: Iterable[Mapping[str, str]]) -> dict[str, list[Mapping[str, str]]]:
    by_run: dict[str, list[Mapping[str, str]]] = {}
    for labels in objects:
        by_run.setdefault(labels.get(RUN, ""), []).append(labels)
    by_run.pop("", None)
    return by_run


def _list_tables(engine: Engine) -> tuple[set[str], set[str]]:
    """Return the runs that have an nftables table on the Engine's host, and the copies that have one. Raise SetupError if that fails.

    Without a helper image no agent has run here, so there are none.
    """
    if not (image := find_helper_image(engine)):
        return set(), set()
    result = run_once(engine, ["python3", "-c", LIST_TABLES_SCRIPT], make_once_labels(), image=image)
    if result.code:
        raise SetupError(f"the nftables tables could not be listed: {result.err.strip()[-200:]}")
    try:
        listed: list[dict[str, Any]] = json.loads(result.out)["nftables"]
    except ValueError:  # the kernel has no nftables
        return set(), set()
    tables = [item["table"] for item in listed if "table" in item]

    def select(family: str, prefix: str) -> set[str]:
        return {each["name"].removeprefix(prefix) for each in tables if each["family"] == family and each["name"].startswith(prefix)}

    return select("bridge", f"{LABEL}_"), select("inet", TABLE_PREFIX)


def _undo(engine: Engine, run: str, attached: Sequence[str]) -> tuple[int, list[str], list[str], list[str]]:
    """Undo a dead run's faults and restart its attached containers.

    Return the number of containers started, and messages about what was undone, what is left, and anything else of note.
    """
    image = find_helper_image(engine)
    # Start the containers first: the agent needs their pids, and removing the run's data needs their services.
    restored = docker_record.restore_containers(engine, run, attached, image)
    inspector, pids, undone, problems = Inspector(engine), [], list[str](), restored.failed
    for name in attached:
        with contextlib.suppress(NotFound):  # removed by its owner since
            pids += inspector.pids(inspector.inspect(name))
    if image:
        command = ["python3", "-I", AGENT, "heal", run, *map(str, pids)]
        result = run_once(engine, command, make_once_labels(), image=image)
        try:
            answer = json.loads(result.out)
            undone, problems = undone + answer["removed"], problems + answer["left"]
        except ValueError:
            problems.append(f"the fault agent could not check for leftover faults: {result.err.strip()[-200:]}")
    removed, remaining = remove_leftover_data(engine, run, attached)
    undone, problems, notes = undone + removed, problems + remaining, [*restored.notes, *removed]
    if not problems:
        # The record goes last, and only if nothing is left, so that the next heal can try again.
        undone += ["its record"] * docker_record.remove_record(engine, run)
    return len(restored.started), undone, problems, notes


def diagnose() -> list[Diagnosis]:
    """Return the lines for `splitbrain doctor`. The first says whether this cluster works."""
    try:
        engine = Engine()
    except SetupError as error:
        return [Diagnosis("Docker Engine", False, error.seen, error.way_out)]
    try:
        with engine.translate_errors("querying the Docker Engine"):
            version, info = engine.api.version(), engine.api.info()
            is_podman, is_rootless = engine.is_podman, engine.is_rootless
            present = {tag: bool(engine.image_id(tag)) for tag in (BASE, helper_tag())}
    except SetupError as error:
        return [Diagnosis("Docker Engine", False, error.seen, error.way_out)]
    finally:
        engine.close()
    description = (
        f"{version['Version']} (API {version['ApiVersion']}) on {info.get('OperatingSystem', '?')}, kernel {info.get('KernelVersion', '?')}"
    )
    lines = [Diagnosis("Docker Engine", True, f"{'Podman ' * is_podman}{description}, at {engine.endpoint}")]
    if is_rootless:
        result = "rootless: the fault agent has no rights on the host, whatever its capabilities"
        lines.append(Diagnosis("root", False, result, "for the faults marked below, use an Engine that runs as root"))
    if present[BASE]:
        lines.append(Diagnosis("base image", True, BASE))
    elif shutil.which("mmdebstrap"):
        lines.append(Diagnosis("base image", True, f"{BASE} is missing; it will be pulled, or built by mmdebstrap"))
    else:
        fix = f"docker pull {BASE}; without a registry: apt-get install mmdebstrap"
        lines.append(Diagnosis("base image", False, f"{BASE} is missing, and so is mmdebstrap, in case it cannot be pulled", fix))
    is_built = present[helper_tag()]
    lines.append(Diagnosis("fault agent's image", True, helper_tag() if is_built else "not built yet; `run` and `prepare` build it"))
    return lines
