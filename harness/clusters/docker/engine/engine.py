"""The connection to the Docker Engine, the translation of its errors into messages, and the labels that mark a run's objects.

`context.py` chooses the Engine, and `tunnel.py` reaches a remote one. The labels identify a run's owner process by pid and start time (from
/proc, or else `ps`), because pids are reused.
"""

from __future__ import annotations

import contextlib
import functools
import os
import platform
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

import docker
import requests
import urllib3
from docker.errors import APIError, DockerException, NotFound

from splitbrain.harness.clusters.docker.engine.context import find_engine_endpoint
from splitbrain.harness.clusters.docker.engine.tunnel import EngineTunnel, SinglePoolAdapter
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.containers import parse_start_time
from splitbrain.harness.core.util.command_record import add_entry
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.platforms import is_linux
from splitbrain.harness.core.util.procfs import read_stat

LABEL = "splitbrain"
RUN, ROLE, OWNER, STARTED, HOST, ATTACHED = (
    f"{LABEL}.{name}" for name in ("run", "role", "owner", "owner-start", "owner-host", "attached")
)
TIMEOUT_S = 30.0
MAX_CONNECTIONS = 64
MIN_STALL_S = 3.0  # a call may have to wait a second or two for a container that is starting


class Engine:
    """A connection to the Docker Engine.

    `error_class` is the exception class raised when a call fails: SetupError before a run, LostError during it. `leftovers_note` is what
    the message then says about leftovers. `on_stall` gets the seconds for which the Engine kept a call in `watch_for_stall` waiting.
    `read_socket_tables` is set while a forwarder can read them on the Engine's host, which saves a container for each reading.
    So is `probe_files`.
    """

    _timeout_s = TIMEOUT_S
    read_socket_tables: Callable[[Sequence[int]], dict[str, list[str]]] | None = None
    probe_files: Callable[[Mapping[str, Any]], dict[str, Mapping[str, Any]]] | None = None

    def __init__(self, timeout_s: float = TIMEOUT_S) -> None:
        self.error_class: type[SplitbrainError] = SetupError
        self.leftovers_note = "nothing was started"
        self.on_stall: Callable[[float], None] = lambda lasted_s: None
        self._timeout_s, timeout_s = timeout_s, scale_limit(timeout_s)
        self.endpoint = find_engine_endpoint()
        self._tunnel: EngineTunnel | None = None
        try:
            docker.auth.load_config()  # the SDK does this too, where a failure would look like one of the connection
        except (DockerException, ValueError, TypeError, AttributeError) as error:
            problem = f"the logins in Docker's config.json cannot be read: {error}"
            raise SetupError(problem, "nothing was started", "repair its `auths`, or set DOCKER_CONFIG to another folder") from error
        try:
            if not self.endpoint.url.startswith("unix:"):
                self._tunnel = EngineTunnel(self.endpoint)
            socket = f"unix://{self._tunnel.path}" if self._tunnel is not None else self.endpoint.url
            self.api: Any = docker.DockerClient(base_url=socket, timeout=timeout_s, max_pool_size=MAX_CONNECTIONS).api
            self.api.trust_env = False  # no proxy applies to a Unix socket, and looking for one is a third of each call's time
            if self._tunnel is not None:
                self.api.get_adapter("http+docker://localhost").close()
                self.api.mount("http+docker://", SinglePoolAdapter(f"http+{socket}", timeout_s, max_pool_size=MAX_CONNECTIONS))
        except (DockerException, requests.RequestException, OSError, ValueError) as error:
            reason = self._reason(error)
            if self._tunnel is not None:
                self._tunnel.close()
            raise SetupError(f"cannot connect to the Docker Engine: {reason}", "nothing was started", self._hint(reason)) from error
        add_entry("engine", self.endpoint.url)

    @property
    def host(self) -> str:
        """The host on which ports are published: this machine, or that of a remote Engine."""
        return self.endpoint.machine

    @contextlib.contextmanager
    def translate_errors(self, doing: str) -> Iterator[None]:
        """Turn Docker's exceptions in the block into the message "<doing> failed: <why>", and scale timeouts to the current load."""
        self.api.timeout = scale_limit(self._timeout_s)
        try:
            yield
        except NotFound as error:
            raise self.error_class(
                f"{doing} failed: {format_api_error(error)}", "", "run `splitbrain heal` to remove what the run created, then run again"
            ) from error
        except APIError as error:
            raise self.error_class(
                f"{doing} failed: {format_api_error(error)}", "", "check Docker with `splitbrain doctor` or `docker info`"
            ) from error
        except (DockerException, requests.RequestException, urllib3.exceptions.HTTPError, ConnectionError, TimeoutError) as error:
            reason = self._reason(error)
            raise self.error_class(
                f"the connection to the Docker Engine was lost while {doing}: {reason}", self.leftovers_note, self._hint(reason)
            ) from error

    @contextlib.contextmanager
    def watch_for_stall(self) -> Iterator[None]:
        """Call `on_stall` if the block, whose calls the Engine normally answers at once, takes long. It may succeed or fail."""
        begun = time.monotonic()
        try:
            yield
        finally:
            if (lasted_s := time.monotonic() - begun) >= MIN_STALL_S:
                self.on_stall(lasted_s)

    def _reason(self, error: BaseException) -> str:
        """Return the Engine's address with the tunnel's error, or else with the root cause of the SDK's exception."""
        tunnel_error = self._tunnel.recent_error() if self._tunnel is not None else ""
        return f"{self.endpoint}: {tunnel_error or root_cause(error)}"

    def _hint(self, reason: str) -> str:
        """Return the hint for an Engine that does not answer."""
        if not self.endpoint.url.startswith("unix:") or self.endpoint.context:
            return "check that `docker info` works; DOCKER_HOST, or else the current context (`docker context ls`), selects the Engine"
        if "Permission denied" in reason:
            return "join the docker group (usermod -aG docker $USER, then log in again), or run as root"
        rootless = f"{os.environ.get('XDG_RUNTIME_DIR') or f'/run/user/{os.getuid()}'}/docker.sock"
        if os.path.exists(rootless) and rootless not in self.endpoint.url:
            return f"a rootless Docker was found: set DOCKER_HOST=unix://{rootless}"
        if not is_linux():
            return "start Docker Desktop, or set DOCKER_HOST"
        return "start Docker (systemctl start docker, or Docker Desktop), or set DOCKER_HOST; without Docker: --cluster local"

    @functools.cached_property
    def _info(self) -> Mapping[str, Any]:
        """For each such request, the Engine runs several programs to learn their versions."""
        return dict(self.api.info())

    @functools.cached_property
    def is_podman(self) -> bool:
        """True if the Engine is Podman."""
        return any("podman" in each["Name"].lower() for each in self.api.version().get("Components") or ())

    @functools.cached_property
    def machine(self) -> str:
        """The architecture of the Engine's host, as `uname -m` prints it."""
        name = str(self._info.get("Architecture") or "")
        return {"amd64": "x86_64", "arm64": "aarch64"}.get(name, name)  # Podman has Go's names

    @functools.cached_property
    def is_rootless(self) -> bool:
        """True if the Engine runs as an ordinary user."""
        return any("name=rootless" in each for each in self._info.get("SecurityOptions") or ())

    @functools.cached_property
    def hides_addresses(self) -> bool:
        """True if the containers' networks are in a virtual machine or a user's namespace. Here their addresses may be other hosts'."""
        return not is_linux() or self.is_rootless or "Docker Desktop" in str(self._info.get("OperatingSystem"))

    @functools.cached_property
    def remaps_users(self) -> bool:
        """True if root in a container is another user on the host (the daemon's `userns-remap`)."""
        return any("name=userns" in each for each in self._info.get("SecurityOptions") or ())

    @functools.cached_property
    def has_cpu_shares(self) -> bool:
        """True if containers can have CPU weights."""
        return bool(self._info.get("CPUShares"))

    def read_clock(self) -> float:
        """Return the Unix time on the Engine's clock, which in a virtual machine or on another host may be far from ours."""
        return datetime.fromisoformat(self.api.info()["SystemTime"]).timestamp()

    @functools.cached_property
    def clock_ahead_s(self) -> float:
        """How far the Engine's clock is ahead of ours; 0 if that is too little to measure."""
        asked_at = time.time()
        reading = self.read_clock()
        answered_at = time.time()
        return 0.0 if asked_at <= reading <= answered_at else reading - (asked_at + answered_at) / 2

    def to_local_time(self, text: object) -> float:
        """Return a time that the Engine has written as Unix time on our clock, or 0 if there is none."""
        on_engine = parse_start_time(text)
        return on_engine - self.clock_ahead_s if on_engine else 0.0

    def image_id(self, tag: str) -> str:
        """Return an image's id, or "" if it is missing."""
        try:
            return str(self.api.inspect_image(tag)["Id"])
        except NotFound:
            return ""

    def close(self) -> None:
        """Close the connection."""
        self.api.close()
        if self._tunnel is not None:
            self._tunnel.close()


