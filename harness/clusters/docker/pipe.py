"""The process on the controller that connects its stdin and stdout to the fault agent in a helper container.

The fault backend starts an agent as a command. This is that command for Docker, and it does not need the `docker` program. When this
process exits for any reason, Docker closes the container's stdin; the agent then heals and exits, and its container removes itself. If
stdin closed because the harness was killed, this process also restarts attached containers that are down.

It runs with `python -P`, so that no local module named `docker` can shadow the SDK.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import sys
import threading

import requests
from docker.errors import APIError, NotFound

from splitbrain.harness.busy import stretch
from splitbrain.harness.clusters.docker.engine import RUN, Engine, explanation, own_labels, owner_lives
from splitbrain.harness.clusters.docker.helper import Frames, attach, create, remove, run_once
from splitbrain.harness.clusters.docker.images import AGENT
from splitbrain.harness.clusters.docker.record import bring_back
from splitbrain.harness.clusters.docker.volumes import any_helper
from splitbrain.harness.errors import SplitbrainError

CHUNK = 1 << 16
END_LIMIT_S = 10


def main(text: str) -> int:
    """Create the container and copy bytes both ways until it exits. Return its exit code."""
    plan = json.loads(text)
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    engine = Engine()
    with engine.translate_errors("starting the helper container"):
        container = create(engine, plan["name"], plan["command"], plan["labels"], host=plan["host"])
        try:
            stream = attach(engine, container)
            engine.api.start(container)
        except BaseException:
            remove(engine, container)
            raise
    threading.Thread(target=_pass_in, args=(stream,), daemon=True).start()
    _pass_out(stream)
    code = _end(engine, container)
    if plan["keep"] and not owner_lives(plan["labels"]):
        _start_again(engine, plan["keep"], plan["labels"].get(RUN, ""))
    return code


def _pass_in(stream: socket.socket) -> None:
    try:
        while data := os.read(0, CHUNK):
            stream.sendall(data)
    except OSError:
        pass  # the container is gone; the other direction handles it
    with contextlib.suppress(OSError):
        stream.shutdown(socket.SHUT_WR)


def _pass_out(stream: socket.socket) -> None:
    frames = Frames()
    with contextlib.suppress(OSError):
        while data := stream.recv(CHUNK):
            for kind, part in frames.feed(data):
                with contextlib.suppress(BrokenPipeError):  # the reader is gone, but the agent must still end properly
                    _write(kind, part)


def _write(fd: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view) :]


def _end(engine: Engine, container: str) -> int:
    """Wait for the container and return its exit code. Remove it if it does not exit in time."""
    try:
        return int(engine.api.wait(container, timeout=stretch(END_LIMIT_S))["StatusCode"])
    except NotFound:
        return 0
    except (APIError, requests.RequestException):
        with contextlib.suppress(APIError, requests.RequestException):
            remove(engine, container)
        return 1


def _start_again(engine: Engine, names: list[str], run: str) -> None:
    with contextlib.suppress(APIError, requests.RequestException):
        bring_back(engine, run, set(names) - _held_down(engine, run), any_helper(engine))


def _held_down(engine: Engine, run: str) -> set[str]:
    """Return the containers that other runs have killed or stopped and will restart themselves."""
    from splitbrain.harness.clusters.docker.leftovers import held_by_others

    done = run_once(engine, ["python3", "-I", AGENT, "down", run], own_labels(run, 0, "once"))
    try:
        return {name for names in json.loads(done.out).values() for name in names}
    except ValueError:  # unknown: then assume every container to which another run is attached
        return held_by_others(engine, run)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1]))
    except SplitbrainError as error:
        print(error.seen, file=sys.stderr)
    except APIError as error:
        print(explanation(error), file=sys.stderr)
    sys.exit(1)
