"""The supervisor: the process on an ssh host that starts the node's service, forwards its output, and kills it when the run ends.

A host has no container or namespace that would clean up after a run, so the supervisor does. Its stdin is the ssh connection. When that
closes or goes silent, it kills every process of the service, unmounts the node's disk and removes the run's directory. Both sides send
heartbeats, because sshd may take hours to notice that the network has failed.

Invariant: every process of the service is a descendant of the supervisor, even one that daemonizes, because the supervisor adopts orphans
(PR_SET_CHILD_SUBREAPER). If the supervisor itself is killed, Linux kills the service (PR_SET_PDEATHSIG), and the disk, which only they can
see, is unmounted. `sweep.py` removes whatever remains then.

This file is copied to the host as a script (`scripts.py`). It needs only the standard library of Python 3.9, and root, so that it can kill
all processes and run the service as the right user. It speaks JSON lines:

    stdin    {"id", "do": COMMAND, ...}, such as "start", "kill" or "exec"
    stdout   {"id", "ok"|"error"}, and unprompted: {"ready": pid}, {"log": [line, ...]}, {"exit": code, "asked": bool}
    both     {"do": "beat"}, about every second
"""

from __future__ import annotations

import base64
import ctypes
import fcntl
import json
import os
import pwd
import re
import select
import shutil
import signal
import subprocess
import sys
import threading
import time
from typing import IO, Any

from splitbrain.harness.core.util.json_lines import STDIN, LineReader, LineWriter, encode_line, run_command
from splitbrain.harness.core.util.procfs import descendants, read_processes, read_stat
from splitbrain.harness.core.util.sdk_output import VARIABLE, OutputFolder

Request = dict[str, Any]
PR_SET_CHILD_SUBREAPER, PR_SET_PDEATHSIG = 36, 1  # prctl
CLONE_NEWNS, MS_REC, MS_SLAVE, MNT_DETACH = 0x20000, 1 << 14, 1 << 19, 2  # unshare, mount, umount2
DISK_LIMIT_S = 25.0
PIPE_BYTES, SET_PIPE_SIZE = 1 << 20, 1031
POLL_INTERVAL_S = 0.05
KILL_LIMIT_S = 10.0
BEAT_INTERVAL_S, MAX_SILENCE_S = 1.0, 20.0
MAX_QUEUED_MESSAGES = 50_000  # batches of output queued for a slow harness; further ones are dropped
MAX_OUTPUT_BYTES = 1 << 20  # only the last bytes of a command's output are kept
RUN_DIRECTORY = re.compile(r"/var/tmp/splitbrain-[a-z0-9]+")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_libc = ctypes.CDLL(None, use_errno=True)


