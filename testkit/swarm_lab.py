"""A real Swarm of three Docker hosts on one Linux machine, against which the copy's model of hosts is checked. It needs root.

A host is a dockerd in network, pid, mount and UTS namespaces of its own. Their switch is in a further namespace, so this machine gets no
interface, route or rule, and no packet leaves the lab. The hosts share the page cache, so a crash is no power cut. Service addresses need
IPVS, which not every kernel has, so stacks should use `endpoint_mode: dnsrr`.
"""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple, TypeVar

HOSTS = ("h1", "h2", "h3")  # the first is the only manager
SUBNET = "198.18.78"
T = TypeVar("T")


class Task(NamedTuple):
    """A running container of a stack."""

    host: str
    container: str


def run(*words: object, check: bool = True) -> str:
    """Run a command, and return its output."""
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=180)
    assert not check or not done.returncode, f"{words}: {done.stderr}"
    return done.stdout.strip()


def wait_for(what: str, probe: Callable[[], T | None], limit_s: float = 120.0) -> T:
    """Return the first result of the probe that is true."""
    deadline = time.monotonic() + limit_s
    while not (result := probe()):
        assert time.monotonic() < deadline, f"the lab waited in vain for {what}"
        time.sleep(0.5)
    return result


def get_address(host: str) -> str:
    """Return a host's address in the lab."""
    return f"{SUBNET}.{HOSTS.index(host) + 1}"


