"""Rewrites a resolved project so that it shares nothing with the original, or refuses it. See docs/guides/copies.md."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Sequence

from splitbrain.harness.clusters.docker.compose.model import (
    AFTER_ANY_EXIT,
    OBSTACLE,
    SHARED_NAMESPACES,
    TASK_FILE,
    Model,
    list_needed_services,
)
from splitbrain.harness.clusters.docker.copies.isolation.binds import Bind, BindMounts, Survey
from splitbrain.harness.clusters.docker.copies.isolation.change_lock import remove_locks
from splitbrain.harness.clusters.docker.copies.isolation.differences import list_storage_differences
from splitbrain.harness.clusters.docker.copies.isolation.folder_volumes import choose_seeds
from splitbrain.harness.clusters.docker.copies.isolation.host_files import survey_paths
from splitbrain.harness.clusters.docker.copies.isolation.images import list_original_tags
from splitbrain.harness.clusters.docker.copies.isolation.networks import (
    Namesake,
    is_own_bridge,
    isolate_networks,
    list_container_names,
    list_first_names,
)
from splitbrain.harness.clusters.docker.copies.isolation.original import OriginalSurvey
from splitbrain.harness.clusters.docker.copies.isolation.outside_hosts import describe_outside_hosts
from splitbrain.harness.clusters.docker.copies.isolation.service_keys import DROPPED, DROPPED_FROM_HOOKS, UNKNOWN, find_refused_settings
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint, Obstacle
from splitbrain.harness.clusters.docker.copies.project.leaving_out import ALL_SERVICES, Omissions
from splitbrain.harness.clusters.docker.copies.project.long_syntax import SECTIONS
from splitbrain.harness.clusters.docker.copies.project.resolve import NOTES, SEPARATOR
from splitbrain.harness.clusters.docker.network.inspector import ADDED_GRACE_LABEL, DEFAULT_GRACE_S
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.records.restarts import ANY_EXIT_LABEL

MOUNT_TYPES = ("bind", "volume", "tmpfs", "image")
LOCAL_LOG_DRIVERS = ("json-file", "local")
# Programs beside the original that act on every container of the Engine, unless it has these labels.
OPT_OUT_LABELS = {"traefik.enable": "false", "com.centurylinklabs.watchtower.enable": "false", "autoheal": "False"}
# nginx-proxy and its companion for certificates select containers by these, instead of by labels.
ROUTING_VARIABLES = ("VIRTUAL_HOST", "VIRTUAL_HOST_MULTIPORTS", "LETSENCRYPT_HOST", "ACME_HOST")
NEVER_STARTED = OriginalSurvey()
_HOST_NAMES = re.compile(r"host-gateway|host\.(?:docker|containers)\.internal")


def isolate_model(
    model: Model,
    source: CopySource,
    copy_id: str,
    survey: Survey = survey_paths,
    original: OriginalSurvey = NEVER_STARTED,
    required: Collection[str] = ALL_SERVICES,
    related_binds: Sequence[Bind] = (),
) -> Blueprint:
    """Return the blueprint of a private copy. Raise UsageError for what cannot be made private.

    `survey` examines the sources of bind mounts; by default on this machine. A service that cannot be made private is left out, unless
    it is a data service or matches a pattern in `required`. `BindMounts` explains `related_binds`.
    """
    model = json.loads(json.dumps(model))  # YAML's anchors may have made several services share one object
    project, separator, notes = model.pop("name"), model.pop(SEPARATOR, "-"), model.pop(NOTES, [])
    if jobs := model.pop("jobs", None):  # no service can depend on one
        notes.append(f"the project's jobs do not run in the copy: {', '.join(jobs)}")
    _check_sections(model)
    remove_locks(model)
    for volume in model["volumes"].values():  # the files do not say that an external one stands for a folder
        if volume.get("external") and volume["name"] in original.bound_volumes:
            volume["driver_opts"] = original.bound_volumes[volume["name"]]
    projects = tuple(dict.fromkeys([project, *(each.project for each in original.namesakes)]))
    names = tuple(dict.fromkeys([*_list_original_names(project, model), *original.objects]))
    blueprint = Blueprint(copy_id, model, names, notes=[*notes, *original.notes], original_projects=projects, original_ports=original.ports)
    _refer_to_services(projects, model["services"], original.namesakes)
    declared = set(model["services"])
    binds = _admit_services(blueprint, source, survey, required, related_binds)
    blueprint.original_tags = list_original_tags(model["services"], projects)
    _merge_namesakes(model)
    blueprint.storage_differences = list_storage_differences(model, has_original=bool(original.objects))
    if left_out := sorted(declared - model["services"].keys()):  # they may have prepared any volume
        blueprint.storage_differences = dict.fromkeys(model["services"], f"the copy lacks {', '.join(left_out)}")
    blueprint.seeds.update(choose_seeds(model, source.folder, survey))
    _isolate_volumes(blueprint)
    binds.make_private(blueprint)
    isolate_networks(blueprint, separator, original.namesakes)
    for service in model["services"].values():
        _isolate_service(blueprint, service)
    _drop_routing_variables(blueprint)
    blueprint.notes += describe_outside_hosts(model)
    if callers := [name for name, service in model["services"].items() if _HOST_NAMES.search(json.dumps(service))]:
        blueprint.notes.append(f"the settings of {', '.join(callers)} name the host, which the copy cannot reach")
    return blueprint


def _check_sections(model: Model) -> None:
    model.pop("models", None)  # a service that uses one is refused
    for section in SECTIONS:
        model.setdefault(section, {})
    if unknown := sorted(set(model) - {"services", *SECTIONS}):
        raise UsageError(f"the project cannot be copied: `{unknown[0]}` {UNKNOWN}", "nothing was started", "remove that section")


def _list_original_names(project: str, model: Model) -> tuple[str, ...]:
    names = [project]
    for name, service in model["services"].items():
        names += list_container_names(project, name, service)
    names += [definition["name"] for section in ("volumes", "networks") for definition in model[section].values()]
    return tuple(dict.fromkeys(names))


def _refer_to_services(projects: Sequence[str], services: Model, namesakes: Sequence[Namesake]) -> None:
    """Where a service names a container of its own project, let it name that container's service. The container is the original's."""
    owners = {each: name for name, service in services.items() for each in list_first_names(projects, name, service, namesakes)}
    for service in services.values():
        for key in SHARED_NAMESPACES:
            kind, _, container = service.get(key, "").partition(":")
            if kind == "container" and container in owners:
                service[key] = f"service:{owners[container]}"
        for index, entry in enumerate(service.get("volumes_from", ())):
            container, colon, mode = entry.removeprefix("container:").partition(":")
            if entry.startswith("container:") and container in owners:
                service["volumes_from"][index] = f"{owners[container]}{colon}{mode}"
        for link in list(service.get("external_links", ())):
            container, _, alias = link.partition(":")
            if container in owners:  # not as one of `links`, which would add a dependency, perhaps in a cycle
                service["external_links"].remove(link)
                for settings in services[owners[container]].get("networks", {}).values():
                    settings.setdefault("aliases", []).append(alias or container)


def _admit_services(
    blueprint: Blueprint, source: CopySource, survey: Survey, required: Collection[str], related: Sequence[Bind]
) -> BindMounts:
    """Leave out services until all others can be made private, and return their bind mounts. Raise UsageError if a needed one cannot."""
    omissions = Omissions(blueprint, required)
    omissions.leave_out_named(source.without)
    while True:  # a folder that only an omitted service could write to is no longer copied but shared, so it is examined again
        binds = BindMounts(blueprint.model, survey, related)
        obstacles = [*_find_obstacles(blueprint.model), *binds.find_obstacles()]
        obstacles += [each for each in binds.find_lost_code(source) if omissions.can_leave_out(each.service)]
        if not obstacles:
            return binds
        omissions.leave_out_obstructed(obstacles)


def _find_obstacles(model: Model) -> Iterator[Obstacle]:
    for name, service in model["services"].items():
        for setting, reason in (*find_refused_settings(service), *_find_refused_references(model, service)):
            yield Obstacle(name, setting, reason)


def _find_refused_references(model: Model, service: Model) -> Iterator[tuple[str, str]]:
    for key, other in list_needed_services(service):
        if other not in model["services"]:
            yield key, f"needs {other}, which is left out"
    for mount in service.get("volumes", ()):
        if mount["type"] not in MOUNT_TYPES:
            yield f"volumes: type: {mount['type']}", UNKNOWN
        elif mount["type"] == "volume" and mount.get("source") and mount["source"] not in model["volumes"]:
            yield f"volumes: {mount['source']}", "is not declared under the top-level `volumes`"
    for section in ("secrets", "configs"):
        for use in service.get(section, ()):
            if OBSTACLE in use:
                yield f"{section}: {use['source']}", use[OBSTACLE]
            elif TASK_FILE not in use and not {"file", "content"}.intersection(model[section].get(use["source"], ())):
                yield f"{section}: {use['source']}", "is kept outside the project"
    for key, settings in service.get("networks", {}).items():
        if reason := _judge_network(model["networks"].get(key), settings):
            yield f"networks: {key}", reason


def _judge_network(network: Model | None, settings: Model) -> str:
    if network is None:
        return "is not declared under the top-level `networks`"
    if "host" in (network["name"], network.get("driver")):
        return "is the host's network"
    if not is_own_bridge(network) and {"ipv4_address", "ipv6_address"}.intersection(settings):
        return "has a fixed address on a network outside the project"
    return ""


def _list_volume_mounts(model: Model) -> list[Model]:
    mounts = [mount for service in model["services"].values() for mount in service.get("volumes", ())]
    return [mount for mount in mounts if mount["type"] == "volume" and mount.get("source")]


def _merge_namesakes(model: Model) -> None:
    """Use one key for volumes or networks that are one object in the original."""
    volume_keys = {_identify_volume(volume): key for key, volume in model["volumes"].items()}
    for mount in _list_volume_mounts(model):
        mount["source"] = volume_keys[_identify_volume(model["volumes"][mount["source"]])]
    network_keys: dict[str, str] = {}
    for service in model["services"].values():
        for key in list(service.get("networks", ())):
            first_key = network_keys.setdefault(model["networks"][key]["name"], key)
            service["networks"][first_key] = service["networks"].pop(key)


def _identify_volume(volume: Model) -> tuple[str, ...]:
    """Return what is equal for volumes with the same files: the folder or export that they stand for, or else their name."""
    options = volume.get("driver_opts", {})
    if not options.get("device") or options.get("type") == "tmpfs":
        return (volume["name"],)
    mount_options = "bind" if "bind" in options.get("o", "") else options.get("o", "")  # those of an export have its server
    return mount_options, options["device"].rstrip("/")


def _isolate_volumes(blueprint: Blueprint) -> None:
    originals, volumes, foreign = blueprint.model["volumes"], {}, []
    for key in sorted({mount["source"] for mount in _list_volume_mounts(blueprint.model)}):
        volumes[key] = {"name": f"{blueprint.project}_{key}", "labels": blueprint.make_labels("volume")}
        options = originals[key].get("driver_opts", {})
        if options.get("type") == "tmpfs" and "bind" not in options.get("o", ""):  # on a disk, its data would survive a restart
            volumes[key]["driver_opts"] = options
        elif options or originals[key].get("external") or originals[key].get("driver", "local") != "local":
            foreign.append(key)
    blueprint.model["volumes"] = volumes
    if emptied := [key for key in foreign if key not in blueprint.seeds]:
        blueprint.notes.append(f"external volumes, and those on other storage, start empty in the copy: {', '.join(emptied)}")
        blueprint.gaps += [f"the volume {key} starts empty" for key in emptied]


def _isolate_service(blueprint: Blueprint, service: Model) -> None:
    for key in DROPPED:
        service.pop(key, None)
    for hook in service.get("pre_start", ()):
        for key in DROPPED_FROM_HOOKS:
            hook.pop(key, None)
    # A container cannot read its labels. They are there for programs outside, such as the original's proxy or backup job.
    service["labels"] = OPT_OUT_LABELS | blueprint.make_labels("node")
    if service.get("stop_grace_period") is None:  # Docker Desktop would allow 1 s, and an Engine may have a default of its own
        service["stop_grace_period"] = f"{DEFAULT_GRACE_S}s"
        service["labels"][ADDED_GRACE_LABEL] = "1"
    if (service.get("deploy", {}).get("restart_policy") or {}).pop(AFTER_ANY_EXIT, False):
        service["labels"][ANY_EXIT_LABEL] = "1"
    for section in ("deploy", "build"):  # a container inherits its image's labels
        service.get(section, {}).pop("labels", None)
    if service.get("logging", {}).get("driver") not in LOCAL_LOG_DRIVERS:  # the Engine's default driver may send logs out too
        service["logging"] = {"driver": "json-file"}


def _drop_routing_variables(blueprint: Blueprint) -> None:
    dropped = []
    for name, service in blueprint.model["services"].items():
        environment = service.get("environment") or {}
        for variable in ROUTING_VARIABLES:
            value = str(environment.get(variable) or "")
            if value and not value.startswith("/"):  # that is no host name, but a virtual host of RabbitMQ
                del environment[variable]
                dropped.append(f"{variable} in {name}")
    if dropped:
        blueprint.notes.append(f"variables by which nginx-proxy would send real requests to the copy are removed: {', '.join(dropped)}")
