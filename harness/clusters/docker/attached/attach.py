"""Selects the existing containers that a run attaches to, by compose project, label or name. Only faults ever change them.

Many systems under test are already running, with their own images, capabilities, users, volumes and networks. Their projects also contain
finished jobs, one-off containers and stopped containers; each of these is left out and reported with the reason. The code relies on
compose's labels, and on a container keeping its name when it is restarted or recreated.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from collections.abc import Collection, Iterable, Sequence
from datetime import datetime
from typing import Any, NamedTuple

from docker.errors import NotFound

from splitbrain.harness.clusters.attached import run_data
from splitbrain.harness.clusters.attached.data_folders import ANONYMOUS_VOLUME
from splitbrain.harness.clusters.docker.attached.origin import emit_origin
from splitbrain.harness.clusters.docker.engine.engine import LABEL, ROLE, RUN, Engine
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, ONEOFF, PROJECT, SERVICE
from splitbrain.harness.clusters.docker.engine.states import ContainerState, classify_container
from splitbrain.harness.clusters.docker.facts.launches import describe_launches
from splitbrain.harness.clusters.docker.facts.shared_namespaces import NodeSharedNamespaces, find_shared_namespaces
from splitbrain.harness.clusters.docker.nodes import record as docker_record
from splitbrain.harness.core.decisions.aliases import Aliases, format_exclusions, resolve_names
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import Attach, ClusterSpec, ExcludedContainer
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.settings.compose_option import format_path, has_project, split_compose_files
from splitbrain.harness.core.util.formatting import format_name_list

CONTAINER_ONLY_LABELS = (NUMBER, ONEOFF, "com.docker.compose.config-hash")
STACK_LABEL = "com.docker.stack.namespace"
MAX_PROJECTS_SHOWN = 12
SAME_STOP_WINDOW_S = 12.0  # `docker stop` gives each container ten seconds
LABEL_SEPARATOR = re.compile(r"[,\s]+")
Containers = Sequence[dict[str, Any]]


class ContainerSelection(NamedTuple):
    """The nodes n1, n2, ... to attach to, and the project's other containers with the reason for leaving each out.

    A node's label is its container's name, and its role is the compose service.
    """

    nodes: list[Node]
    left_out: list[ExcludedContainer]


def select_containers(engine: Engine, attach: Attach) -> ContainerSelection:
    """Select the requested containers that are running.

    Raise UsageError for an unknown name, and SetupError if none is running or an explicitly named one is paused.
    """
    all_containers, chosen = _list_containers(engine, attach)
    with engine.translate_errors("inspecting the containers to attach to"):
        states = {each["Id"]: classify_container(engine, each, chosen) for each in chosen}
    running = [each for each in chosen if states[each["Id"]].runs]
    if paused := [_name(each) for each in chosen if states[each["Id"]].paused and _is_named(each, attach, running)]:
        problem = f"not running: {', '.join(f'{name} (paused)' for name in paused)}"
        raise SetupError(problem, "nothing was touched", f"docker unpause {' '.join(paused)}")
    if not running:
        raise _none_running_error(chosen, states, _exited_last(engine, chosen))
    left_out = [_describe_stopped(each, states[each["Id"]]) for each in chosen if not states[each["Id"]].runs]
    return ContainerSelection(_number_nodes(running), left_out + _unselected_siblings(all_containers, chosen, attach))


def _is_named(container: dict[str, Any], attach: Attach, running: Containers) -> bool:
    """Return True if the container was requested by name, or its service was requested and has no running container."""
    if not attach.services:
        return bool(attach.containers)
    return _labels(container).get(SERVICE) not in {_labels(each).get(SERVICE) for each in running}


def attach_to(engine: Engine, spec: ClusterSpec) -> tuple[list[Node], list[ExcludedContainer], NodeSharedNamespaces]:
    """Return the run's nodes, the containers left out, and the namespaces that containers share.

    Also record the current state of borrowed containers in a volume, so that `splitbrain heal` can restore it after a kill -9.
    """
    if not engine.image_id(helper_tag()):
        hint = f"splitbrain prepare {spec.target.name} --cluster docker"
        raise SetupError("the fault agent's image is missing", "nothing was touched", hint)
    nodes, left_out = select_containers(engine, spec.attach)
    with engine.translate_errors("finding containers that share a network"):
        shared = NodeSharedNamespaces(nodes, find_shared_namespaces(engine))
        emit_origin(engine, spec, nodes[0].label)
        if spec.attach.compose:
            spec.emit(describe_launches(engine, nodes))
    if spec.attach.is_borrowed:
        with engine.translate_errors("recording the attached containers"):
            data_note = run_data.list_cleanup_labels(spec)
            docker_record.write_record(engine, spec.run_id, spec.owner_pid, [node.label for node in nodes], data_note)
    return nodes, left_out, shared


def list_running_selection(engine: Engine, attach: Attach) -> list[Node]:
    """Return the running containers that the selection covers now. Unlike at the start of a run, a name need not match any."""
    if attach.containers:
        with engine.translate_errors("listing the containers"):
            return _as_nodes([each for each in engine.api.containers() if _name(each) in attach.containers])
    try:
        _, chosen = _list_containers(engine, Attach(attach.compose, label=attach.label))
    except UsageError:
        return []
    if attach.services:
        matches, _ = resolve_names(attach.services, [_container_names(each) for each in chosen])
        ids = {match.key for match in matches}
        chosen = [each for each in chosen if each["Id"] in ids]
    return _as_nodes([each for each in chosen if each["State"] == "running"])


def list_running_with_siblings(engine: Engine, names: Collection[str]) -> list[str]:
    """Return the running containers among these and the others of their Compose projects. Docker's exceptions propagate."""
    listed = [each for each in list_all_containers(engine) if _labels(each).get(ROLE) in (None, "node")]
    selected = [each for each in listed if _name(each) in names]
    projects = {_labels(each)[PROJECT] for each in selected if PROJECT in _labels(each)}
    siblings = [each for each in listed if _labels(each).get(PROJECT) in projects and not _is_one_off(each)]
    return sorted({_name(each) for each in (*selected, *siblings) if each["State"] == "running"})


