"""A Compose project as dictionaries, with the calls of Docker's API and of `ContainerApplication` that restoring uses."""

import contextlib
from unittest.mock import MagicMock

from docker.errors import NotFound

from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.clusters.docker.engine.container_files import DIRECTORY_BIT
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, PROJECT
from splitbrain.harness.core.protocols.containers import Container
from tests.harness.clusters.docker.made_up_files import answer_stat

LABELS = {PROJECT: "shop", NUMBER: "1"}


def volume(name, path, **fields):
    return {"Type": "volume", "Name": name, "Destination": path, **fields}


def bind(source, path):
    return {"Type": "bind", "Source": str(source), "Destination": path}


def tmpfs(path):
    return {"Type": "tmpfs", "Destination": path}


class MemoryDocker:
    """The Engine and its API. A path with a suffix is a file, and any other a folder. `steps` lists the halts and restarts."""

    base_url, api_version, timeout, remaps_users = "docker", "1", 1, False

    def __init__(self):
        self.api, self.inspected, self.volumes, self.changes, self.others = self, {}, {}, {}, []
        self.steps, self.proxies, self.no_reboot, self.stopped = [], set(), {}, set()
        self.create_container, self.start, self.close, self.create_host_config = MagicMock(), MagicMock(), MagicMock(), dict
        self.application = MagicMock(ContainerApplication, copy=None, containers={}, notes=[], sqlite_files={}, embedded_stores={})
        self.application.configure_mock(
            get_service=lambda name: name.removesuffix("-1"),
            list_proxies=lambda: self.proxies,
            explain_no_reboot=lambda name: self.no_reboot.get(name, ""),
            is_running=lambda name: name not in self.stopped,
            reboot=self.reboot,
        )
        self.application.wait_until_listening.return_value = []

    def add(self, name, *mounts, command="web", identity="", **facts):
        """Create a container, or create it anew."""
        number = len(self.inspected) + 2
        self.inspected[name] = {
            "Id": identity or f"id-{name}",
            "Config": {"Labels": LABELS, "Hostname": f"host-{name}"},
            "Mounts": mounts,
            "HostConfig": {},
            "State": {"Pid": number},
            "NetworkSettings": {"Networks": {"net": {"IPAddress": f"10.0.0.{number}", "GlobalIPv6Address": f"fd00::{number}"}}},
        }
        self.application.containers[name] = Container(name=name, processes=(tuple(command.split()),), **facts)

    @contextlib.contextmanager
    def reboot(self, name, keep_mounted):
        self.steps.append(("halt", name, keep_mounted))
        yield
        self.steps.append(("start", name))

    def translate_errors(self, action):
        assert action
        return contextlib.nullcontext()

    def inspect_container(self, wanted):
        for name, container in self.inspected.items():
            if wanted in (name, container["Id"]):
                return container
        raise NotFound(wanted)

    def inspect_volume(self, name):
        if (found := self.volumes.get(name, {})) is None:
            raise NotFound(name)
        return {"Driver": "local", "Labels": {PROJECT: "shop"}} | found

    def containers(self, all=False, filters=None):
        if filters and "volume" in filters:
            return [other for other in self.others if all and other["volume"] == filters["volume"]]
        return [{"Id": each["Id"], "Names": [f"/{name}"]} for name, each in self.inspected.items() if all or name not in self.stopped]

    def diff(self, name):
        return [{"Path": path, "Kind": kind} for path, kind in self.changes.get(name, {}).items()]

    def head(self, url, params, timeout):
        assert url.split("/")[3] in self.inspected
        mode = 0o644 if "." in params["path"] else DIRECTORY_BIT
        return answer_stat({"mode": mode})
