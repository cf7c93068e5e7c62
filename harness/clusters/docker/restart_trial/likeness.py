"""Makes a copy's project like the containers that are running, since its files and variables may have changed after their start.

A restart keeps a container's image, command and environment, so these are taken from the container. Mounts are only compared.
"""

from __future__ import annotations

import posixpath
from collections import Counter

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.compose.model import Model, escape_dollars, unescape_dollars
from splitbrain.harness.clusters.docker.restart_trial.original import RunningProject, get_service
from splitbrain.harness.core.errors import SetupError

REPLACED_KEYS = ("build", "platform", "command", "env_file", "user", "working_dir", "scale")


def match_running_project(model: Model, project: RunningProject) -> None:
    """Change a resolved project in place. Raise SetupError if its files no longer describe the containers."""
    counts = Counter(map(get_service, project.containers.values()))
    services = model["services"] = {name: service for name, service in model["services"].items() if name in counts}
    for name, inspected in project.containers.items():
        service = services.get(get_service(inspected))
        if service is None:
            raise SetupError(f"the project's files no longer have the service of {name}")
        if target := _find_changed_mount(service, inspected):
            raise SetupError(f"the project's files no longer mount {target} as {name} has it")
        if service.get("build", {}).get("labels"):
            raise SetupError(f"a copy of {name} would inherit the labels of its build, and a proxy might then send it real requests")
        _adopt_settings(service, inspected)
        service["image"] = project.tags.get(name, inspected["Image"])
    for name, service in services.items():
        if counts[name] > 1:
            service["scale"] = counts[name]
        if "depends_on" in service:
            service["depends_on"] = {other: condition for other, condition in service["depends_on"].items() if other in services}


def _adopt_settings(service: Model, inspected: Inspected) -> None:
    config = inspected["Config"]
    for key in REPLACED_KEYS:
        service.pop(key, None)
    for key in ("replicas", "restart_policy"):
        service.get("deploy", {}).pop(key, None)
    service["entrypoint"] = [escape_dollars(word) for word in (inspected["Path"], *inspected["Args"])]
    variables = (text.partition("=") for text in config.get("Env") or ())
    service["environment"] = {name: escape_dollars(value) for name, equals, value in variables if equals}
    service["restart"] = inspected["HostConfig"]["RestartPolicy"]["Name"] or "no"
    service |= {key: escape_dollars(config[field]) for key, field in (("user", "User"), ("working_dir", "WorkingDir")) if config.get(field)}


def _find_changed_mount(service: Model, inspected: Inspected) -> str:
    """Return a path at which the service and the container do not have the same file or folder of the host, or ""."""
    declared = {_read_path(mount["target"]): _read_path(mount["source"]) for mount in service.get("volumes", ()) if mount["type"] == "bind"}
    mounted = {_read_path(mount["Destination"]): mount["Source"] for mount in inspected["Mounts"] if mount["Type"] == "bind"}
    for target, source in declared.items():
        if not posixpath.normpath(mounted.get(target, "")).endswith(source):  # Docker Desktop puts a prefix before it
            return target
    if "volumes_from" in service:
        return ""
    for section, folder in (("secrets", "/run/secrets"), ("configs", "/")):  # Compose mounts these too
        for use in service.get(section, ()):
            mounted.pop(posixpath.join(folder, use.get("target") or use["source"]), None)
    return min(mounted.keys() - declared.keys(), default="")


def _read_path(text: str) -> str:
    return posixpath.normpath(unescape_dollars(text))
