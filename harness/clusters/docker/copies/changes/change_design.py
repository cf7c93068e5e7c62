"""Designs the Compose file that a running copy gets when an override is applied. Nothing here calls the Engine.

Compose itself then decides what to replace, and which volumes to hand on. For it to decide as it would in the original:

- A service that the override leaves alone keeps its definition to the letter.
- Any other gets a label, since the copy may lack what has changed, such as a published port.
- It also loses the volumes that only the copy had added, so that data in the container's own layer goes with the container.
"""

from __future__ import annotations

import json
from collections.abc import Collection

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.isolation.networks import BRIDGE_NAME
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.copies.project.dependents import list_recreated
from splitbrain.harness.clusters.docker.engine.engine import LABEL
from splitbrain.harness.clusters.docker.network.firewall import make_bridge_prefix

CHANGED_LABEL = f"{LABEL}.changed"
# Compose replaces no container for these.
UNCOMPARED_KEYS = ("scale", "pull_policy")
UNCOMPARED_SINCE_V2 = ("depends_on",)


def list_changed_services(before: Model, after: Model, compose: Compose) -> list[str]:
    """Return the services of both resolved projects whose containers `up` replaces."""
    shared = {name: service for name, service in after["services"].items() if name in before["services"]}
    edited = [name for name in shared if _describe(before, name, compose.is_legacy) != _describe(after, name, compose.is_legacy)]
    return list_recreated(compose, shared, edited)


def _describe(model: Model, name: str, is_legacy: bool) -> Model:
    """Return what a container of the service depends on. A volume or network counts by its name, and not by its key in the file."""
    ignored = UNCOMPARED_KEYS if is_legacy else (*UNCOMPARED_KEYS, *UNCOMPARED_SINCE_V2)
    service = {key: value for key, value in model["services"][name].items() if key not in ignored}
    service["deploy"] = {key: value for key, value in service.get("deploy", {}).items() if key != "replicas"}
    service["volumes"] = [mount | {"source": _name_source(model, mount)} for mount in service.get("volumes", ())]
    networks = service.get("networks", {})
    service["networks"] = {model["networks"].get(key, {}).get("name", key): settings for key, settings in networks.items()}
    return service


def _name_source(model: Model, mount: Model) -> str:
    source: str = mount.get("source", "")
    return str(model["volumes"].get(source, {}).get("name", source)) if mount["type"] == "volume" else source


def align_volume_keys(before: Model, after: Model) -> Model:
    """Return the changed project with keys that tell its volumes apart as their names do. A copy names its volumes by their keys."""
    aligned: Model = json.loads(json.dumps(after))
    old_keys = {volume["name"]: key for key, volume in before["volumes"].items()}
    new_keys = {}
    for key, volume in after["volumes"].items():
        is_key_taken = key in before["volumes"]
        new_keys[key] = old_keys.get(volume["name"]) or (f"{key}-sb-new" if is_key_taken else key)
    aligned["volumes"] = {new_keys[key]: volume for key, volume in aligned["volumes"].items()}
    for service in aligned["services"].values():
        for mount in service.get("volumes", ()):
            if mount["type"] == "volume" and mount.get("source") in new_keys:
                mount["source"] = new_keys[mount["source"]]
    return aligned


def merge_change(running: Blueprint, changed: Blueprint, replaced: Collection[str], is_legacy: bool) -> Model:
    """Return the copy's next Compose file. `running` has got its disks; `replaced` are the services that the override changes."""
    old, model = running.model, json.loads(json.dumps(changed.model))
    for name, service in model["services"].items():
        if name in old["services"] and name not in replaced:
            model["services"][name] = _keep_definition(old["services"][name], service)
            continue
        service["labels"][CHANGED_LABEL] = "1"
        if is_legacy and "volumes" in service:
            service["volumes"] = [_shorten_mount(mount) for mount in service["volumes"]]
    model["volumes"] |= old["volumes"]
    _keep_bridges(running, model["networks"])
    return dict(model)


def _keep_definition(old: Model, new: Model) -> Model:
    """Return the old definition, with the new one's number of containers and dependencies."""
    service: Model = json.loads(json.dumps(old))
    for key in ("scale", "deploy", "depends_on"):
        service.pop(key, None)
        if key in new:
            service[key] = new[key]
    return service


def _shorten_mount(mount: Model) -> Model | str:
    """With the long syntax, Compose 1 keeps whichever volume the old container had at that path, even an added one."""
    if mount["type"] != "volume":
        return mount
    if not mount.get("source"):
        return mount if mount.get("read_only") else str(mount["target"])
    if mount.get("volume", {}).get("nocopy"):  # it has no short form beside `ro`
        return mount if mount.get("read_only") else f"{mount['source']}:{mount['target']}:nocopy"
    return f"{mount['source']}:{mount['target']}:{'ro' if mount.get('read_only') else 'rw'}"


def _keep_bridges(running: Blueprint, networks: Model) -> None:
    """Bridges are numbered, so a new network would otherwise take the name of an existing one."""
    old, prefix = running.model["networks"], make_bridge_prefix(running.id)
    for index, (key, network) in enumerate(networks.items(), len(old)):
        if network.get("external"):  # it exists already
            continue
        network["driver_opts"][BRIDGE_NAME] = old[key]["driver_opts"][BRIDGE_NAME] if key in old else f"{prefix}{index}"
