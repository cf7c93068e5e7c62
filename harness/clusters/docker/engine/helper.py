"""Helper containers, in which the fault agent and one-off commands run.

The agent must see every node's processes and the bridge between them without changing the nodes' containers. So a helper joins the host's
network and pid namespaces. It has selected capabilities and is never privileged. On the controller, the process `pipe.py` connects to the
agent's stdin and stdout.
"""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import socket
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import requests
from docker.errors import APIError, NotFound
from docker.types import Mount
from docker.utils import version_gte

from splitbrain.harness.clusters.docker.engine.engine import LABEL, ROLE, Engine, is_owner_alive, run_labels
from splitbrain.harness.clusters.docker.engine.images import AGENT, helper_tag
from splitbrain.harness.clusters.docker.engine.rootless import enter_engine_network
from splitbrain.harness.clusters.docker.engine.streams import CHUNK, STDERR, FrameParser
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit

CAPABILITIES = (
    "NET_ADMIN",
    "NET_RAW",
    "SYS_PTRACE",
    "DAC_OVERRIDE",
    "KILL",
    "SYS_ADMIN",
    "SYS_NICE",
    "SETUID",
    "SETGID",
    "NET_BIND_SERVICE",
)
CGROUPS = "/sys/fs/cgroup:/host/cgroup:rw"  # by default a container sees only its own groups, read-only
UNCONFINED = "apparmor=unconfined"  # Docker's profile forbids mounts, and signalling or reading processes outside it
EXIT_TIMEOUT_S, HEAL_TIMEOUT_S, RETRY_S = 30.0, 10.0, 0.1
CONFLICT, TIMED_OUT = 409, 124
EXIT_MARK = "splitbrain-exit-code="
RESIDENT_ROLE = "resident"  # of the helper that stays with a copy
HELPER_ROLES = ("once", "helper", RESIDENT_ROLE, "forwarder", "holds")
ENDED_STATES = ("created", "exited", "dead")
CPU_SHARES = 8192  # eight times a container's default, so that busy nodes do not starve the agent


class HelperResult(NamedTuple):
    """The result of a helper command."""

    code: int
    out: str
    err: str


def create_helper(engine: Engine, name: str, command: Sequence[str] | None, labels: Mapping[str, str], **extra: Any) -> str:
    """Create, but do not start, a helper container that removes itself when it exits. Return its id."""
    api = engine.api
    namespaces = dict.fromkeys(("network_mode", "pid_mode", "ipc_mode"), "host")  # ipc: for the undo record shared by all runs
    settings: dict[str, Any] = {**namespaces, "auto_remove": True, **extra.pop("host", {})}
    settings["binds"] = [CGROUPS, *settings.get("binds", ())]
    settings["security_opt"] = [UNCONFINED, *settings.get("security_opt", ())]
    if version_gte(api.api_version, "1.41"):
        settings["cgroupns"] = "host"  # otherwise v2 groups have the names seen from inside the helper
    if engine.remaps_users:
        settings["userns_mode"] = "host"  # remapped users could not join the host's namespaces, nor signal the nodes' processes
    if engine.has_cpu_shares:
        settings["cpu_shares"] = CPU_SHARES
    settings["cap_add"] = [*CAPABILITIES, *settings.get("cap_add", ())]
    host = api.create_host_config(cap_drop=["ALL"], **settings)
    image, argv = extra.pop("image", "") or helper_tag(), list(command) if command else None
    if argv and engine.is_rootless:
        argv = enter_engine_network(argv)
    try:
        created = api.create_container(image, argv, name=name, labels=dict(labels), stdin_open=True, host_config=host, **extra)
    except (requests.Timeout, KeyboardInterrupt):  # the Engine may have created it all the same
        with contextlib.suppress(requests.RequestException):
            remove_container(engine, name)
        raise
    return str(created["Id"])


def attach_stdio(engine: Engine, container: str, stdin: bool = True) -> socket.socket:
    """Return the container's stdin, stdout and stderr as one socket. Attach before starting it to get all output."""
    stream = engine.api.attach_socket(container, params={"stdin": int(stdin), "stdout": 1, "stderr": 1, "stream": 1})
    return detach_socket(stream)


def detach_socket(stream: Any) -> socket.socket:
    """Return a blocking socket for a stream that the SDK has attached, and close that stream."""
    # The SDK's socket belongs to an HTTP response, which may close it whenever the garbage collector runs. A duplicate is ours alone.
    with unwrap_socket(stream) as raw:
        own = raw.dup()
    own.settimeout(None)
    return own


@contextlib.contextmanager
def unwrap_socket(stream: Any) -> Iterator[socket.socket]:
    """Yield the socket of a stream that the SDK has attached. Afterwards close both, and the HTTP response that they belong to.

    The response is closed first. Otherwise its finalizer would flush a closed stream, and Python 3.13 prints that error.
    """
    raw, response = getattr(stream, "_sock", stream), getattr(stream, "_response", stream)
    with contextlib.closing(stream), contextlib.closing(raw), contextlib.closing(response):
        yield raw


