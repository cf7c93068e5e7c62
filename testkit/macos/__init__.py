"""Imitates macOS with Docker Desktop on Linux, as far as Splitbrain can tell the two apart. It needs root.

Commands run in mount and network namespaces of their own, where /proc and /sys are empty and the only address is 127.0.0.1. Their Python is
a virtual environment that loads `startup.py` in every process, even with -I. What this cannot show: macOS's own kernel, libraries and
programs, and Mach-O code.
"""

import contextlib
import ctypes
import json
import os
import site
import socket
import subprocess
import sys
import venv
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pyroute2 import IPRoute

from testkit.macos.linux_names import find_linux_names
from testkit.macos.ports import Ports

CLONE_NEWNS, CLONE_NEWNET = 0x00020000, 0x40000000
LOOPBACK_INDEX = 1
# macOS has a working `ps` and `lsof`, and Linux's read /proc.
WITH_PROC_SCRIPT = '#!/bin/sh\nexec unshare --mount sh -c \'mount -t proc proc /proc && exec /usr/bin/{0} "$@"\' {0} "$@"\n'


def imitation_unavailable_reason():
    """Return why macOS cannot be imitated here, or ""."""
    return "needs root for namespaces" if os.geteuid() else ""


class Mac:
    """An imitated Mac. `python` is its interpreter, and `ports.publish(port)` makes a port of the real loopback reachable from it."""

    def __init__(self, folder, inside):
        self._inside, self.python = inside, str(folder / "bin" / "python")
        self.ports = Ports(lambda port: inside(socket.create_server, ("127.0.0.1", port)))
        self.env = {**os.environ, "PATH": f"{folder}/bin:{os.environ['PATH']}", "DOCKER_HOST": f"unix://{folder}/no-docker.sock"}

    def start(self, *argv, env=None, **options):
        """Start a program, and return its process."""
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        return self._inside(subprocess.Popen, list(map(str, argv)), env={**self.env, **(env or {})}, **{**streams, **options})

    def run(self, *argv, timeout=400, **options):
        """Run a program to its end, and assert that it printed no traceback."""
        with self.start(*argv, **options) as process:
            try:
                out, err = process.communicate(timeout=timeout)
            finally:
                process.kill()
        assert "Traceback" not in f"{out}{err}", f"{out}{err}"
        return subprocess.CompletedProcess(argv, process.returncode, out, err)

    def splitbrain(self, *arguments, **options):
        """Run the command."""
        return self.run(self.python, "-P", "-m", "splitbrain", *arguments, **options)

    def connect(self, port):
        """Return a connection to a port that a program listens on."""
        return self._inside(socket.create_connection, ("127.0.0.1", port))

    def start_docker_desktop(self):
        """Make the Docker Engine reachable, and of its containers only the published ports."""
        self.env["DOCKER_HOST"] = self.ports.proxy_engine()


@contextlib.contextmanager
def imitate_macos(folder):
    """Yield a `Mac` whose Python is in this new folder."""
    _create_python(folder := Path(folder))
    # Namespaces belong to a thread. Its children and sockets are inside them, and the rest of this process stays outside.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(_enter_namespaces).result()
        mac = Mac(folder, lambda function, *arguments, **named: thread.submit(function, *arguments, **named).result())
        with contextlib.closing(mac.ports):
            yield mac


def _create_python(folder):
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/python*/site-packages")
    (packages / "imitated_macos.py").write_text(Path(__file__).with_name("startup.py").read_text())
    (packages / "linux_names.json").write_text(json.dumps(find_linux_names()))
    (packages / "macos.pth").write_text(f"import imitated_macos, site; site.addsitedir({site.getsitepackages([sys.prefix])[0]!r})\n")
    for name in ("ps", "lsof"):
        (folder / "bin" / name).write_text(WITH_PROC_SCRIPT.format(name))
        (folder / "bin" / name).chmod(0o755)


def _enter_namespaces():
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "unshare")
    with IPRoute() as netlink:
        netlink.link("set", index=LOOPBACK_INDEX, state="up")
        netlink.addr("del", index=LOOPBACK_INDEX, address="127.0.0.1", prefixlen=8)
        netlink.addr("add", index=LOOPBACK_INDEX, address="127.0.0.1", prefixlen=32)
    subprocess.run(["mount", "--make-rslave", "/"], check=True)  # first, so that the next mounts stay inside
    for path in ("/sys", "/proc"):
        subprocess.run(["mount", "-t", "tmpfs", "-o", "ro", "none", path], check=True)
