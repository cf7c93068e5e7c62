"""Gives each task of a stack what is its own under Swarm: the values of its templates, its files, and the volumes of its host.

Replicas that differ in these become services of their own, db-1, db-2 and so on. The others stay replicas of one service.
"""

from __future__ import annotations

import copy
import json
import os
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.attached.restart_risks import DATA_PATH
from splitbrain.harness.clusters.docker.compose.model import Model, unescape_dollars
from splitbrain.harness.clusters.docker.copies.hosts.placements import (
    EVERY_HOST,
    Tie,
    classify_mount,
    classify_mounts,
    find_ties,
    list_constraints,
    read_update,
)
from splitbrain.harness.clusters.docker.copies.hosts.task_files import describe_task_files, read_templates
from splitbrain.harness.clusters.docker.copies.hosts.templates import TEMPLATE, fill_templates, list_template_values, make_id
from splitbrain.harness.clusters.docker.copies.isolation.networks import count_replicas
from splitbrain.harness.clusters.docker.copies.project.data_services import are_peers, list_data_services
from splitbrain.harness.clusters.docker.copies.project.resolve import NOTES
from splitbrain.harness.core.records.hosts import Placement

USUAL_HOSTS, MAX_GLOBAL_TASKS = 3, 7  # for a global data service: if the user has given no number of hosts, and at most
SWARM_ONLY_KEYS = ("endpoint_mode", "mode", "placement", "rollback_config", "update_config")  # of `deploy`


class _Task(NamedTuple):
    """One service of the copy. `place` is equal for those that find the same local files; "" if it may run beside any other."""

    name: str
    slot: str
    tie: Tie
    place: str


def divide_into_tasks(model: Model, stack: str, count: int) -> dict[str, Placement]:
    """Replace the project's services by those of the copy, and return their placements."""
    originals, data_services = model["services"], list_data_services(model["services"])
    ties = find_ties(originals, count)
    hosts = _name_hosts(list(ties.values()), count)
    services, placements, places = {}, {}, {}
    for name, original in originals.items():
        tasks = list(_list_tasks(model, name, ties[name], hosts if name in data_services else [EVERY_HOST]))
        for task in tasks:
            service = services[task.name] = copy.deepcopy(original)
            node_name = re.sub(r"[^\w.-]+", "-", task.tie.host or f"host-{task.slot}")
            _fill_service(model, service, list_template_values(stack, name, task.slot, node_name))
            placements[task.name] = _describe(model, name, service, task, len(tasks))
            places[task.name] = _choose_place(task, name, ties, {store: originals[store] for store in data_services})
            for key in SWARM_ONLY_KEYS:
                service["deploy"].pop(key, None)
            if len(tasks) > 1:
                service["deploy"].pop("replicas", None)
                service.pop("scale", None)
        if len(tasks) > 1:
            model.setdefault(NOTES, []).append(f"the tasks of {name} are services of the copy: {', '.join(task.name for task in tasks)}")
    model["services"] = services
    _separate_storage(model, places)
    return placements


def _choose_place(task: _Task, name: str, ties: dict[str, Tie], stores: Model) -> str:
    """Peers such as db1 and db2 that may run on the same hosts are taken to get one each. The first shares it with their other users."""
    tie = ties[name]
    if name not in stores or (tie.host and not tie.is_by_label) or stores[name]["deploy"].get("mode") == "global":
        return task.place
    first, *others = [other for other in stores if ties[other] == tie and are_peers(stores, name, other)]
    if not others:
        return task.place
    return task.place if name == first and task.place else task.name


def _name_hosts(ties: Sequence[Tie], count: int) -> list[str]:
    """Return all hosts, with the names that the file has for them."""
    named = list(dict.fromkeys(tie.host for tie in ties if tie.host and not tie.is_by_label))
    return [*named, *(f"host-{number + 1}" for number in range(len(named), count or USUAL_HOSTS))][:MAX_GLOBAL_TASKS]


def _list_tasks(model: Model, name: str, tie: Tie, hosts: Sequence[str]) -> Iterator[_Task]:
    """Yield a service's tasks. A global one without constraints runs on `hosts`."""
    service, taken = model["services"][name], model["services"]
    if service["deploy"].get("mode") == "global":
        ties = [tie] if tie.host else list(map(Tie, hosts))
        for number, own in enumerate(ties, 1):
            yield _Task(_choose_name(name, number, taken) if ties[1:] else name, make_id(own.host), own, own.host)
        return
    replicas = count_replicas(service)
    if replicas > 1 and tie.is_by_label:  # then several hosts have that label
        tie = Tie()
    if replicas <= 1 or not _do_tasks_differ(model, service):
        yield _Task(name, "1", tie, tie.host)
        return
    for number in range(1, replicas + 1):
        own_name = _choose_name(name, number, taken)
        yield _Task(own_name, str(number), tie, tie.host or own_name)


