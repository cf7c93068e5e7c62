"""Gives each service of a copy an image that exists, without moving any of the user's tags.

What has a `build` is built under a tag of our own, which follows from the build's settings. So services and copies with the same build
share one image, and it stays as the cache for the next command. Other images are pulled only if they are missing.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from docker.errors import APIError, NotFound
from docker.utils import version_gte

from splitbrain.harness.clusters.docker.compose.model import Model, unescape_dollars
from splitbrain.harness.clusters.docker.compose.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.engine.engine import Engine, make_once_labels
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Completed, Say

REPOSITORY = "splitbrain/copy"
BUILD_PROJECT = "splitbrain-build"  # Compose puts the project's name into the image, so a copy's own name would defeat the cache
EXPORTING_KEYS = ("tags", "cache_to", "x-bake")  # of `build`: they write elsewhere than to its image
IMAGE_KEYS = ("image", "build", "platform")
HOOK_INFIX, MOUNT_INFIX = ".pre_start.", ".volumes."
BUILD_STEP = re.compile(r"^ ---> Running in ([0-9a-f]{12})$", re.MULTILINE)
NOTHING_STARTED = "nothing was started"


@dataclass
class ImageSupply:
    """Builds and pulls through Compose, which has the user's builder and logins. `folder` is the copy's private one.

    No hint suggests leaving out one of the `data_services`.
    """

    engine: Engine
    compose: Compose
    folder: Path
    say: Say
    data_services: Collection[str] = ()
    _variables: dict[str, str] = field(default_factory=dict, init=False, repr=False)
    _built: set[str] = field(default_factory=set, init=False)  # the tags, since a pending change needs most of them again

    def adopt_original_builds(self, services: Model, original_tags: Mapping[str, Sequence[str]]) -> list[str]:
        """Where we have no build of a service, let it use the image that Compose has built for the original. Return notes."""
        adopted = []
        for name, tags in original_tags.items():
            service = services[name]
            if self.engine.image_id(_derive_tag(service)):
                continue
            if tag := next(filter(self.engine.image_id, tags), ""):
                del service["build"]
                service["image"] = tag
                adopted.append(f"{tag} for {name}")
        return [f"--offline uses images that were built earlier, and may be outdated: {', '.join(adopted)}"] if adopted else []

    def provide(self, model: Model, offline: bool, reuse: bool) -> None:
        """Leave each service with only an `image`. With `reuse`, what was built before is not built again. Raise SetupError."""
        self._variables = _take_secret_values(model)
        builders = retag_builds(list_image_users(model["services"]))
        services = list_image_users(model["services"])
        pulled = {service["image"]: name for name, service in services.items() if service["image"] not in builders}
        ids = {tag: self.engine.image_id(tag) for tag in (*builders, *pulled)}
        missing = {tag: name for tag, name in (builders | pulled).items() if not ids[tag]}
        if offline and missing:
            problem = f"--offline forbids pulling or building the image of {', '.join(missing.values())}"
            raise SetupError(problem, NOTHING_STARTED, "run once without --offline")
        for tag, name in pulled.items():
            if tag in missing:
                self._pull(model, name)
        for name, service in model["services"].items():
            if service["image"] in pulled and (platform := service.get("platform") or os.environ.get("DOCKER_DEFAULT_PLATFORM")):
                self._check_platform(name, service["image"], platform)
        unbuilt = {tag: name for tag, name in builders.items() if tag not in self._built}
        if outdated := [name for tag, name in unbuilt.items() if tag in missing or not (reuse or offline)]:
            self._build(model, outdated)
            self._built.update(unbuilt)
            self._remove_superseded([ids[tag] for tag in builders if ids[tag]])
        for service in model["services"].values():
            service.pop("build", None)
            service["pull_policy"] = "never"

    def _pull(self, model: Model, name: str) -> None:
        tag = list_image_users(model["services"])[name]["image"]
        self.say(f"pulling the image {tag}")
        completed = self._run(model, ["pull", "--quiet", name])
        if not self.engine.image_id(tag):
            problem = f"the image {tag} of {name} is missing, and Compose could not pull it: {quote_last_words(completed)}"
            service = name.partition(HOOK_INFIX)[0].partition(MOUNT_INFIX)[0]
            hint = "correct its name, or build or pull it"
            if service not in self.data_services:
                hint += f"; or leave it out: --without {service}"
            raise SetupError(problem, NOTHING_STARTED, hint)

    def _check_platform(self, name: str, tag: str, platform: str) -> None:
        """Raise SetupError if the local image is for another platform. A pull would move the user's tag.

        An image may have several platforms, and a platform several spellings. So the Engine is asked for a container.
        """
        api = self.engine.api
        if not version_gte(api.api_version, "1.41"):  # it ignores the platform
            return
        labels = make_once_labels()
        try:
            container = api.create_container(tag, entrypoint=["/never-started"], labels=labels, platform=platform, network_disabled=True)
        except NotFound as error:
            command = shlex.join(["docker", "pull", "--platform", platform, tag])
            hint = f"run `{command}`, which also replaces it for your other containers; or remove `platform`"
            raise SetupError(
                f"{name} needs {platform}, but the local image {tag} is for another platform", NOTHING_STARTED, hint
            ) from error
        api.remove_container(container, v=True)

    def _build(self, model: Model, names: Sequence[str]) -> None:
        self.say(f"building the image of {', '.join(names)}")
        completed = self._run(model, ["build", "--force-rm", *names])
        if completed.code:
            self._remove_failed_steps(completed.stdout + completed.stderr)
            problem = f"Compose could not build the image of {', '.join(names)}: {quote_last_words(completed)}"
            raise SetupError(problem, NOTHING_STARTED, "`docker compose build` shows the whole output")

    def _remove_failed_steps(self, output: str) -> None:
        """Remove the classic builder's containers. Compose 2 and later use it where buildx is missing, and ignore --force-rm."""
        for container in BUILD_STEP.findall(output):
            with contextlib.suppress(APIError):  # those of the successful steps are gone
                self.engine.api.remove_container(container, v=True)

    def _run(self, model: Model, words: Sequence[str]) -> Completed:
        """Run Compose on a file that has only what concerns images."""
        users = list_image_users(model["services"])
        services = {name: {key: service[key] for key in IMAGE_KEYS if key in service} for name, service in users.items()}
        file = self.folder / "images.json"
        file.write_text(json.dumps({"services": services, "secrets": model.get("secrets", {})}, ensure_ascii=False), encoding="utf-8")
        return self.compose.run([f"--project-name={BUILD_PROJECT}", f"--file={file}", *words], self._variables)

    def _remove_superseded(self, image_ids: Sequence[str]) -> None:
        """Remove those of our earlier builds that have lost their last tag, so that edits do not pile up images."""
        for image_id in image_ids:
            with contextlib.suppress(APIError):  # a container still uses it
                if not self.engine.api.inspect_image(image_id).get("RepoTags"):
                    self.engine.api.remove_image(image_id)