def find_nodes(engine: Engine, attach: Attach, must_run: bool = True, ours: bool = False) -> list[Node]:
    """Return the nodes for the selected containers. With `must_run=False`, include stopped ones, except finished jobs.

    `ours` means that a run created the containers, so they keep the node names of that run.
    """
    if must_run:
        return select_containers(engine, attach).nodes
    _, chosen = _list_containers(engine, attach)
    if ours:
        return _as_nodes(sorted(chosen, key=lambda each: int(_labels(each)[f"{LABEL}.node"][1:])))
    with engine.translate_errors("inspecting the containers"):
        return _number_nodes([each for each in chosen if not classify_container(engine, each, chosen).finished] or chosen)


def _list_containers(engine: Engine, attach: Attach) -> tuple[Containers, Containers]:
    """Return all containers, and the selected ones."""
    with engine.translate_errors("finding the containers to attach to"):
        all_containers = [each for each in list_all_containers(engine) if _labels(each).get(ROLE) in (None, "node")]
    if attach.compose:
        return all_containers, _in_project(all_containers, attach)
    if attach.source:
        raise _file_error(attach.source.files[0])
    if attach.label:
        return all_containers, _with_labels(all_containers, attach.labels)
    return all_containers, _by_name(all_containers, attach.containers)


def _file_error(file: str) -> UsageError:
    hint = "start it with `docker compose up -d`, and give the project's name: --compose PROJECT"
    return UsageError(f"this command needs a running project, and starts no copy of {file}", "nothing was touched", hint)


def _in_project(all_containers: Containers, attach: Attach) -> Containers:
    projects = sorted({_labels(each)[PROJECT] for each in all_containers if PROJECT in _labels(each)})
    if attach.compose not in projects and split_compose_files(attach.compose):  # without its slashes, a path may be a project's name
        raise _file_error(attach.compose)
    project = resolve_project(attach.compose, projects)
    members = [each for each in all_containers if _labels(each).get(PROJECT) == project and not _is_one_off(each)]
    if not members and any(_labels(each).get(STACK_LABEL) == attach.compose for each in all_containers):
        problem = f"{attach.compose} is a running Swarm stack, whose tasks no run may end, and of which this Engine sees only one host"
        hint = "test a copy of the file that you deploy it from: splitbrain run --compose STACK_FILE --read-as stack"
        raise UsageError(problem, "nothing was touched", hint)
    if not members:
        hint = _suggest_project(attach.compose, all_containers)
        raise UsageError(f"no container belongs to the compose project {attach.compose!r}", "nothing was touched", hint)
    if not attach.services:
        return _sort_containers(members)
    matches, missing = resolve_names(attach.services, [_container_names(each) for each in members])
    if missing or not matches:
        services = sorted({_labels(each).get(SERVICE, "") for each in members})
        raise UsageError(
            f"the project {attach.compose} has no container for the service {', '.join(missing) or repr('')}",
            "nothing was touched",
            f"available services: {', '.join(services)}",
        )
    keys = {each.key for each in matches}
    return _sort_containers(each for each in members if each["Id"] in keys)