def _choose_name(service: str, number: int, taken: Model) -> str:
    name = f"{service}-{number}"
    return _choose_name(f"{service}-task", number, taken) if name in taken else name


def _do_tasks_differ(model: Model, service: Model) -> bool:
    volumes = model["volumes"]
    mounts = [(mount, volumes.get(mount.get("source"))) for mount in service.get("volumes", ())]
    texts = [json.dumps([service.get("hostname"), service.get("environment"), mounts]), *read_templates(model, service)]
    return any(map(TEMPLATE.search, texts)) or any(classify_mount(mount, volumes) != "new" for mount in _list_writable_mounts(service))


def _list_writable_mounts(service: Model) -> list[Model]:
    return [mount for mount in service.get("volumes", ()) if mount.get("source") and not mount.get("read_only")]


def _fill_service(model: Model, service: Model, values: dict[str, str]) -> None:
    """Fill in a task's templates. A volume with one in its name becomes a volume for each value."""
    variables, volumes = service.get("environment") or {}, model["volumes"]
    fields = TEMPLATE.findall("\n".join([json.dumps(variables), *read_templates(model, service)]))
    own_names = [values["Task.Name"]] if "Task.Name" in fields else []  # that of its container
    if "hostname" in service:
        service["hostname"] = fill_templates(service["hostname"], values)
        own_names.append(service["hostname"])
    for settings in service["networks"].values():
        settings["aliases"] = list(dict.fromkeys([*settings["aliases"], *own_names]))
    variables.update({key: fill_templates(value, values) for key, value in variables.items() if isinstance(value, str)})
    describe_task_files(model, service, values)
    for mount in service.get("volumes", ()):
        mount["target"] = fill_templates(mount["target"], values)
        if mount["type"] == "bind":
            mount["source"] = fill_templates(mount["source"], values)
        elif TEMPLATE.search(definition := json.dumps(volumes.get(mount.get("source"), {}))):
            filled = fill_templates(definition, values)
            mount["source"] = f"{mount['source']}-{make_id(filled)[:6]}"
            volumes[mount["source"]] = json.loads(filled)


def _describe(model: Model, name: str, service: Model, task: _Task, tasks: int) -> Placement:
    update, volumes = read_update(service), model["volumes"]
    common = [mount for mount in _list_writable_mounts(service) if mount in _list_writable_mounts(model["services"][name])]
    has_common_volume = any(classify_mount(mount, volumes) == "local" for mount in common)
    return Placement(
        name,
        task.tie.host,
        task.tie.is_by_label,
        list_constraints(service),
        classify_mounts(model["services"][name], service, volumes),
        has_service_address=service["deploy"].get("endpoint_mode") != "dnsrr",
        has_task_address=_may_be_called_by_task(model, name),
        may_share_volume=tasks > 1 and not task.tie.host and not update.is_exclusive and has_common_volume,
        update=update,
    )


def _may_be_called_by_task(model: Model, name: str) -> bool:
    """Return whether the file gives others a name that leads to a task, and not to its service."""
    service = model["services"][name]
    settings = [[each.get(key) for key in ("environment", "command", "entrypoint")] for each in model["services"].values()]
    settings += [list(read_templates(model, each)) for each in model["services"].values()]
    is_named = re.search(rf"tasks\.(\{{\{{|(\S*_)?{re.escape(name)}(?![\w-]))|\.Task\.Name", json.dumps(settings)) is not None
    return is_named or service.get("hostname", name) != name or count_replicas(service) > 1 or service["deploy"].get("mode") == "global"


def _separate_storage(model: Model, places: dict[str, str]) -> None:
    """Give each place its own instance of a volume or folder that is local to a host. The first keeps the original."""
    owners: dict[str, list[str]] = {}  # volume or folder -> the places that have it
    for name, service in model["services"].items():
        for mount in service.get("volumes", ()):
            if not places[name] or not _is_per_host(mount, model["volumes"]):
                continue
            source = mount["source"]
            known = owners.setdefault(source, [])
            if places[name] not in known:
                known.append(places[name])
            if index := known.index(places[name]):
                mount["source"] = f"{source}-on-host-{index + 1}"
                if mount["type"] == "volume":
                    model["volumes"][mount["source"]] = {"name": f"{model['volumes'][source]['name']}-on-host-{index + 1}"}


def _is_per_host(mount: Model, volumes: Model) -> bool:
    """Where the file does not tell, a server's data is taken to be its host's own, and other files to be the same everywhere."""
    storage = classify_mount(mount, volumes)
    if storage != "unknown":
        return storage == "local" and mount["source"] in volumes
    is_file = mount["type"] == "bind" and os.path.isfile(unescape_dollars(mount["source"]))
    return not mount.get("read_only") and not is_file and bool(DATA_PATH.search(mount["target"]))
