"""Starts sshd on loopback with its own keys and HOME, so that Splitbrain's logins can be compared with those of the real ssh.

Nothing of the user who runs the tests is read: keys, configuration and known hosts are all created here.
"""

import contextlib
import getpass
import os
import shutil
import socket
import subprocess
import time
from pathlib import Path

PROGRAM = shutil.which("sshd", path=f"{os.environ.get('PATH', '')}:/usr/sbin:/usr/local/sbin")
LIMIT_S = 20.0
PASSPHRASE = "open sesame"


def check_openssh():
    """Return why no sshd can be started here, or "" if one can."""
    missing = [name for name in ("ssh", "ssh-keygen", "ssh-agent", "ssh-add") if shutil.which(name) is None]
    return ", ".join([*missing, *([] if PROGRAM else ["sshd"])]) and "no openssh-server and openssh-client here"


def find_free_port():
    """Return a loopback port that is currently unused."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def wait_until(there, what):
    """Wait for a condition."""
    deadline = time.monotonic() + LIMIT_S
    while not there():
        assert time.monotonic() < deadline, what
        time.sleep(0.01)


def is_ssh_listening(port, address="127.0.0.1"):
    with contextlib.suppress(OSError), socket.create_connection((address, port), 1) as connection:
        return connection.recv(4) == b"SSH-"
    return False


class SshSandbox:
    """A folder with keys and a HOME, and the sshd and ssh-agent processes that were started for it."""

    def __init__(self, folder):
        self.folder, self.home = Path(folder), Path(folder) / "home"
        (self.home / ".ssh").mkdir(mode=0o700, parents=True)
        self.user = getpass.getuser()
        self._processes = []

    def key(self, name, *options, passphrase="", kind="ed25519"):
        """Create a key pair if it does not exist, and return its path."""
        path = self.folder / name
        if not path.exists():
            self.run("ssh-keygen", "-q", "-t", kind, "-N", passphrase, "-C", name, "-f", path, *options)
        return path

    def public(self, name):
        """Return a public key's type and data, as in known_hosts and authorized_keys."""
        return " ".join((self.folder / f"{name}.pub").read_text().split()[:2])

    def run(self, *argv, **options):
        """Run a program, assert that it succeeds, and return its stdout."""
        words = [str(word) for word in argv]
        done = subprocess.run(words, capture_output=True, text=True, timeout=LIMIT_S, stdin=subprocess.DEVNULL, check=False, **options)
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return done.stdout

    def sshd(self, *lines, host_keys=("host",), lets_in=("id",), address="127.0.0.1"):
        """Start a daemon and return its port."""
        if os.geteuid() == 0:
            Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)  # its privilege separation directory
        port = find_free_port()
        authorized = self.folder / f"authorized-{port}"
        authorized.write_text("".join(f"{self.public(name)}\n" for name in lets_in))
        config = self.folder / f"sshd-{port}"
        settings = [
            f"Port {port}",
            f"ListenAddress {address}",
            f"AuthorizedKeysFile {authorized}",
            "PidFile none",
            "StrictModes no",
            "UsePAM no",
        ]
        settings += ["PermitRootLogin yes", "KbdInteractiveAuthentication no", "PasswordAuthentication no"]
        settings += ["SetEnv SHLVL=9"]  # else bash reads the .bashrc of whoever runs the tests
        config.write_text("\n".join([*lines, *settings, *(f"HostKey {self.key(name)}" for name in host_keys)]) + "\n")
        log = self.folder / f"log-{port}"
        process = subprocess.Popen([PROGRAM, "-D", "-f", config, "-E", log], stdin=subprocess.DEVNULL)
        self._processes.append(process)
        wait_until(lambda: process.poll() is None and is_ssh_listening(port, address), lambda: log.read_text())
        return port

    def agent(self, *names):
        """Start an agent that holds these keys, and return its socket."""
        path, asked = self.folder / f"agent-{len(self._processes)}", self.folder / "askpass"
        asked.write_text(f"#!/bin/sh\necho '{PASSPHRASE}'\n")
        asked.chmod(0o700)
        self._processes.append(subprocess.Popen(["ssh-agent", "-D", "-a", path], stdout=subprocess.DEVNULL))
        wait_until(path.exists, "no agent")
        asks = {"SSH_ASKPASS": str(asked), "SSH_ASKPASS_REQUIRE": "force"}
        for name in names:
            self.run("ssh-add", "-q", self.folder / name, env={**os.environ, **asks, "SSH_AUTH_SOCK": str(path)})
        return path

    def write(self, config="", known=""):
        """Write the user's ssh configuration and known hosts."""
        (self.home / ".ssh" / "config").write_text(config)
        (self.home / ".ssh" / "known_hosts").write_text(known)

    def env(self, agent=""):
        """Return the environment for a program that runs as this user."""
        return {**os.environ, "HOME": str(self.home), "SSH_AUTH_SOCK": str(agent)}

    def by_ssh(self, host, agent=""):
        """Connect with the real ssh. Return "" on success, else its error output."""
        key_exchange = "KexAlgorithms=curve25519-sha256"  # the default is a post-quantum one, which takes most of a login's time
        argv = ["ssh", "-F", self.home / ".ssh" / "config", "-o", "BatchMode=yes", "-o", key_exchange, host, "true"]
        done = subprocess.run(
            argv, env=self.env(agent), capture_output=True, text=True, timeout=LIMIT_S, stdin=subprocess.DEVNULL, check=False
        )
        return "" if done.returncode == 0 else done.stderr or "it failed"

    def close(self):
        for process in self._processes:
            process.terminate()
            process.wait(LIMIT_S)
