"""Starts, uses and stops the virtual machine. Its files are in one folder, which `remove` deletes.

Its network is closed. QEMU runs in a network namespace that has only a loopback interface, and lets the guest open no connection. Commands
that use the guest enter that namespace. So nobody else reaches its Engines, and a container's address cannot lead to another host.
"""

import contextlib
import json
import os
import platform
import shlex
import shutil
import signal
import socket
import subprocess
import time
from pathlib import Path

from testkit.kubernetes.programs import LabError, run
from testkit.vm.disk import build_disk, format_qemu_command, unpack_qemu
from testkit.vm.images import copy_image

HOST_PROGRAMS = {  # program -> Debian's package
    "mmdebstrap": "mmdebstrap",
    "mkfs.ext4": "e2fsprogs",
    "ssh": "openssh-client",
    "ip": "iproute2",
}
SSH_PORT, ENGINE_PORT, ROOTLESS_ENGINE_PORT = 22, 2375, 2377  # the same in the guest and in QEMU's namespace
KERNEL_OPTIONS = "root=/dev/vda rw console=ttyS0 net.ifnames=0 quiet panic=-1 mitigations=off init_on_alloc=0 norandmaps"
START_ROOTLESS = "systemctl start user@1000; runuser -u user -- env XDG_RUNTIME_DIR=/run/user/1000 systemctl --user start docker"
BOOT_LIMIT_S, SHUTDOWN_LIMIT_S = 600, 60
SLOWDOWN = 8  # the factor for Splitbrain's time limits, since the guest is emulated
MARKER = "splitbrain-vm"  # a file that marks the folder as ours to remove
SOURCE = ("splitbrain", "harness", "checkers", "nemeses", "targets", "workloads", "testkit", "tests", "pyproject.toml")
GUEST_SOURCE = "/opt/splitbrain"
TOP = Path(__file__).parents[2]


def find_obstacle():
    """Return a sentence that says why the virtual machine cannot run here, or ""."""
    if os.geteuid() != 0 or platform.machine() != "x86_64" or not shutil.which("apt-get"):
        return "the virtual machine needs root on an x86-64 Debian."
    missing = sorted(package for program, package in HOST_PROGRAMS.items() if not shutil.which(program))
    return f"the virtual machine needs more packages: apt-get install {' '.join(missing)}" if missing else ""


