"""Creates a run's own network and, for each node, a volume and a container with a fixed address.

Partitions need addresses that survive a kill and restart, and data survives them on the volume. Subnets come from 198.18.0.0/15, which is
reserved for benchmarks and not routed. Every object is labelled so that it can be found again.
"""

from __future__ import annotations

import hashlib
import io
import random
import tarfile
import time
from collections.abc import Mapping
from typing import Any

from docker.errors import APIError
from docker.types import IPAMConfig, IPAMPool, Ulimit

from splitbrain.harness.clusters.docker.engine import volumes as docker_volumes
from splitbrain.harness.clusters.docker.engine.engine import LABEL, Engine, format_api_error, run_labels
from splitbrain.harness.clusters.docker.engine.helper import remove_container, run_once
from splitbrain.harness.clusters.docker.engine.images import CONF, DATA, HOME, LAUNCHER
from splitbrain.harness.clusters.docker.engine.open_files import choose_ulimits
from splitbrain.harness.clusters.install.sdk_variable import direct_assertions
from splitbrain.harness.clusters.install.volumes import DATA_FOLDER
from splitbrain.harness.core.errors import LostError, SetupError
from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.sdk_output import FILE_NAME

SUBNETS = 512
MAX_SUBNET_ATTEMPTS = 24
FIRST_HOST = 11
SDK_FOLDER = f"{HOME}/sdk"  # a volume for the assertions of all nodes, with a folder for each
LOG_OPTIONS = {"type": "json-file", "config": {"max-size": "16m", "max-file": "2"}}