def _suggest_project(name: str, all_containers: Containers) -> str:
    """Return the hint for a project that is not running. Other runs' copies are not offered."""
    folder = os.curdir if _project_name(name) == _project_name(os.path.basename(os.getcwd())) else name
    if has_project(folder):
        command = shlex.join(["splitbrain", "run", "--compose", format_path(folder)])
        return f"test a copy of that folder's project with `{command}`, or start it first: docker compose up -d"
    projects = sorted({labels[PROJECT] for labels in map(_labels, all_containers) if PROJECT in labels and RUN not in labels})
    return f"available: {', '.join(projects[:MAX_PROJECTS_SHOWN])}" if projects else "start it first: docker compose up -d"


def _with_labels(all_containers: Containers, wanted: Sequence[str]) -> Containers:
    """Return the containers that have all wanted labels.

    Each item of `wanted` is first tried as one label, because a value may contain commas; otherwise it is split into several.
    """
    matches = list(all_containers)
    for text in wanted:
        for label in [text] if any(_has_label(each, text) for each in all_containers) else filter(None, LABEL_SEPARATOR.split(text)):
            matches = [each for each in matches if _has_label(each, label)]
    if not matches:
        problem = f"no container has the label {' and '.join(wanted)}"
        raise UsageError(
            problem, "nothing was touched", "docker ps --format '{{.Names}} {{.Labels}}' lists the containers and their labels"
        )
    return sorted(matches, key=_name)


def _has_label(container: dict[str, Any], label: str) -> bool:
    key, equals, value = label.partition("=")
    labels = _labels(container)
    return key in labels and (not equals or labels[key] == value)


def _by_name(all_containers: Containers, names: Sequence[str]) -> Containers:
    matches, missing = resolve_names(names, [_container_names(each) for each in all_containers])
    if missing:
        likely = sorted(all_containers, key=lambda each: (each["State"] != "running", PROJECT not in _labels(each), _name(each)))
        available = format_name_list([_name(each) for each in likely]) or "none"
        raise UsageError(f"no such container: {', '.join(missing)}", "nothing was touched", f"available: {available}")
    keys = [each.key for each in matches]
    if duplicate := next((each.name for each in matches if keys.count(each.key) > 1), ""):
        raise UsageError(f"the container {duplicate} is listed twice", "nothing was touched", "list each container once")
    by_key = {each["Id"]: each for each in all_containers}
    return [by_key[key] for key in keys]


def _unselected_siblings(all_containers: Containers, chosen: Containers, attach: Attach) -> list[ExcludedContainer]:
    """Return the unselected containers of the same projects, which no fault affects."""
    projects = {_labels(each)[PROJECT] for each in chosen if PROJECT in _labels(each)}
    chosen_ids = {each["Id"] for each in chosen}
    others = [each for each in all_containers if _labels(each).get(PROJECT) in projects and each["Id"] not in chosen_ids]
    option = "--service" if attach.compose else "--label" if attach.label else "--containers"
    excluded = []
    for each in _sort_containers(others):
        if not _is_one_off(each):
            excluded.append(_left_out(each, f"excluded by {option}"))
        elif each["State"] == "running":
            excluded.append(_left_out(each, "a one-off container of docker-compose run"))
    return excluded


def _left_out(container: dict[str, Any], why: str) -> ExcludedContainer:
    aliases = _container_names(container)
    return ExcludedContainer(aliases.name, why, (aliases.group, *aliases.also))


def _describe_stopped(container: dict[str, Any], state: ContainerState) -> ExcludedContainer:
    mounts = [] if state.finished else container.get("Mounts") or []
    paths = [mount["Destination"] for mount in mounts if not ANONYMOUS_VOLUME.fullmatch(mount.get("Name", ""))]
    down_with = tuple((container["Image"], path) for path in paths)
    return _left_out(container, state.says)._replace(down_with=down_with, state="finished" if state.finished else "down")


def _none_running_error(chosen: Containers, states: dict[str, ContainerState], last: Collection[str]) -> SetupError:
    """Build the error for when no container is running. `last` holds those that exited with the project, and so are not jobs."""
    paused = [_name(each) for each in chosen if states[each["Id"]].paused]
    stopped = [each for each in chosen if states[each["Id"]].finished and each["Id"] in last]
    down = [_name(each) for each in chosen if each in stopped or not (states[each["Id"]].finished or states[each["Id"]].paused)]
    descriptions = {each["Id"]: "stopped" if each in stopped else states[each["Id"]].says for each in chosen}
    problem = "not running: " + format_exclusions((_name(each), descriptions[each["Id"]]) for each in chosen)
    hints = [f"docker {word} {' '.join(names)}" for word, names in (("unpause", paused), ("start", down)) if names]
    return SetupError(problem, "nothing was touched", "; ".join(hints) or "specify running containers; `docker ps` lists them")