def format_api_error(error: APIError) -> str:
    """Return the Engine's error message on one line."""
    return " ".join(str(error.explanation or error).split())[:400]


def root_cause(error: BaseException) -> str:
    """Return the root cause of a chain of exceptions as text."""
    current: BaseException | None = error
    reason = str(error)
    for _ in range(12):
        if current is None:
            break
        if isinstance(current, OSError) and current.strerror:
            return current.strerror
        nested = next((item for item in current.args if isinstance(item, BaseException)), None)
        current = nested or current.__cause__ or (None if current.__suppress_context__ else current.__context__)
    return " ".join(reason.split())[:300]


def run_labels(run_id: str, owner_pid: int, role: str) -> dict[str, str]:
    """Return the labels that go on every object that a run creates."""
    pid = owner_pid or os.getpid()
    return {LABEL: "1", RUN: run_id, ROLE: role, OWNER: str(pid), STARTED: start_time(pid), HOST: host_identity()}


def make_once_labels() -> dict[str, str]:
    """Return the labels for a short-lived container that belongs to no run."""
    run_id = f"once{os.getpid()}"
    add_entry("id", run_id)
    return run_labels(run_id, 0, "once")


def is_owner_alive(labels: Mapping[str, str]) -> bool:
    """Return True if the run's owner process may be alive. An owner on another machine counts as alive."""
    if labels.get(HOST, "") != host_identity():
        return True
    pid = labels.get(OWNER, "")
    return pid.isdigit() and bool(start_time(int(pid))) and start_time(int(pid)) == labels.get(STARTED)


def start_time(pid: int) -> str:
    """Return an opaque string for a process's start time, or "" if the process does not exist or is a zombie."""
    if os.path.isdir("/proc/self"):
        return str(stat.started) if (stat := read_stat(pid)) and stat.is_alive else ""
    env = {**os.environ, "LC_ALL": "C", "TZ": "UTC"}  # another terminal must get the same text, or it would take a live run for dead
    words = subprocess.run(["ps", "-o", "stat=", "-o", "lstart=", "-p", str(pid)], env=env, capture_output=True, text=True).stdout.split()
    return "" if not words or words[0].startswith("Z") else "_".join(words[1:])


def host_identity() -> str:
    """Return a string that identifies this machine and its pid namespace."""
    namespace = ""
    with contextlib.suppress(OSError):
        namespace = os.readlink("/proc/self/ns/pid")
    return f"{platform.node()}/{namespace}"
