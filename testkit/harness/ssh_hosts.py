"""Real ssh hosts for tests: containers with sshd, built from Debian's packages, on their own network.

n1 is reached as root, n2 as an ordinary user with sudo, and n3 only through n1. The controller gets its own HOME, so the keys, known_hosts
and config of the user who runs the tests are never read.
"""

import contextlib
import os
import sys
import time
from pathlib import Path
from typing import ClassVar

import docker
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import ensure_images, recipe_tag
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.target import Target

LABEL = "splitbrain-test-ssh"
CAPABILITIES = ["NET_ADMIN", "SYS_PTRACE", "SYS_NICE"]  # added to Docker's defaults, to match root on a real machine
DISKS = {  # extra settings for hosts that create file systems, on a disk outside Docker's layers
    "cap_add": [*CAPABILITIES, "SYS_ADMIN", "MKNOD"],
    "device_cgroup_rules": ["b 7:* rmw", "c 10:237 rmw"],
    "security_opt": ["seccomp=unconfined", "apparmor=unconfined"],
    "volumes": ["/var/tmp"],
}
START_SCRIPT = r"""
import os, subprocess
def sh(text): subprocess.run(["sh", "-ec", text], check=True)
sh('''mkdir -p /run/sshd /root/.ssh; rm -f /etc/ssh/ssh_host_*; ssh-keygen -q -t ed25519 -N "" -f /etc/ssh/ssh_host_ed25519_key
chmod 700 /root/.ssh
for user in op plain; do useradd -m -s /bin/bash $user; mkdir -p /home/$user/.ssh; done
echo "op ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/op; echo "plain ALL=(ALL) ALL" >/etc/sudoers.d/plain
echo "plain:$PASSWORD" | chpasswd
for home in /root /home/op /home/plain; do echo "$KEY" >$home/.ssh/authorized_keys; done
chown -R op:op /home/op; chown -R plain:plain /home/plain''')
if os.environ.get("FENCE"):
    sh('nft "add table inet fence; add chain inet fence input { type filter hook input priority 0; };'
       ' add rule inet fence input ip saddr $(ip -4 route show default | cut -d\" \" -f3) drop"')
if os.environ.get("DISKS"):
    os.mknod("/dev/loop-control", 0o20600, os.makedev(10, 237))
    for number in range(64): os.mknod(f"/dev/loop{number}", 0o60600, os.makedev(7, number))
    sh('cd /sys/fs/cgroup; if [ -d blkio ]; then umount blkio; mount -t cgroup -o blkio none blkio; else mount -o remount,bind,rw .; fi')
subprocess.Popen(["/usr/sbin/sshd", "-D", "-e", "-o", "PasswordAuthentication=yes"])
while True: os.wait()
"""

LIST_LEFTOVERS_SCRIPT = r"""
import glob, os, subprocess
print(*glob.glob("/var/tmp/splitbrain-*"), *glob.glob("/var/tmp/.splitbrain-*"), sep="\n")
tables = subprocess.run(["nft", "list", "tables"], capture_output=True, text=True).stdout
print(*(line for line in tables.splitlines() if "splitbrain" in line), sep="\n")
print(*glob.glob("/sys/class/net/sbh-*"), sep="\n")
for pid in filter(str.isdigit, os.listdir("/proc")):
    try:
        seen = open(f"/proc/{pid}/environ", "rb").read() + open(f"/proc/{pid}/cmdline", "rb").read()
    except OSError:
        continue
    if int(pid) != os.getpid() and (b"SPLITBRAIN_" in seen or b"/var/tmp/splitbrain-" in seen or b"/var/tmp/.splitbrain-" in seen):
        print(pid, seen[-80:])
print("looked")
"""


class SshHost(Target):
    """A target whose recipe describes such a host, so that the Docker cluster builds and caches its image."""

    name: ClassVar[str] = "ssh_host"

    def recipe(self):
        return Recipe(apt=("openssh-server", "nftables", "iproute2", "sudo"), python=True, binaries=("sudo", "nft"))


def prepare():
    """Build the image if it is missing, and return its name."""
    engine, target = Engine(), SshHost({})
    tag = recipe_tag(target, target.recipe())
    try:
        if not engine.image_id(tag):
            ensure_images(engine, target, False, lambda words: print(words, file=sys.stderr))
    finally:
        engine.close()
    return tag