class Supervisor:
    """Supervises one node's service. `root` is the run's directory, and `user` is the ssh user.

    A command `X` is handled by the method `do_X`, which gets the whole JSON request. Only `exec` is handled in a thread of its own.
    """

    def __init__(self, root: str, user: str) -> None:
        self.root, self.user = root, user
        self.service: subprocess.Popen[bytes] | None = None
        self.exit_code: int | None = None  # of the latest start; None until its exit is noticed
        self.expected = False  # whether the harness asked for the exit
        self.commands: dict[str, subprocess.Popen[bytes]] = {}  # started by `exec`; not part of the service
        self.exec_lock = threading.Lock()  # keeps scans for the service's processes from overlapping the start of a command
        self.firewall: subprocess.Popen[bytes] | None = None  # not part of the service either
        self.disk = ""  # mount point of the node's file system
        self.device_fds: list[int] = []  # open loop devices; each is freed when it is neither mounted nor open
        self.partial_line = b""
        self.sdk_folder = OutputFolder(os.path.join(root, "sdk"))
        self.outbox = LineWriter(BEAT_INTERVAL_S)

    def serve(self, silence_s: float) -> None:
        """Execute commands until stdin closes, or has been silent for `silence_s`."""
        requests = LineReader()
        while not requests.closed:
            pipe = self._pipe()
            readable: list[Any] = [STDIN, *([pipe] if pipe is not None else [])]
            # Wait for a command or for output. The timeout ensures that the service's exit is noticed.
            ready = select.select(readable, [], [], POLL_INTERVAL_S)[0]
            if pipe is not None and pipe in ready:
                self._read(pipe)
            self._check_exit()
            if self.firewall is not None and self.firewall.poll() is not None:
                self._start_firewall(self.firewall.args)  # a failure ends the supervisor, and so the service
            if STDIN in ready:
                for request in requests.read():
                    self._handle(request)
            elif requests.is_silent(silence_s):
                print(f"it heard nothing from Splitbrain for {silence_s:g} s", file=sys.stderr)
                return

    def _pipe(self) -> IO[bytes] | None:
        """Return the service's output pipe, or None if it is closed."""
        pipe = self.service.stdout if self.service is not None else None
        return None if pipe is None or pipe.closed else pipe

    def _handle(self, request: Request) -> None:
        if request["do"] == "exec":  # may take long, so it runs in a thread
            threading.Thread(target=self._exec, args=(request,), daemon=True).start()
        else:
            self.outbox.send(run_command(request, lambda each: getattr(self, f"do_{each['do']}")(each)))

    def do_firewall(self, request: Request) -> dict[str, Any]:
        """Close the service's ports to strangers until the clean-up. The agent's `firewall.py` explains the `settings`."""
        self._start_firewall([sys.executable, "-I", os.path.join(self.root, "agent.zip"), "firewall", json.dumps(request["settings"])])
        return {}

    def _start_firewall(self, argv: Any) -> None:
        self.firewall = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        assert self.firewall.stdout is not None
        if (line := self.firewall.stdout.readline()) != b"\n":
            self._stop_firewall()
            raise OSError(line.decode(errors="replace").strip() or "the firewall has crashed")

    def _stop_firewall(self) -> None:
        if self.firewall is not None:
            self.firewall.communicate()  # closes its stdin, at which it removes its table
            self.firewall = None

    def do_start(self, request: Request) -> dict[str, Any]:
        """Start the service unless it runs.

        The request has `argv`, `env`, `user` ("" for the ssh user), the folders `data` and `conf`, and `files` (name -> text, put in
        `conf`).
        """
        if self.service is not None and self.exit_code is None:
            return {"started": False}
        self._kill_processes()  # remaining processes of the last start
        owner = pwd.getpwnam(request["user"] or self.user)
        for folder in (request["data"], request["conf"], self.sdk_folder.folder):
            os.makedirs(folder, exist_ok=True)
            os.chown(folder, owner.pw_uid, owner.pw_gid)
        for name, content in request["files"].items():
            self._write_file(os.path.join(request["conf"], name), content.encode(), owner)
        self.sdk_folder.prepare_start()
        base_env = {"PATH": PATH, "HOME": owner.pw_dir, "USER": owner.pw_name, "LOGNAME": owner.pw_name, VARIABLE: self.sdk_folder.path}
        self.service = subprocess.Popen(
            request["argv"],
            env={**base_env, **request["env"]},
            cwd=request["data"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            user=owner.pw_uid,
            group=owner.pw_gid,
            extra_groups=os.getgrouplist(owner.pw_name, owner.pw_gid),
            preexec_fn=_die_with_supervisor,
        )
        # Only now: after a failed start, the last exit would otherwise be reported again, as a crash.
        self.exit_code, self.expected, self.partial_line = None, False, b""
        pipe = self._pipe()
        assert pipe is not None
        os.set_blocking(pipe.fileno(), False)
        try:
            fcntl.fcntl(pipe.fileno(), SET_PIPE_SIZE, PIPE_BYTES)
        except OSError:
            pass
        return {"started": True}

    def do_kill(self, request: Request) -> dict[str, Any]:
        """Send SIGKILL to the node's processes until none is left. An earlier exit of the service is still reported as unexpected."""
        self._check_exit()
        if self.service is not None and self.exit_code is None:
            self.expected = True
        self._kill_processes()
        return {}

    def do_stop(self, request: Request) -> dict[str, Any]:
        """Send SIGTERM to the service, then to the processes that it leaves. Return {"late": whether any was killed after limit_s}."""
        self._check_exit()
        if self.service is None or self.exit_code is not None:
            return {"late": False}
        self.expected = True
        self.service.send_signal(signal.SIGTERM)
        deadline = time.monotonic() + request["limit_s"]
        signalled: set[int] = set()
        while (timed_out := self.exit_code is None or self._terminate_orphans(signalled)) and time.monotonic() < deadline:
            # Keep reading the output, or a service that logs while it shuts down could block on a full pipe.
            pipe = self._pipe()
            if pipe is None:
                time.sleep(0.01)
            elif select.select([pipe], [], [], 0.01)[0]:
                self._read(pipe)
            self._check_exit()
        self._kill_processes()
        return {"late": timed_out}

    def _terminate_orphans(self, signalled: set[int]) -> bool:
        """Send SIGTERM once to each process that has lost its parent, as a start script's server does. Return True if any is left."""
        pids = self._node_processes()
        for pid in set(pids) - descendants(pids) - signalled:
            signalled.add(pid)
            try:
                os.kill(pid, signal.SIGTERM)
            except ProcessLookupError:
                pass
        return bool(pids)

    def do_status(self, request: Request) -> dict[str, Any]:
        """Return whether the service runs, the pids of all the node's processes, and the exit code."""
        return {"running": self.service is not None and self.exit_code is None, "pids": self._node_processes(), "code": self.exit_code}

    def do_put(self, request: Request) -> dict[str, Any]:
        """Write a file as the service's user."""
        self._write_file(request["path"], base64.b64decode(request["content"]), pwd.getpwnam(request["user"] or self.user))
        return {}

    def do_get(self, request: Request) -> dict[str, Any]:
        """Read a file."""
        with open(request["path"], "rb") as file:
            return {"content": base64.b64encode(file.read()).decode()}

    def do_sdk_read(self, request: Request) -> dict[str, Any]:
        """Return what is new in the service's assertions."""
        return {"pieces": self.sdk_folder.read()}

    def do_empty(self, request: Request) -> dict[str, Any]:
        """Remove a folder's content, but keep the folder."""
        for entry in os.scandir(request["path"]) if os.path.isdir(request["path"]) else ():
            if entry.is_dir(follow_symlinks=False):
                shutil.rmtree(entry.path)
            else:
                os.unlink(entry.path)
        return {}

    def do_end_exec(self, request: Request) -> dict[str, Any]:
        """Kill a command of `exec` with its children."""
        if request["name"] in self.commands:
            _kill_group(self.commands[request["name"]])
        return {}

    def do_addresses(self, request: Request) -> dict[str, Any]:
        """Return every address of this host except loopback."""
        return {"addresses": host_addresses()}

    def do_disk(self, request: Request) -> dict[str, Any]:
        """Create a file system for the node by running the fault agent's program, and return its {"code", "out", "err"}.

        It is mounted in a mount namespace that only the supervisor and its children share, so it disappears with them.
        """
        if _libc.unshare(CLONE_NEWNS) != 0 or _libc.mount(b"none", b"/", None, MS_REC | MS_SLAVE, None) != 0:
            return {"code": 1, "out": "", "err": f"cannot create a mount namespace: {os.strerror(ctypes.get_errno())}"}
        argv = [sys.executable, "-I", os.path.join(self.root, "agent.zip"), *request["arguments"]]
        result = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DISK_LIMIT_S)
        self.disk = request["mount"]
        if result.returncode == 0:
            devices = json.loads(result.stdout).get("devices", {})
            self.device_fds += [os.open(device, os.O_RDONLY | os.O_CLOEXEC) for device in devices.values()]
        return {"code": result.returncode, "out": result.stdout, "err": result.stderr}

    def _write_file(self, path: str, content: bytes, owner: pwd.struct_passwd) -> None:
        folder = os.path.dirname(path)
        missing_folders: list[str] = []
        while folder and not os.path.isdir(folder):
            missing_folders.append(folder)
            folder = os.path.dirname(folder)
        for folder in reversed(missing_folders):
            os.mkdir(folder)
            os.chown(folder, owner.pw_uid, owner.pw_gid)
        with open(path, "wb") as file:
            file.write(content)
        os.chown(path, owner.pw_uid, owner.pw_gid)

    def _exec(self, request: Request) -> None:
        """Run a one-off command and send its result. The request has `argv`, `env`, `cwd`, `timeout_s`, and a `name` for `end_exec`."""
        owner, name = pwd.getpwnam(self.user), request.get("name") or str(request["id"])
        base_env = {"PATH": PATH, "HOME": owner.pw_dir, "USER": owner.pw_name, "LOGNAME": owner.pw_name}
        try:
            with self.exec_lock:  # until it is registered, a kill would take it for part of the service
                process = subprocess.Popen(
                    request["argv"],
                    env={**base_env, **request.get("env", {})},
                    cwd=request["cwd"] if os.path.isdir(request["cwd"]) else "/",
                    stdin=subprocess.PIPE,  # closes if the supervisor is killed; the wrapping shell then kills the command
                    stdout=subprocess.PIPE,
                    stderr=subprocess.PIPE,
                    start_new_session=True,
                    user=owner.pw_uid,
                    group=owner.pw_gid,
                    extra_groups=os.getgrouplist(owner.pw_name, owner.pw_gid),
                )
                self.commands[name] = process
        except (OSError, subprocess.SubprocessError) as error:
            self.send({"id": request["id"], "ok": {"code": 127, "out": "", "err": str(error)}})
            return
        timed_out, out, err = _wait_for_command(process, request["timeout_s"])
        code = 124 if timed_out else process.returncode if process.returncode >= 0 else 128 - process.returncode
        err += f"timed out after {request['timeout_s']:g} s".encode() if timed_out else b""
        self.commands.pop(name)
        self.send({"id": request["id"], "ok": {"code": code, "out": out.decode(errors="replace"), "err": err.decode(errors="replace")}})

    def _read(self, pipe: IO[bytes]) -> None:
        try:
            data = os.read(pipe.fileno(), 1 << 16)
        except BlockingIOError:
            return
        if not data:
            pipe.close()
        *lines, self.partial_line = (self.partial_line + data).split(b"\n")
        if not data and self.partial_line:
            lines, self.partial_line = [self.partial_line], b""
        if lines and self.outbox.queued.qsize() < MAX_QUEUED_MESSAGES:
            self.send({"log": [line.decode(errors="replace") for line in lines]})

    def _check_exit(self) -> None:
        """Report the service's exit, after its last output, if it has just exited."""
        if self.service is None or self.exit_code is not None or self.service.poll() is None:
            return
        self.exit_code = self.service.returncode
        while (pipe := self._pipe()) is not None and select.select([pipe], [], [], 0)[0]:
            self._read(pipe)  # its last output
        self.send({"exit": self.exit_code, "asked": self.expected})

    def _node_processes(self) -> list[int]:
        """Return the node's live processes: all descendants of the supervisor, except the firewall and commands of `exec`."""
        with self.exec_lock:
            return self._descendants()

    def _descendants(self) -> list[int]:
        """Walk /proc for the live descendants, reaping adopted zombies on the way."""
        processes, commands = read_processes(), {each.pid for each in (*self.commands.values(), self.firewall) if each}
        children = {pid for pid, stat in processes.items() if stat.parent == os.getpid()} - commands
        for pid in children:
            # The service itself is left to Popen, which needs its exit code.
            if not processes[pid].is_alive and (self.service is None or pid != self.service.pid):
                _reap(pid)
        return sorted(pid for pid in children | descendants(children, processes) if processes[pid].is_alive or _has_threads(pid))

    def _kill_processes(self) -> None:
        """Send SIGKILL to the node's processes until a scan finds none, since they may fork in between. Raise OSError on a timeout."""
        deadline = time.monotonic() + KILL_LIMIT_S
        while pids := self._node_processes() or self._node_processes():  # one scan can miss a child whose parent is just exiting
            for pid in pids:
                try:
                    os.kill(pid, signal.SIGKILL)
                except ProcessLookupError:
                    pass
            if time.monotonic() > deadline:
                raise OSError(f"processes {pids} could not be killed")
            time.sleep(0.002)
        if self.service is not None:
            self.service.wait(KILL_LIMIT_S)
            self._check_exit()

    def send(self, line: dict[str, Any]) -> None:
        """Queue a message for the harness."""
        self.outbox.send(encode_line(line))

    def clean_up(self) -> None:
        """Kill all processes, remove the firewall, release the disk and remove the run's directory."""
        self.expected = True  # a harness that is still there must not take this for a crash of the service
        for command in list(self.commands.values()):
            _kill_group(command)
        try:
            self._kill_processes()
        except (OSError, subprocess.SubprocessError) as error:
            print(f"supervisor: {error}", file=sys.stderr)
        self._stop_firewall()
        # With the processes gone, nothing holds the disk. Closing the descriptors then frees its loop device.
        if self.disk:
            _libc.umount2(os.fsencode(self.disk), MNT_DETACH)
        while self.device_fds:
            os.close(self.device_fds.pop())
        # This runs as root, so delete only a real directory that is named like a run's.
        if RUN_DIRECTORY.fullmatch(self.root) and not os.path.islink(self.root):
            shutil.rmtree(self.root, ignore_errors=True)