def _take_secret_values(model: Model) -> dict[str, str]:
    """Remove the values of secrets from the model, and return them as variables: a build runs without the user's `.env`."""
    variables = {}
    for secret in model.get("secrets", {}).values():
        if "content" in secret:
            variables[secret["environment"]] = unescape_dollars(secret.pop("content"))
    return variables


def list_image_users(services: Mapping[str, Model]) -> dict[str, Model]:
    """Return the services, and as if they were such, the `pre_start` hooks with an image of their own and the mounts of an image."""
    users = dict(services)
    for name, service in services.items():
        users |= {f"{name}{HOOK_INFIX}{index}": hook for index, hook in enumerate(service.get("pre_start", ())) if hook.get("image")}
        users |= {f"{name}{MOUNT_INFIX}{index}": {"image": mount["source"]} for index, mount in enumerate(_list_image_mounts(service))}
    return users


def _list_image_mounts(service: Model) -> list[Model]:
    return [mount for mount in service.get("volumes", ()) if mount["type"] == "image"]


def name_default_images(services: Mapping[str, dict[str, Any]], project: str) -> None:
    """Spell out the tag that Compose gives a build in the original, where another service uses it. That one would get an old image."""
    used = {service.get("image", "").removesuffix(":latest") for service in list_image_users(services).values()}
    for name, service in services.items():
        for tag in used.intersection([f"{project}-{name}", f"{project}_{name}"]):
            service.setdefault("image", tag)


def list_original_tags(services: Model, projects: Sequence[str]) -> dict[str, list[str]]:
    """Return service -> the tags that Compose may have given its build in the original.

    A build with labels has none: a container would inherit them, and the original's proxy might then send it requests.
    """
    tags = {}
    for name, service in services.items():
        if "build" not in service or service["build"].get("labels"):
            continue
        by_default = [f"{project}{separator}{name}".lower() for project in projects for separator in "-_"]
        tags[name] = [service["image"]] if "image" in service else by_default
    return tags


def _drop_exports(build: Model) -> Model:
    return {key: value for key, value in build.items() if key not in EXPORTING_KEYS}


def _derive_tag(service: Model) -> str:
    settings = json.dumps([_drop_exports(service["build"]), service.get("platform")], sort_keys=True)
    return f"{REPOSITORY}:{hashlib.sha256(settings.encode()).hexdigest()[:12]}"


def retag_builds(services: Mapping[str, dict[str, Any]]) -> dict[str, str]:
    """Let the services use our tags for what the project builds. Return each tag -> the first service that builds it."""
    builders: dict[str, str] = {}
    replacements: dict[str, str] = {}
    built: dict[str, str] = {}
    for name, service in services.items():
        if "build" not in service:
            continue
        service["build"] = _drop_exports(service["build"])
        tag = _derive_tag(service)
        built[name] = tag
        if "image" in service:
            replacements[service["image"].removesuffix(":latest")] = tag
        service["image"] = tag
        builders.setdefault(tag, name)
    for service in services.values():  # often only one of several nodes has the `build`
        service["image"] = replacements.get(service["image"].removesuffix(":latest"), service["image"])
        for mount in _list_image_mounts(service):  # its source may also be the name of a service with a build
            mount["source"] = (built | replacements).get(mount["source"].removesuffix(":latest"), mount["source"])
    return builders
