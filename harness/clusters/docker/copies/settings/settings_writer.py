"""Writes files with settings into the containers of a copy. All calls block, and Docker's exceptions propagate."""

from __future__ import annotations

import json
import posixpath
import tarfile
import time
from collections.abc import Collection, Mapping, Sequence
from io import BytesIO
from pathlib import Path

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.settings.settings_files import list_project_containers
from splitbrain.harness.clusters.docker.copies.start.hooks import ServiceHooks
from splitbrain.harness.clusters.docker.copies.start.waiting import ReadinessWait
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.clusters.docker.network.address_restore import AddressRestorer, read_addresses
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.original_settings import StoredSettings

Texts = Mapping[str, str]  # path in a container -> text
SERVER_GRACE_S, OTHER_GRACE_S = 30, 1


def seed_named_files(engine: Engine, compose: Compose, copy: Copy, kinds: Sequence[StoredSettings]) -> None:
    """Before its start, give each service the original's files that its command has as an argument, as in `redis-server /data/redis.conf`.

    They are not changed. A host that they name is the copy's own, or is out of its reach.
    """
    seeds: dict[str, dict[str, str]] = {}
    for folder in copy.original_folders:
        arguments = _list_arguments(engine, json.loads(Path(copy.file).read_bytes())["services"][folder.owner])
        for name, text in folder.files.items():
            path = posixpath.join(folder.path, name)
            if path in arguments and any(kind.is_in({name: text}) and kind.can_start_with(text) for kind in kinds):
                seeds.setdefault(folder.owner, {})[path] = text
    if not seeds or compose.run([f"--file={copy.file}", "up", "--no-start"], copy.environment).code:  # the start reports a failure
        return
    for container in list_project_containers(engine, [copy.project]):
        write_files(engine, container["Id"], seeds.get(container["Labels"][SERVICE], {}), mode=0o666)  # its user is not known yet


def _list_arguments(engine: Engine, service: Model) -> list[str]:
    image = engine.api.inspect_image(service["image"]).get("Config") or {}
    commands = [service.get("entrypoint") or (), service.get("command") or image.get("Cmd") or ()]
    words = [word for command in commands for word in (command.split() if isinstance(command, str) else command)]
    return [posixpath.normpath(posixpath.join(service.get("working_dir") or image.get("WorkingDir") or "/", word)) for word in words]


def write_files(engine: Engine, container: str, texts: Texts, mode: int = 0o600, like: str = "") -> None:
    """Write files into a stopped container. Each keeps its owner and mode; a new one gets those of the file `like`, or else `mode`."""
    for path, text in texts.items():
        member = _read_status(engine, container, path) or _read_status(engine, container, like)
        if member is None:
            member = tarfile.TarInfo()
            member.mode = mode
        content, archive = text.encode(errors="surrogateescape"), BytesIO()
        member.name, member.size, member.mtime, member.pax_headers = path.lstrip("/"), len(content), time.time(), {}
        with tarfile.open(fileobj=archive, mode="w") as written:
            written.addfile(member, BytesIO(content))
        engine.api.put_archive(container, "/", archive.getvalue())


def _read_status(engine: Engine, container: str, path: str) -> tarfile.TarInfo | None:
    if not path:
        return None
    try:
        chunks, _ = engine.api.get_archive(container, path)
    except NotFound:
        return None
    with tarfile.open(fileobj=BytesIO(b"".join(chunks))) as archive:
        return next((member for member in archive if member.isfile()), None)


class SettingsWriter:
    """Restarts the containers of a running copy with other files. Each keeps its addresses."""

    def __init__(self, engine: Engine, copy: Copy, say: Say, limit_s: float | None) -> None:
        self._engine, self._copy, self._say, self._limit_s = engine, copy, say, limit_s
        self._hooks = ServiceHooks(engine, copy, lambda problem: say(f"warning: {problem}"))
        running = [each for each in list_project_containers(engine, [copy.project]) if each["State"] == "running"]
        inspections = sorted((engine.api.inspect_container(each["Id"]) for each in running), key=lambda each: each["State"]["StartedAt"])
        self._running = {each["Id"]: each for each in inspections}

    def order_servers(self, containers: Collection[str]) -> list[str]:
        """Return the last to have started first: a standby may refuse a primary whose limits are above its own."""
        return [container for container in reversed(self._running) if container in containers]

    def restart_server(self, container: str, texts: Texts, former: Texts, like: str) -> str:
        """Restart a server with these files, and return "". If it fails, restart it with the `former` ones, and return what happened."""
        try:
            self._restart(container, texts, like, SERVER_GRACE_S)
        except SetupError as error:
            self._restart(container, former, like, OTHER_GRACE_S)
            return error.seen
        return ""

    def restart_others(self, servers: Collection[str]) -> None:
        """Restart what holds no data, in the order of its first start, since it may not cope with a lost connection."""
        for container, inspection in self._running.items():
            has_joined = inspection["HostConfig"]["NetworkMode"].removeprefix("container:") in servers  # that network is gone
            if container not in servers and (has_joined or inspection["Config"]["Labels"][SERVICE] not in self._copy.data_services):
                self._restart(container, {}, "", OTHER_GRACE_S)

    def _restart(self, container: str, texts: Texts, like: str, grace_s: int) -> None:
        api = self._engine.api
        self._hooks.prepare_stop(container)
        api.stop(container, timeout=grace_s)
        write_files(self._engine, container, texts, like=like)
        hooked: Sequence[str] = self._hooks.prepare_start([container])
        restorer = AddressRestorer(self._engine, run_labels(self._copy.id, 0, "holds"), helper_tag())
        for error in restorer.start({container: read_addresses(self._running[container])}, api.start).values():
            raise error
        for name in hooked:
            self._hooks.finish_start(name)
        copy = self._copy
        ReadinessWait(self._engine, copy.project, self._say, self._limit_s, copy.workers, copy.data_services, container.__ne__).wait()
