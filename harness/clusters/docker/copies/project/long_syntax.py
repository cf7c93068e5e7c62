"""Brings what `config` prints, which differs between the versions of Compose, into one form that each of them can start again."""

from __future__ import annotations

import posixpath
import re
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.docker.compose.model import Model, escape_dollars, unescape_dollars

SECTIONS = ("networks", "volumes", "secrets", "configs")


def normalize_model(model: Model, folder: Path) -> None:
    """Rewrite a resolved project in place. `folder` is its project directory."""
    model.pop("version", None)  # without it, Compose 1.29 follows the Compose specification too
    _drop_empty_and_extensions(model)
    model.update(_unescape_keys(model))
    model.setdefault("networks", {}).setdefault("default", {})
    for section in SECTIONS:
        for key, definition in model.setdefault(section, {}).items():
            _drop_empty_and_extensions(definition)
            definition.setdefault("name", f"{model['name']}_{key}")
    for options in (volume.get("driver_opts", {}) for volume in model["volumes"].values()):
        if "bind" in options.get("o", "") and options.get("device"):  # volumes with the same folder must be seen to be one
            options["device"] = posixpath.normpath(options["device"])
    for service in model["services"].values():
        _normalize_service(service, folder)


def _unescape_keys(value: Any) -> Any:
    """Return the value with its keys as they were written. `config` doubles each $, but Compose restores it only in values."""
    if isinstance(value, dict):
        return {unescape_dollars(str(key)): _unescape_keys(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_unescape_keys(each) for each in value]
    return value


def _drop_empty_and_extensions(settings: Model) -> None:
    for key, value in list(settings.items()):
        if value is None or key.startswith("x-"):
            del settings[key]


def _normalize_service(service: Model, folder: Path) -> None:
    _drop_empty_and_extensions(service)
    service.pop("profiles", None)
    if not service.get("network_mode"):
        networks = service.get("networks") or {"default": None}
        service["networks"] = {key: settings or {} for key, settings in networks.items()}
    for key, expand in (("volumes", _expand_mount), ("ports", _expand_port), ("volumes_from", _expand_volumes_from)):
        if key in service:
            service[key] = [expand(entry) for entry in service[key]]
    if "security_opt" in service:
        service["security_opt"] = [_anchor_seccomp_profile(option, folder) for option in service["security_opt"]]
    if isinstance(service.get("extra_hosts"), list):
        service["extra_hosts"] = [entry.replace("=", ":", 1) for entry in service["extra_hosts"]]
    for dependency in service.get("depends_on", {}).values():
        if dependency.get("required"):  # the default, which Compose 1 has no key for
            del dependency["required"]
    _repair_output(service)


def _repair_output(service: Model) -> None:
    """Correct what a current Compose prints in a form that it rejects."""
    build = service.get("build", {})
    for limits in (service.get("ulimits", {}), build.get("ulimits", {})):
        for name, limit in limits.items():
            if isinstance(limit, dict):  # zeros are omitted
                limits[name] = {"soft": 0, "hard": 0, **limit}
    for devices in service.get("blkio_config", {}).values():
        if isinstance(devices, list):  # their keys are capitalized
            devices[:] = [{key.lower(): value for key, value in device.items()} for device in devices]
    if "ssh" in build:
        build["ssh"] = [re.sub(r"^([^=:]+): ", r"\1=", key) for key in build["ssh"]]


def _expand_mount(entry: str | Model) -> Model:
    if isinstance(entry, dict):
        return {key: value for key, value in entry.items() if value != {}}
    if ":" not in entry:
        return {"type": "volume", "target": entry}
    source, target, mode = entry.rsplit(":", 2)
    mount: Model = {"type": "bind" if source.startswith("/") else "volume", "source": source, "target": target}
    flags = mode.split(",")  # the others concern the host's side of a bind mount, which a copy does not touch
    if "ro" in flags:
        mount["read_only"] = True
    if "nocopy" in flags:
        mount["volume"] = {"nocopy": True}
    return mount


def _expand_port(entry: Any) -> Model:
    if isinstance(entry, dict):
        return {"protocol": "tcp", **entry}
    addresses, _, protocol = str(entry).partition("/")
    outside, _, target = addresses.rpartition(":")
    host_ip, _, published = outside.rpartition(":")
    return {"host_ip": host_ip, "published": published, "target": int(target), "protocol": protocol or "tcp"}


def _expand_volumes_from(entry: str) -> str:
    """Return SERVICE[:MODE] or container:NAME[:MODE]. Compose 1 prints service:SERVICE:MODE."""
    return entry.removeprefix("service:") if entry.count(":") == 2 else entry


def _anchor_seccomp_profile(option: str, folder: Path) -> str:
    """Make the path of a profile absolute, since the copy's file is in another folder."""
    match = re.fullmatch(r"seccomp[:=](.+)", option)
    if not match or match[1] in ("unconfined", "builtin"):
        return option
    return f"seccomp:{Path(escape_dollars(str(folder)), match[1])}"
