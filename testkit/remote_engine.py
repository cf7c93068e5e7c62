"""Makes this machine's Docker Engine look like one on another host. It needs root.

Commands run on a "laptop": a network namespace with no way out, except for a relay to the Engine's API. Every IPv4 address is the laptop's
own, so a bystander there receives whatever is sent to a container's address, to the Engine's host or to loopback. With `hide_processes`,
a command does not see the containers' processes either. What this cannot show: latency, and another clock or Linux kernel.

    python -m testkit.remote_engine COMMAND...
"""

import contextlib
import ctypes
import os
import socket
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor

from splitbrain.harness.clusters.docker.engine.context import find_engine_endpoint
from splitbrain.harness.clusters.docker.engine.tunnel import copy_both_ways
from testkit.programs import describe_missing, require_program

CLONE_NEWNET = 0x40000000
ENGINE_ADDRESS = ("192.0.2.1", 2375)  # reserved for documentation


def remote_engine_unavailable_reason():
    """Return why no remote Engine can be imitated here, or ""."""
    return "needs root for namespaces" if os.geteuid() else describe_missing("ip", "unshare")


class Laptop:
    """The user's machine. It reaches the Engine at `tcp_url`, and at `unix_url` as through `ssh -L`."""

    def __init__(self, thread, resources):
        self._thread, self._resources = thread, resources
        self._engine_path = find_engine_endpoint().url.removeprefix("unix://")
        path = os.path.join(resources.enter_context(tempfile.TemporaryDirectory(prefix="remote-")), "docker.sock")
        self.tcp_url, self.unix_url = "tcp://{}:{}".format(*ENGINE_ADDRESS), f"unix://{path}"
        self.call(_enter_namespace)
        self.configure("link set lo up", "route add local 0.0.0.0/0 dev lo table main")
        self._serve(self.call(socket.create_server, ENGINE_ADDRESS), self._relay)
        self._serve(socket.create_server(path, family=socket.AF_UNIX), self._relay)

    def call(self, function, *arguments, **named):
        """Call a function on the laptop. The sockets, threads and processes that it creates stay there."""
        return self._thread.submit(function, *arguments, **named).result()

    def configure(self, *commands):
        """Run `ip` with each of these commands."""
        for command in commands:
            self.call(subprocess.run, [require_program("ip"), *command.split()], check=True)

    def run(self, *argv, url="", hide_processes=True, **options):
        """Run a program to its end, with DOCKER_HOST set to `url` or else to `tcp_url`."""
        prefix = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"] if hide_processes else []
        env = {**os.environ, "DOCKER_HOST": url or self.tcp_url}
        return self.call(subprocess.run, [*prefix, *map(str, argv)], env=env, **options)

    def start_bystander(self, *ports):
        """Listen on these ports of every address. Return a list that gets the address to which each connection was made."""
        called = []
        for port in ports:
            self._serve(self.call(socket.create_server, ("", port)), lambda caller: called.append(caller.getsockname()))
        return called

    def _relay(self, caller):
        if caller.family == socket.AF_INET:
            caller.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with socket.socket(socket.AF_UNIX) as engine:
            engine.connect(self._engine_path)
            copy_both_ways(caller, engine)

    def _serve(self, listener, handle):
        def serve_one(caller):
            with caller, contextlib.suppress(OSError):
                handle(caller)

        def accept():
            with listener, contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=serve_one, args=(listener.accept()[0],), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        self._resources.callback(listener.shutdown, socket.SHUT_RDWR)


@contextlib.contextmanager
def imitate_remote_engine():
    """Yield a `Laptop`. Its namespace belongs to one thread, so the rest of this process stays on the Engine's host."""
    with ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as resources:
        yield Laptop(thread, resources)


def _enter_namespace():
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "unshare")


if __name__ == "__main__":
    with imitate_remote_engine() as laptop:
        sys.exit(laptop.run(*sys.argv[1:]).returncode)