def _has_threads(zombie: int) -> bool:
    """Return True if only the main thread of a process has exited, so that it still holds its locks and ports."""
    try:
        return len(os.listdir(f"/proc/{zombie}/task")) > 1
    except OSError:
        return False


def _reap(pid: int) -> None:
    try:
        os.waitpid(pid, os.WNOHANG)
    except ChildProcessError:
        pass


def _kill_group(command: subprocess.Popen[bytes]) -> None:
    if command.poll() is None:
        try:
            os.killpg(command.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass


def _wait_for_command(command: subprocess.Popen[bytes], limit_s: float) -> tuple[bool, bytes, bytes]:
    """Wait for a command, killing it after `limit_s`. Return whether it timed out, and the tails of its stdout and stderr."""
    assert command.stdout is not None and command.stderr is not None
    output = {command.stdout.fileno(): b"", command.stderr.fileno(): b""}
    open_pipes, deadline, timed_out = list(output), time.monotonic() + limit_s, False
    while True:
        exited = command.poll() is not None
        ready = select.select(open_pipes, [], [], POLL_INTERVAL_S)[0]
        for pipe in ready:
            data = os.read(pipe, 1 << 16)
            output[pipe] = (output[pipe] + data)[-MAX_OUTPUT_BYTES:]
            if not data:
                open_pipes.remove(pipe)
        if exited and not ready:  # do not wait for EOF: a background process may keep the pipes open
            break
        if not exited and time.monotonic() > deadline:
            timed_out = True
            _kill_group(command)
    for each in (command.stdin, command.stdout, command.stderr):
        assert each is not None
        each.close()
    out, err = output.values()
    return timed_out, out, err


def _die_with_supervisor() -> None:
    _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def host_addresses() -> list[str]:
    """Return the host's addresses except loopback: IPv4 from Linux's routing trie, IPv6 from its list of interfaces."""
    addresses: list[str] = []
    last_address = ""
    try:
        with open("/proc/net/fib_trie") as file:
            for line in file:
                words = line.split()
                # The trie lists an address on one line, and its routes on the next ones. "/32 host LOCAL" marks the host's own.
                if words[:1] == ["|--"]:
                    last_address = words[1]
                elif words == ["/32", "host", "LOCAL"] and not last_address.startswith("127."):
                    addresses.append(last_address)
    except OSError:
        pass
    try:
        with open("/proc/net/if_inet6") as file:
            for line in file:
                digits, _, _, _, _, interface = line.split()
                if interface != "lo":
                    addresses.append(":".join(digits[i : i + 4] for i in range(0, 32, 4)))
    except OSError:
        pass
    return sorted(set(addresses))


class _Terminated(BaseException):
    """Raised in the main thread on SIGTERM."""


def _raise_terminated(*_: object) -> None:
    raise _Terminated


def main(root: str, user: str, silence_s: float = MAX_SILENCE_S) -> int:
    """Control one node's service until stdin closes or goes silent."""
    # A lost connection must not kill the supervisor before it has cleaned up. It notices the EOF on stdin instead.
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGPIPE):
        signal.signal(number, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, _raise_terminated)
    _libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    own = read_stat(os.getpid())
    assert own is not None
    with open(os.path.join(root, "keeper"), "w") as file:
        file.write(f"{os.getpid()} {own.started}\n")  # tells `heal` that the run is past its start-up
    supervisor = Supervisor(root, user)
    supervisor.send({"ready": os.getpid()})
    try:
        supervisor.serve(silence_s)
    except _Terminated:
        pass
    finally:
        supervisor.clean_up()
    return 0


if __name__ == "__main__":
    code = main(sys.argv[1], sys.argv[2], *map(float, sys.argv[3:]))
    sys.stdout.flush()
    os._exit(code)