class VirtualMachine:
    """The machine whose files are in the folder that SPLITBRAIN_VM names, or else in the cache."""

    def __init__(self):
        self.folder = Path(os.environ.get("SPLITBRAIN_VM") or Path.home() / ".cache" / "splitbrain-vm").resolve()

    def find_pid(self):
        """Return QEMU's pid, or None if the machine is down."""
        pid_file = self.folder / "pid"
        with contextlib.suppress(OSError, ValueError):
            pid = int(pid_file.read_text())
            if str(pid_file) in Path(f"/proc/{pid}/cmdline").read_text().split("\0"):  # otherwise the number was reused
                return pid
        return None

    def build(self):
        """Build the disk, unless it exists."""
        self._require_own_folder()
        if obstacle := find_obstacle():
            raise LabError(obstacle)
        if (self.folder / "disk").exists():
            return
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        (self.folder / MARKER).touch()
        print("building the virtual machine's disk (once; this takes a few minutes)", flush=True)
        unpack_qemu(self.folder / "qemu")
        build_disk(self.folder)

    def up(self):
        """Build, boot or resume the machine, as needed, and wait for its Engine. A boot that fails leaves no process."""
        if self.find_pid():
            self._ask_qemu("cont")
            self.run_in_guest("true")  # connect first, or the time would be stale on arrival
            self.run_in_guest("date", "--set", f"@{time.time()}")  # its clock stands still during a pause
            return
        self.build()
        try:
            self._start_qemu()
            self._wait_for_engine()
        except BaseException:
            self._kill()
            raise

    def pause(self):
        """Stop the guest's processor until `up`."""
        self._ask_qemu("stop")

    def down(self):
        """Shut the machine down, and keep its disk."""
        if not self.find_pid():
            return
        with contextlib.suppress(LabError, subprocess.TimeoutExpired):  # the shutdown may cut the connection, or the guest may hang
            self._ask_qemu("cont")
            self.run_in_guest("systemctl", "poweroff", timeout=SHUTDOWN_LIMIT_S)
        self._wait_for_exit()
        self._kill()

    def remove(self):
        """End the machine, and delete its files."""
        self._require_own_folder()
        self._kill()
        if self.folder.exists():
            shutil.rmtree(self.folder)

    def enter_guest(self, *command):
        """Return the words that run a command in the guest, as root."""
        options = {
            "IdentityFile": self.folder / "key",
            "IdentitiesOnly": "yes",
            "UserKnownHostsFile": self.folder / "known_hosts",
            "HostKeyAlias": "guest",
            "BatchMode": "yes",
            "ConnectTimeout": 30,
            "KexAlgorithms": "curve25519-sha256",  # the default takes seconds under emulation
            "ControlMaster": "auto",
            "ControlPath": self.folder / "ssh",
            "ControlPersist": 600,
        }
        ssh = ["ssh", "-F", "/dev/null", *(f'-o{name}="{value}"' for name, value in options.items()), "root@127.0.0.1"]
        return [*self._enter_network(), *ssh, shlex.join(map(str, command))]

    def run_in_guest(self, *command, **options):
        """Run a command in the guest and return its output, or raise LabError."""
        if "input" not in options:
            options.setdefault("stdin", subprocess.DEVNULL)
        return run(*self.enter_guest(*command), **options)

    def use_engine(self, rootless=False):
        """Return the words that run one of the host's programs with an Engine of the guest. The rootless one is started for that."""
        if rootless:
            self.run_in_guest("sh", "-ec", START_ROOTLESS)
        port = ROOTLESS_ENGINE_PORT if rootless else ENGINE_PORT
        unset = [f"--unset={name}" for name in os.environ if name.startswith("DOCKER_") or name.lower().endswith("_proxy")]
        return [*self._enter_network(), "env", *unset, f"DOCKER_HOST=tcp://127.0.0.1:{port}", f"SPLITBRAIN_SLOWDOWN={SLOWDOWN}"]

    def load_images(self, names, rootless=False):
        """Copy images from the host's Engine to one of the guest's."""
        docker = [*self.use_engine(rootless), "docker"]
        for name in names:
            copy_image(name, docker)

    def copy_source(self):
        """Replace GUEST_SOURCE with this checkout's source and tests."""
        unpack = f"rm -rf {GUEST_SOURCE} && mkdir {GUEST_SOURCE} && tar x -C {GUEST_SOURCE}"
        listed = run("git", "ls-files", "--cached", "--others", "--exclude-standard", *SOURCE, cwd=TOP).splitlines()
        with subprocess.Popen(["tar", "c", "--ignore-failed-read", *listed], cwd=TOP, stdout=subprocess.PIPE) as packing:
            self.run_in_guest("sh", "-c", unpack, stdin=packing.stdout)

    def _require_own_folder(self):
        if self.folder.exists() and not (self.folder / MARKER).exists():
            raise LabError(f"{self.folder} exists and is not a virtual machine; set SPLITBRAIN_VM to a folder that does not exist yet.")

    def _enter_network(self):
        if not self._ask_qemu("query-status")["running"]:
            raise LabError("the virtual machine is paused; resume it with ./dev vm up")
        return ["nsenter", f"--net=/proc/{self.find_pid()}/ns/net"]

    def _start_qemu(self):
        forwards = ",".join(f"hostfwd=tcp:127.0.0.1:{port}-:{port}" for port in (SSH_PORT, ENGINE_PORT, ROOTLESS_ENGINE_PORT))
        options = [
            ("-machine", "q35", "-accel", "tcg", "-cpu", "Nehalem", "-smp", 1, "-m", "3G"),
            ("-nodefaults", "-display", "none", "-no-reboot", "-daemonize", "-pidfile", self.folder / "pid"),
            ("-kernel", "kernel", "-initrd", "initrd", "-append", KERNEL_OPTIONS),
            ("-drive", "file=disk,format=raw,if=virtio,cache=unsafe", "-device", "virtio-rng-pci"),
            ("-netdev", f"user,id=net,restrict=on,ipv6=off,{forwards}", "-device", "virtio-net-pci,netdev=net,romfile="),
            ("-serial", "file:console.log", "-qmp", f"unix:{self.folder / 'monitor'},server=on,wait=off"),
        ]
        closed_network = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        run(*closed_network, *format_qemu_command(self.folder / "qemu"), *(word for group in options for word in group), cwd=self.folder)

    def _wait_for_engine(self):
        deadline = time.monotonic() + BOOT_LIMIT_S
        while self.find_pid() and time.monotonic() < deadline:
            with contextlib.suppress(LabError, subprocess.TimeoutExpired):
                self.run_in_guest("docker", "version", timeout=deadline - time.monotonic())
                return
            time.sleep(2)
        raise LabError(f"the virtual machine's Engine did not start; see {self.folder / 'console.log'}")

    def _ask_qemu(self, command):
        """Send a command of QEMU's machine protocol, and return its result."""
        if not self.find_pid():
            raise LabError("the virtual machine is not running; start it with ./dev vm up")
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as monitor, monitor.makefile() as lines:
            monitor.settimeout(SHUTDOWN_LIMIT_S)
            monitor.connect(str(self.folder / "monitor"))
            for name in ("qmp_capabilities", command):
                monitor.sendall(json.dumps({"execute": name, "id": name}).encode())
            for message in map(json.loads, lines):
                if message.get("id") == command and "return" in message:
                    return message["return"]
        raise LabError(f"QEMU did not carry out `{command}`; stop it with ./dev vm down")

    def _kill(self):
        if pid := self.find_pid():
            os.kill(pid, signal.SIGKILL)
            self._wait_for_exit()

    def _wait_for_exit(self):
        deadline = time.monotonic() + SHUTDOWN_LIMIT_S
        while self.find_pid() and time.monotonic() < deadline:
            time.sleep(0.2)