def run_until_output(run, name, script, mark, limit_s=20):
    """Run a script until its output contains `mark`, and return that. The Engine sometimes loses a short command's output."""
    deadline = time.monotonic() + limit_s
    while mark not in (said := run(name, script)):
        assert time.monotonic() < deadline, f"{name}: {script[:80]}: {said!r}"
        time.sleep(0.05)
    return said


class Hosts:
    """Three hosts. `env` reaches them from a splitbrain process, and `home` from this one. `disks` names those with loop devices."""

    def __init__(self, home, disks=()):
        self.disks = disks
        self.client, self.name = docker.from_env(), f"sb-ssh-{os.getpid()}"
        self.home = Path(home)
        self.containers, self.addresses = {}, {}
        self._key()
        try:
            self._make(prepare())
        except BaseException:
            self.close()
            raise

    def _key(self):
        ssh = self.home / ".ssh"
        ssh.mkdir(mode=0o700, parents=True)
        key = Ed25519PrivateKey.generate()
        (ssh / "id_ed25519").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()))
        (ssh / "id_ed25519").chmod(0o600)
        self.public = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()

    def _make(self, image):
        labels = {LABEL: str(os.getpid())}
        self.network = self.client.networks.create(self.name, labels=labels)
        for name in ("n1", "n2", "n3"):
            self.containers[name] = self.client.containers.run(
                image,
                ["python3", "-c", START_SCRIPT],
                name=f"{self.name}-{name}",
                hostname=name,
                network=self.name,
                environment={
                    "KEY": self.public,
                    "PASSWORD": "not the one",
                    **({"FENCE": "1"} if name == "n3" else {}),
                    **({"DISKS": "1"} if name in self.disks else {}),
                },
                **(DISKS if name in self.disks else {"cap_add": CAPABILITIES}),
                labels=labels,
                detach=True,
            )
        for name, container in self.containers.items():
            container.reload()
            self.addresses[name] = container.attrs["NetworkSettings"]["Networks"][self.name]["IPAddress"]
        self._await_sshd()
        keys = {
            name: run_until_output(self.run, name, "cat /etc/ssh/ssh_host_ed25519_key.pub", "ssh-").split()[:2] for name in self.containers
        }
        known = "".join(f"{self.addresses[name]} {kind} {key}\n" for name, (kind, key) in keys.items())
        (self.home / ".ssh" / "known_hosts").write_text(known)
        blocks = [f"Host {name}\n  HostName {self.addresses[name]}\n  User {'op' if name == 'n2' else 'root'}\n" for name in keys]
        (self.home / ".ssh" / "config").write_text("".join(blocks) + "  ProxyJump n1\n")

    def _await_sshd(self):
        for name in self.containers:
            run_until_output(self.run, name, "ss -Hltn 'sport = :22'", "LISTEN")

    def enter(self, name):
        """Return the command prefix that runs a local command in a host's network namespace."""
        self.containers[name].reload()
        return ["nsenter", f"--net=/proc/{self.containers[name].attrs['State']['Pid']}/ns/net"]

    def run(self, name, script):
        """Run a shell script inside a host, bypassing ssh, and return its output."""
        return self.containers[name].exec_run(["sh", "-c", script]).output.decode()

    @property
    def env(self):
        """The environment for a process that connects to the hosts: no ssh agent, and this HOME."""
        cache = os.environ.get("SPLITBRAIN_CACHE", str(Path.home() / ".cache" / "splitbrain"))
        return {"HOME": str(self.home), "SSH_AUTH_SOCK": "", "SPLITBRAIN_CACHE": cache}

    def left(self):
        """Return the directories, tables and processes that runs have left on the hosts."""
        said = {name: run_until_output(self.python, name, LIST_LEFTOVERS_SCRIPT, "looked").splitlines() for name in self.containers}
        return [f"{name}: {line}" for name, lines in said.items() for line in lines if line not in ("", "looked")]

    def python(self, name, program):
        """Run a Python program inside a host as root, bypassing ssh, and return its output."""
        return self.containers[name].exec_run(["python3", "-c", program]).output.decode()

    def close(self):
        for container in self.containers.values():
            with contextlib.suppress(docker.errors.APIError):
                container.remove(force=True, v=True)
        with contextlib.suppress(docker.errors.APIError, AttributeError):
            self.network.remove()
        self.client.close()