class SwarmLab:
    """The hosts of one lab. `open_lab` starts and removes them."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._name = folder, f"sblab{secrets.token_hex(2)}"
        self._switch = f"{self._name}-lan"
        self._engine_folder = run("docker", "info", "--format", "{{.DockerRootDir}}")
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def get_url(self, host: str) -> str:
        """Return the DOCKER_HOST of a host."""
        return f"unix://{self._folder}/{host}/docker.sock"

    def docker(self, host: str, *words: object, check: bool = True) -> str:
        """Run a command of Docker on a host."""
        return run("docker", "--host", self.get_url(host), *words, check=check)

    def form(self, images: Sequence[str]) -> None:
        """Start the hosts with these images of this machine's Engine, and join them."""
        run("ip", "netns", "add", self._switch)
        run("ip", "-n", self._switch, "link", "add", "lan", "up", "type", "bridge")
        run("ip", "-n", self._switch, "address", "add", f"{SUBNET}.254/24", "dev", "lan")  # it refuses name lookups at once
        run("docker", "save", "--output", self._folder / "images.tar", *images)
        for host in HOSTS:
            self.boot(host)
            self.docker(host, "load", "--input", self._folder / "images.tar")
        self.docker(HOSTS[0], "swarm", "init", "--advertise-addr", get_address(HOSTS[0]))
        token = self.docker(HOSTS[0], "swarm", "join-token", "--quiet", "worker")
        for host in HOSTS[1:]:
            self.docker(host, "swarm", "join", "--token", token, get_address(HOSTS[0]))

    def boot(self, host: str) -> None:
        """Start a host with its disk, unless it is running."""
        if host in self._running:
            return
        home, namespace = self._folder / host, f"{self._name}-{host}"
        run("ip", "netns", "add", namespace)
        peer = ["peer", "name", "eth0", "address", f"02:00:00:00:4e:0{host[1]}", "netns", namespace]
        run("ip", "-n", self._switch, "link", "add", host, "type", "veth", *peer)
        run("ip", "-n", self._switch, "link", "set", host, "master", "lan", "up")
        run("ip", "-n", namespace, "address", "add", f"{get_address(host)}/24", "dev", "eth0")
        for link in ("lo", "eth0"):
            run("ip", "-n", namespace, "link", "set", link, "up")
        (home / "etc").mkdir(parents=True, exist_ok=True)
        settings = {"data-root": f"{home}/data", "hosts": [self.get_url(host)], "cgroup-parent": f"/{namespace}", "dns": [f"{SUBNET}.254"]}
        (home / "etc" / "daemon.json").write_text(json.dumps(settings))
        # The new namespace has copies of this machine's mounts, which would keep the disks of its Engine's containers busy.
        release = f"findmnt -rno TARGET | grep ^{self._engine_folder}/ | sort -r | xargs -rn1 umount --lazy || true"
        script = f"{release}; hostname {host}; mount -t tmpfs run /run; mount --bind {home}/etc /etc/docker; mount --make-rshared /"
        enter = ["nsenter", f"--net=/run/netns/{namespace}", "unshare", "--pid", "--kill-child", "--mount-proc", "--uts"]
        with open(home / "dockerd.log", "ab") as log:
            self._running[host] = subprocess.Popen(
                [*enter, "sh", "-ec", f"{script}; exec docker-init -- dockerd"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**os.environ, "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE": "1"},
            )
        wait_for(f"the Engine of {host}", lambda: self._answers(host))

    def _answers(self, host: str) -> str:
        return self.docker(host, "version", "--format", "{{.Server.Version}}", check=False)

    def crash(self, host: str) -> None:
        """Unplug a host, so that no peer hears of it, and kill its first process. The kernel then kills all its others."""
        run("ip", "-n", self._switch, "link", "delete", host, check=False)
        if (parent := self._running.pop(host, None)) is not None:
            with contextlib.suppress(FileNotFoundError):
                for pid in Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text().split():
                    os.kill(int(pid), signal.SIGKILL)
            parent.wait(60)
        run("ip", "netns", "delete", f"{self._name}-{host}", check=False)

    @contextlib.contextmanager
    def cut_off(self, host: str) -> Iterator[None]:
        """Take a running host off the switch for the length of the block."""
        run("ip", "-n", self._switch, "link", "set", host, "nomaster")
        try:
            yield
        finally:
            run("ip", "-n", self._switch, "link", "set", host, "master", "lan")

    def remove(self) -> None:
        """End all hosts, and remove what they had."""
        for host in HOSTS:
            self.crash(host)
        run("ip", "netns", "delete", self._switch, check=False)
        for pattern in (f"{self._name}-*", f"*/{self._name}-*"):
            for group in Path("/sys/fs/cgroup").glob(pattern):
                run("find", group, "-depth", "-type", "d", "-delete", check=False)

    @contextlib.contextmanager
    def deploy(self, file: Path) -> Iterator[str]:
        """Deploy a stack once all hosts are up, yield its name, and remove it."""
        for host in HOSTS:
            self.boot(host)
        wait_for("all nodes", lambda: self.docker(HOSTS[0], "node", "ls", "--format", "{{.Status}}").split() == ["Ready"] * len(HOSTS))
        stack = f"s{secrets.token_hex(2)}"
        self.docker(HOSTS[0], "stack", "deploy", "--resolve-image", "never", "--compose-file", file, stack)
        try:
            yield stack
        finally:
            self.docker(HOSTS[0], "stack", "rm", stack, check=False)

    def list_tasks(self, service: str) -> list[Task]:
        """Return the running containers of a service, which is named with its stack. Each host is asked, since Swarm may not know."""
        label = f"label=com.docker.swarm.service.name={service}"
        return [Task(host, each) for host in self._running for each in self.docker(host, "ps", "--quiet", "--filter", label).split()]

    def call(self, task: Task, *words: object) -> str:
        """Run a command in a task. Return "" if it fails."""
        return self.docker(task.host, "exec", task.container, "timeout", 5, *words, check=False)


@contextlib.contextmanager
def open_lab(images: Sequence[str]) -> Iterator[SwarmLab]:
    """Yield a lab whose hosts have these images."""
    folder = Path(tempfile.mkdtemp(prefix="sblab-", dir="/var/lib"))  # a socket's path must be short
    lab = SwarmLab(folder)
    try:
        lab.form(images)
        yield lab
    finally:
        lab.remove()
        shutil.rmtree(folder)