class CreatedContainers:
    """The network and containers that one run creates."""

    def __init__(self, engine: Engine, run_id: str, owner_pid: int, image: str) -> None:
        self._engine, self._run_id, self._owner_pid, self._image = engine, run_id, owner_pid, image
        self.network, self.subnet = f"sb-{run_id}", ""
        self._sdk_volume = f"sb-{run_id}-sdk"
        self._sdk_bind = f"{self._sdk_volume}:{SDK_FOLDER}"
        self._ulimits: list[Ulimit] = []
        self.devices: dict[str, str] = {}  # node -> the loop device of its volume, if the run needs one
        self.links: dict[str, str] = {}  # node -> the name by which Docker mounts that device
        self.launcher = b""  # the program through which services start, if their system calls are traced
        self.bridge = f"sb-{hashlib.sha256(run_id.encode()).hexdigest()[:10]}"  # names of interfaces have at most 15 characters

    def container(self, node: Node) -> str:
        """Return the name of the node's container."""
        return f"sb-{self._run_id}-{node.name}"

    def address(self, node: Node) -> str:
        """Return the node's fixed address."""
        return f"{self.subnet.rpartition('.')[0]}.{FIRST_HOST + node.index}"

    def make_network(self) -> None:
        """Create a bridge network on a free subnet. Raise SetupError if none is found."""
        rng = random.Random(self._run_id)
        message = ""
        for number in rng.sample(range(SUBNETS), MAX_SUBNET_ATTEMPTS):
            subnet_prefix = f"198.{18 + number // 256}.{number % 256}"
            pool = IPAMPool(subnet=f"{subnet_prefix}.0/24", gateway=f"{subnet_prefix}.1")
            try:
                self._engine.api.create_network(
                    self.network,
                    driver="bridge",
                    ipam=IPAMConfig(pool_configs=[pool]),
                    options={"com.docker.network.bridge.name": self.bridge},
                    labels=run_labels(self._run_id, self._owner_pid, "network"),
                    check_duplicate=True,
                )
            except APIError as error:
                message = format_api_error(error)
                if "overlap" not in message.lower():
                    raise
                continue
            self.subnet = f"{subnet_prefix}.0"
            return
        raise SetupError(
            f"no subnet of 198.18.0.0/15 is free: {message}",
            "nothing was started",
            "free unused subnets with `splitbrain heal` or `docker network prune`",
        )

    def make_sdk_volume(self) -> None:
        """Create the volume for the nodes' assertions."""
        self._engine.api.create_volume(self._sdk_volume, labels=run_labels(self._run_id, self._owner_pid, "volume"))

    def choose_limits(self) -> None:
        """Choose the nodes' limit on open files. Call this before `make_node`."""
        self._ulimits = choose_ulimits(self._engine, run_labels(self._run_id, self._owner_pid, "once"))

    def make_agent_config(self) -> dict[str, Any]:
        """Return the host settings with which the fault agent reaches the nodes' disks and assertions."""
        config: dict[str, Any] = dict(docker_volumes.LOOP_DEVICE_ACCESS) if self.devices else {}
        return config | {"binds": [*config.get("binds", ()), self._sdk_bind]}

    def data(self, node: Node) -> str:
        """Return the node's data folder inside its container."""
        return f"{DATA}/{DATA_FOLDER}" if node.name in self.devices else DATA

    def remake_node(self, node: Node, service: Service, image: str) -> None:
        """Recreate the node's container with another image or other arguments; it keeps its volume and address."""
        remove_container(self._engine, self.container(node), volumes=False)
        self.make_node(node, service, image)

    def make_node(self, node: Node, service: Service, image: str = "") -> None:
        """Create a node's volume and container, without starting it."""
        api, name = self._engine.api, self.container(node)
        volume = f"{name}-data"
        labels = run_labels(self._run_id, self._owner_pid, "volume")
        if node.name in self.devices:
            docker_volumes.create_device_volume(self._engine, volume, self.links[node.name], labels)
        else:
            api.create_volume(volume, labels=labels)
        endpoint = api.create_endpoint_config(ipv4_address=self.address(node), aliases=[node.name])
        argv = [LAUNCHER, *service.argv] if self.launcher else list(service.argv)
        api.create_container(
            image or self._image,
            command=argv[1:],
            entrypoint=argv[:1],
            name=name,
            hostname=node.name,
            working_dir=self.data(node),
            environment=dict(direct_assertions(service, f"{SDK_FOLDER}/{node.name}/{FILE_NAME}").env),
            user=service.user,
            labels={**run_labels(self._run_id, self._owner_pid, "node"), f"{LABEL}.node": node.name},
            networking_config=api.create_networking_config({self.network: endpoint}),
            host_config=api.create_host_config(
                network_mode=self.network, binds=[f"{volume}:{DATA}", self._sdk_bind], log_config=LOG_OPTIONS, ulimits=self._ulimits
            ),
        )
        if self.launcher:
            api.put_archive(name, "/", make_tar({LAUNCHER: self.launcher}, 0o755))

    def wipe(self, node: Node) -> None:
        """Remove the data of a stopped node. Raise LostError if that fails."""
        host_config, labels = {"binds": [f"{self.container(node)}-data:{DATA}"]}, run_labels(self._run_id, self._owner_pid, "once")
        result = run_once(self._engine, ["find", self.data(node), "-mindepth", "1", "-delete"], labels, host_config)
        if result.code:
            raise LostError(
                f"the data of {node.name} was not removed: {result.err.strip()}", "the node stays down", f"splitbrain heal {self._run_id}"
            )

    def write_conf(self, node: Node, service: Service) -> None:
        """Write the service's files below its conf folder."""
        files = {f"{CONF}/{name}": content.encode() for name, content in service.files.items()}
        if files:
            self._engine.api.put_archive(self.container(node), "/", make_tar(files))

    def describe(self) -> dict[str, Any]:
        """Describe the network for events and the report."""
        return {"name": self.network, "subnet": f"{self.subnet}/24", "bridge": self.bridge}


def make_tar(files: Mapping[str, bytes], mode: int = 0o644) -> bytes:
    """Return a tar archive of world-readable files, given by absolute path."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for path, content in files.items():
            entry = tarfile.TarInfo(path.lstrip("/"))
            entry.size, entry.mode, entry.mtime = len(content), mode, time.time()
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def read_first_file(data: bytes) -> bytes:
    """Return the content of the first file in a tar archive."""
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        for entry in tar:
            file = tar.extractfile(entry) if entry.isfile() else None
            if file is not None:
                return file.read()
    raise IsADirectoryError(21, "not a file")