def make_agent_command(run_id: str, program: str = AGENT, subcommand: str = "of") -> list[str]:
    """Return the command that runs the agent in a helper."""
    return ["python3", "-I", "-u", program, subcommand, run_id]


def agent_argv(
    run_id: str,
    labels: Mapping[str, str],
    keep_running: Sequence[str],
    host: Mapping[str, Any] | None = None,
    program: str = AGENT,
    subcommand: str = "of",
) -> list[str]:
    """Return the command that runs the agent from the controller.

    `keep_running` names the containers to restart if the harness dies. `host` holds additional host settings for the helper container.
    `program` may be another one of the helper image that speaks the agent's protocol.
    """
    plan: dict[str, Any] = {
        "name": f"sb-{run_id}-helper-{secrets.token_hex(2)}",
        "command": make_agent_command(run_id, program, subcommand),
        "image": helper_tag(),
        "labels": dict(labels),
        "keep": list(keep_running),
    }
    plan["host"] = dict(host or {})
    return [sys.executable, "-P", "-u", "-m", "splitbrain.harness.clusters.docker.pipe", json.dumps(plan)]


def run_once(
    engine: Engine, command: Sequence[str], labels: Mapping[str, str], host: Mapping[str, Any] | None = None, **extra: Any
) -> HelperResult:
    """Run a command in a helper container (`host`: additional settings) and wait for its end. Raises Docker's exceptions.

    The container limits its own time and removes itself, so it does not stay even if this process is killed. Its exit code is gone with it,
    so a shell prints that as the last line.
    """
    limit_s = scale_limit(EXIT_TIMEOUT_S)
    wrapped = ["sh", "-c", f'timeout -k 5 {limit_s:g} "$@"; printf "{EXIT_MARK}%s" $? >&2', "sh", *command]
    container = create_helper(engine, f"sb-once-{secrets.token_hex(4)}", wrapped, labels, host=host or {}, **extra)
    output = {1: b"", STDERR: b""}
    try:
        with contextlib.closing(attach_stdio(engine, container)) as stream, contextlib.suppress(TimeoutError):
            engine.api.start(container)
            stream.settimeout(2 * limit_s)
            frames = FrameParser()
            while data := stream.recv(CHUNK):
                for kind, part in frames.feed(data):
                    output[kind] = output.get(kind, b"") + part
    finally:
        remove_container(engine, container)
    out, err = (output[kind].decode(errors="replace") for kind in (1, STDERR))
    message, exit_mark, code = err.rpartition(EXIT_MARK)
    if not exit_mark or not code.isdecimal() or int(code) == TIMED_OUT:
        return HelperResult(TIMED_OUT, "", f"it timed out after {limit_s:g} s")
    return HelperResult(int(code), out, message)


@contextlib.contextmanager
def create_unstarted(engine: Engine, copy_id: str, image: str, mounts: Sequence[Mount] = ()) -> Iterator[str]:
    """Yield a container that is never started. It has the copy's labels, so it goes with that if this process dies."""
    name, labels = f"sb-once-{secrets.token_hex(4)}", run_labels(copy_id, os.getpid(), "once")
    host = engine.api.create_host_config(network_mode="none", mounts=list(mounts))
    try:
        engine.api.create_container(image, entrypoint=["/never-started"], name=name, labels=labels, host_config=host)
        yield name
    finally:
        remove_container(engine, name)


def stop_helper(engine: Engine, container: str) -> None:
    """Stop a helper, whose agent heals first. Docker's exceptions propagate."""
    engine.api.stop(container, timeout=round(scale_limit(HEAL_TIMEOUT_S)))


def remove_container(engine: Engine, container: str, volumes: bool = True) -> bool:
    """Remove a container, running or not, and wait until it is gone. Return False if there was none. Docker's exceptions propagate.

    A busy Engine may time out, or report a conflict because the container is exiting, so the request is retried.
    """
    deadline, existed = Deadline(EXIT_TIMEOUT_S), False
    while True:
        try:
            engine.api.remove_container(container, force=True, v=volumes)
            return True
        except NotFound:
            return existed
        except (APIError, requests.Timeout) as error:
            if (isinstance(error, APIError) and error.status_code != CONFLICT) or not deadline.left():
                raise
        existed = True
        time.sleep(RETRY_S)


def remove_abandoned(engine: Engine) -> None:
    """Remove helper containers that do not run and whose owner is dead: one that was created but never started cannot remove itself."""
    for each in engine.api.containers(all=True, filters={"label": [f"{LABEL}=1"]}):  # Podman refuses a filter for "dead"
        if each["State"] in ENDED_STATES and each["Labels"].get(ROLE) in HELPER_ROLES and not is_owner_alive(each["Labels"]):
            with contextlib.suppress(APIError):  # `splitbrain heal` reports it
                remove_container(engine, each["Id"])
