"""Keeps the projects of the fixture `splitbrain_compose` apart from the one that the user runs from the same file.

A new project name gives a project its own containers, and its own volumes and networks unless the file names them. Whatever else it could
write to is refused. Such a project is no copy (`docker/copies/`): it publishes its ports, since the user's tests may need them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import yaml
from docker.errors import APIError
from docker.utils import parse_repository_tag

from splitbrain.harness.clusters.docker.compose.limits import check_compose_files
from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.copies.isolation.binds import ENGINE_PATHS, is_within, list_binds
from splitbrain.harness.clusters.docker.copies.project.long_syntax import normalize_model
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.testing.compose import ComposeProjects

COPY_HINT = "or pass the file itself as `compose=`, which tests a private copy"


class PrivateProjects(ComposeProjects):
    """Projects that share no data with anything else. The tags that their builds move are put back at the end."""

    def __init__(self) -> None:
        super().__init__()
        self._images: dict[str, str] = {}  # tag -> the id of its image before the first build

    def _admit(self, name: str, path: Path) -> None:
        model = read_model(name, path)
        for problem, remedy in find_shared_objects(model):
            raise UsageError(f"{path} cannot be started for tests: {problem}", "nothing was started", f"{remedy}, {COPY_HINT}")
        if tags := list_built_tags(model):
            with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for your images"):
                self._images = {tag: engine.image_id(tag) or "" for tag in tags} | self._images

    def down(self) -> None:
        """Remove all projects, and give the user's images their tags again."""
        try:
            super().down()
        finally:
            for tag, image in self._images.items():
                if image:
                    with contextlib.closing(Engine()) as engine, contextlib.suppress(APIError):  # it may have been pruned
                        engine.api.tag(image, *parse_repository_tag(tag), force=True)


def read_model(name: str, path: Path) -> Model:
    """Return the file as Compose resolves it for the project of this name. Raise SetupError if Compose rejects it."""
    check_compose_files([str(path)], str(path.parent))
    completed = Compose().read_project(["--project-name", name, "--file", str(path)], folder=str(path.parent))
    if completed.code:
        hint = "correct it until `docker compose config` accepts it"
        raise SetupError(f"Compose rejects {path}: {quote_last_words(completed)}", "nothing was started", hint)
    model: Model = {"services": {}, **yaml.safe_load(completed.stdout), "name": name}
    normalize_model(model, path.parent)
    return model


def list_built_tags(model: Model) -> list[str]:
    """Return the tags that the file gives its builds, whatever the project's name."""
    built = [service for service in model["services"].values() if "build" in service]
    return [tag for service in built for tag in (service.get("image"), *service["build"].get("tags", ())) if tag]


def find_shared_objects(model: Model) -> Iterator[tuple[str, str]]:
    """Yield (the problem, its remedy) for each way in which the project could change the data of another."""
    for key, volume in model["volumes"].items():
        options = volume.get("driver_opts", {})
        if _is_named(volume, model):
            yield f"the volume {volume['name']} is not its own", f"remove `name` and `external` from the volume {key}"
        elif options and (options.get("type") != "tmpfs" or "bind" in options.get("o", "")):
            yield f"the volume {key} is stored outside the project", "remove its `driver_opts`"
    for bind in list_binds(model):
        if any(is_within(engine_path, "/" + bind.path.lstrip("/")) for engine_path in ENGINE_PATHS):
            yield f"{bind.service} controls Docker through {bind.path}", "remove that mount"
        elif not bind.mount.get("read_only"):
            yield f"{bind.service} can write to {bind.path}", "add `:ro` to that mount"
    for name, service in model["services"].items():
        mode = service.get("network_mode", "")
        if mode == "host" or mode.startswith("container:"):
            yield f"{name} shares the network of {mode}, and so its servers", "remove `network_mode`"
        if any(entry.startswith("container:") for entry in service.get("volumes_from", ())):
            yield f"{name} mounts the volumes of another project's container", "remove `volumes_from`"
        for key in service.get("networks", ()):
            if _is_named(network := model["networks"][key], model):
                problem = f"{name} joins the network {network['name']}, where the same names may lead to other containers"
                yield problem, f"remove `name` and `external` from the network {key}"


def _is_named(definition: Model, model: Model) -> bool:
    """Return True if a volume or network is the same under any project name."""
    return bool(definition.get("external")) or model["name"] not in definition["name"]
