"""Runs a service's `pre_start`, `post_start` and `pre_stop` hooks during a run. The Engine knows nothing of them: Compose runs them.

They run wherever the project's owner would use Compose. That is every stop and start but one: a killed container with a restart policy
stands for a crash, after which the Engine starts it without hooks. All calls block.
"""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.docker.compose.model import Model, unescape_dollars
from splitbrain.harness.clusters.docker.copies.start.successors import Json
from splitbrain.harness.clusters.docker.engine.engine import Engine, format_api_error, run_labels
from splitbrain.harness.clusters.docker.engine.helper import remove_container
from splitbrain.harness.clusters.docker.engine.labels import ONEOFF, PROJECT, SERVICE
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.util.deadlines import Deadline

PRE_START, POST_START, PRE_STOP = "pre_start", "post_start", "pre_stop"
HOOK_TIMEOUT_S, POLL_INTERVAL_S = 30.0, 0.1


class ServiceHooks:
    """The hooks of one copy, whose containers are given by their names. `warn` is told of each hook that fails."""

    def __init__(self, engine: Engine, copy: Copy, warn: Callable[[str], None]) -> None:
        self._engine, self._api, self._copy, self._warn = engine, engine.api, copy, warn
        self._services: Model = json.loads(Path(copy.file).read_bytes())["services"]
        self._has_hooks = any(kind in service for service in self._services.values() for kind in (PRE_START, POST_START, PRE_STOP))
        self._stopped: set[str] = set()

    def prepare_stop(self, name: str) -> None:
        """Run `pre_stop` in a container that is about to get its stop signal."""
        container = self._inspect(name)
        if container and container["State"]["Running"]:
            self._stopped.add(name)
            self._run(PRE_STOP, container)

    def prepare_start(self, names: Sequence[str]) -> list[str]:
        """Run `pre_start` for containers that are about to start. Return those that need `finish_start` afterwards."""
        due = {name: container for name in names if (container := self._inspect(name)) and self._needs_compose(name, container)}
        self._stopped.difference_update(due)
        first_replicas = {container["Config"]["Labels"][SERVICE]: container for container in reversed(due.values())}
        for service, container in first_replicas.items():
            labels = [f"{PROJECT}={self._copy.project}", f"{SERVICE}={service}", f"{ONEOFF}=False"]
            with self._engine.translate_errors(f"listing the containers of {service}"):
                running = self._api.containers(filters={"label": labels})
            if not running:  # Compose runs it once for the whole service
                self._run(PRE_START, container)
        return list(due)

    def finish_start(self, name: str) -> None:
        """Run `post_start` in a container that has just been started."""
        container = self._inspect(name)
        if container and container["State"]["Running"]:
            self._run(POST_START, container)

    def _inspect(self, name: str) -> Json:
        """Return {} if there is nothing to do for this container."""
        if not self._has_hooks:
            return {}
        with self._engine.translate_errors(f"inspecting {name}"):
            try:
                return dict(self._api.inspect_container(name))
            except NotFound:  # the attempt to start it reports that
                return {}

    def _needs_compose(self, name: str, container: Json) -> bool:
        if container["State"]["Running"]:
            return False
        if container["State"]["Status"] == "created" or name in self._stopped:
            return True
        return container["HostConfig"]["RestartPolicy"]["Name"] in ("", "no")

    def _run(self, kind: str, container: Json) -> None:
        service = container["Config"]["Labels"][SERVICE]
        for hook in self._services.get(service, {}).get(kind, ()):
            with self._engine.translate_errors(f"running a {kind} hook of {service}"):
                try:
                    problem = self._run_beside(container, hook) if kind == PRE_START else self._run_inside(container, hook)
                except APIError as error:  # another fault may have paused or killed the container
                    problem = f"could not run: {format_api_error(error)}"
            if problem:
                self._warn(f"a {kind} hook of {service} {problem}")
                return  # Compose also skips the later ones

    def _run_inside(self, container: Json, hook: Model) -> str:
        """Return what went wrong, or "". Unlike `exec_in_container`, this needs no shell in the image."""
        user, folder = (unescape_dollars(hook.get(key, "")) for key in ("user", "working_dir"))
        process = self._api.exec_create(container["Id"], _read_command(hook), user=user, workdir=folder, environment=_read_variables(hook))
        self._api.exec_start(process, detach=True)
        return _await_exit(lambda: self._api.exec_inspect(process))

    def _run_beside(self, container: Json, hook: Model) -> str:
        """Run a hook in a container of its own, with this one's volumes and networks. Return what went wrong, or ""."""
        service, mode = self._services[container["Config"]["Labels"][SERVICE]], container["HostConfig"]["NetworkMode"]
        config = {
            "Image": hook.get("image") or container["Image"],
            "Entrypoint": _read_command(hook, "entrypoint") if "entrypoint" in hook else None,
            "Cmd": _read_command(hook),
            "User": unescape_dollars(hook.get("user", "")),
            "WorkingDir": unescape_dollars(hook.get("working_dir", "")),
            "Env": [*_read_variables(service), *_read_variables(hook)],
            "Labels": {**service["labels"], **run_labels(self._copy.id, 0, "hook")},
            "HostConfig": {
                "VolumesFrom": [container["Id"]],
                **{key: container["HostConfig"][key] for key in ("NetworkMode", "Dns", "LogConfig")},
            },
        }
        created = self._api.create_container_from_config(config, f"{self._copy.project}-hook-{secrets.token_hex(4)}")["Id"]
        try:
            for network in set(container["NetworkSettings"]["Networks"] or ()) - {mode}:
                self._api.connect_container_to_network(created, network)
            self._api.start(created)
            return _await_exit(lambda: self._api.inspect_container(created)["State"])
        finally:
            remove_container(self._engine, created)


def _read_command(hook: Model, key: str = "command") -> list[str]:
    return [unescape_dollars(word) for word in hook.get(key) or ()]


def _read_variables(settings: Model) -> list[str]:
    return [f"{name}={unescape_dollars(value)}" for name, value in settings.get("environment", {}).items() if value is not None]


def _await_exit(read_state: Callable[[], Json]) -> str:
    deadline = Deadline(HOOK_TIMEOUT_S)
    while (state := read_state())["Running"] or state["ExitCode"] is None:
        if not deadline.left():
            return f"has not ended after {deadline.limit_s:g} s"
        time.sleep(POLL_INTERVAL_S)
    return f"exited with code {state['ExitCode']}" if state["ExitCode"] else ""