def _exited_last(engine: Engine, chosen: Containers) -> set[str]:
    """Return the ids of the containers that exited at about the same time as the last one."""
    with engine.translate_errors("inspecting the containers to attach to"):
        finished_at = {each["Id"]: str(engine.api.inspect_container(each["Id"])["State"].get("FinishedAt") or "") for each in chosen}
    # Docker reports the year 1 for a container that has never exited.
    exit_times = {container_id: datetime.fromisoformat(text) for container_id, text in finished_at.items() if text[:4] > "0001"}
    return {
        container_id for container_id, end in exit_times.items() if (max(exit_times.values()) - end).total_seconds() < SAME_STOP_WINDOW_S
    }


def _sort_containers(containers: Iterable[dict[str, Any]]) -> Containers:
    def sort_key(each: dict[str, Any]) -> tuple[str, int, str]:
        number = _labels(each).get(NUMBER, "")
        return _labels(each).get(SERVICE, ""), int(number) if number.isdigit() else 0, _name(each)

    return sorted(containers, key=sort_key)


def _number_nodes(containers: Containers) -> list[Node]:
    """Number the nodes in this order, but let containers that are already called n1, n2, ... keep their names, to avoid confusion."""
    by_number: dict[int, dict[str, Any]] = {}
    for each in containers:
        for name in (_name(each), _labels(each).get(SERVICE, "")):
            number = int(name[1:]) if re.fullmatch(r"[nN][1-9]\d{0,3}", name) else 0
            if 0 < number <= len(containers) and each not in by_number.values():
                by_number.setdefault(number, each)
    # The other containers fill the remaining numbers in order.
    taken = {each["Id"] for each in by_number.values()}
    rest = iter([each for each in containers if each["Id"] not in taken])
    return _as_nodes([by_number[i + 1] if i + 1 in by_number else next(rest) for i in range(len(containers))])


def _as_nodes(containers: Containers) -> list[Node]:
    return [
        Node(f"n{i + 1}", i, _labels(each).get(SERVICE, "node"), _name(each), _container_names(each).also)
        for i, each in enumerate(containers)
    ]


def _container_names(container: dict[str, Any]) -> Aliases:
    """Return the names that users may use for a container: redis, redis.2, shop_redis_2, shop-redis, or its id."""
    labels = _labels(container)
    project, service, number = (labels.get(key, "") for key in (PROJECT, SERVICE, NUMBER))
    of_service = (f"{service}-{number}", f"{project}-{service}", f"{project}-{service}-{number}") if service else ()
    return Aliases(container["Id"], _name(container), service, (*of_service, container["Id"]), project)


def _project_name(text: str) -> str:
    """Normalise a folder name or `-p` value to a project name, as compose does."""
    return re.sub(r"[^-_a-z0-9]", "", text.lower())


def _is_one_off(container: dict[str, Any]) -> bool:
    return _labels(container).get(ONEOFF, "False") == "True"


def read_own_labels(engine: Engine, labels: dict[str, str] | None, image: str) -> dict[str, str]:
    """Return a container's labels, without a project and a service that it has only from its image.

    Compose v2 also puts those two on the images that it builds, and `docker run` copies them to its container.
    """
    labels = labels or {}
    if PROJECT not in labels or any(name in labels for name in CONTAINER_ONLY_LABELS):
        return labels
    with contextlib.suppress(NotFound):  # without the image, nothing shows that they are its own
        of_image = (engine.api.inspect_image(image).get("Config") or {}).get("Labels") or {}
        if of_image.get(PROJECT) != labels[PROJECT]:
            return labels  # somebody has labelled it by hand
    return {name: value for name, value in labels.items() if name not in (PROJECT, SERVICE)}


def list_all_containers(engine: Engine) -> Containers:
    """Return the Engine's containers, each with only its own labels. Docker's exceptions propagate."""
    listed = engine.api.containers(all=True)
    return [{**each, "Labels": read_own_labels(engine, each.get("Labels"), each.get("ImageID", ""))} for each in listed]


def _labels(container: dict[str, Any]) -> dict[str, str]:
    return container.get("Labels") or {}


def _name(container: dict[str, Any]) -> str:
    """Return a container's name, ignoring link aliases (which have a second slash), or the id of a dead container without a name."""
    names = [name.lstrip("/") for name in container.get("Names") or ()]
    return str(next((name for name in names if "/" not in name), names[0] if names else container["Id"][:12]))


def map_projects(containers: Containers) -> dict[str, str]:
    """Return each container's compose project by the container's name, with "" for none."""
    return {_name(container): _labels(container).get(PROJECT, "") for container in containers}


def resolve_project(text: str, projects: Collection[str]) -> str:
    """Return the project that `--compose TEXT` means, which need not exist."""
    return text if text in projects else _project_name(text)
