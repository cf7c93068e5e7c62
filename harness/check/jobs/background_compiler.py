"""Compiles the missing kernels in a detached process, after a command that was slow without them has printed its verdict.

A check only *requests* the compiler. The command line starts it as its last step (splitbrain/__main__.py), so a library's caller never gets
a process, and neither does a series between two of its runs. The compiler takes the kernels from compiled/signatures.tsv, so it needs
neither the history nor anything else of the command. Each finished kernel stays cached.

Invariant: a compiler runs only while it holds the lock on the cache's LOCK_FILE, and while that file exists. So there is at most one for
each cache, and deleting the file or the cache stops it.

The file also records the attempt. A compiler that gives way to a run deletes it, and the next slow check starts another. After any other
end it stays, so that a compiler that fails, or cannot provide what a check lacks, is not started after every check.
"""

from __future__ import annotations

import fcntl
import os
import signal
import sys
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path

from splitbrain.harness.compiled import cache, policy
from splitbrain.harness.compiled.parallel import count_cores, read_cpu_quota
from splitbrain.harness.compiled.signatures import read_signatures
from splitbrain.harness.core.util import live_runs, memory

LOCK_FILE = "compiler.pid"
COMPILER_MEMORY = 600 * memory.MB
TIME_LIMIT_S = 900  # all kernels take two to four minutes of CPU time
RETRY_AFTER_S = 3600
POLL_INTERVAL_S = 0.05
LOWEST_PRIORITY = 19  # a nice value

# The packages and modules whose kernels a check probably needs. They decide only the order of compilation, so they need not be complete.
_COMMON_KERNELS = ("call_classes", "code_kernels", "field_kernels", "json_values", "scan", "table_kernels", "tokens")
_KERNELS_BY_CHECKER = {
    "linearizable-register": ("linearizable.depth_first", "linearizable.kernels"),
    "linearizable": ("objects",),
    "list-append": ("list_append", "transactions", "txn_kernels"),
    "rw-register": ("rw_register", "transactions", "txn_kernels"),
    "serial": ("rw_register", "transactions", "txn_kernels", "session_kernels"),
    "weak-isolation": ("weak_isolation", "transactions", "txn_kernels", "session_kernels"),
    **dict.fromkeys(("queue", "stack", "priority-queue", "set-object"), ("monitors", "text_kernels")),
}

_is_requested = False
_slow_checkers: set[str] = set()


def request_compiler(checker_names: Iterable[str]) -> None:
    """Note that this process was slow because kernels were missing, and which checkers it ran."""
    global _is_requested
    _is_requested = True
    _slow_checkers.update(_KERNELS_BY_CHECKER.keys() & checker_names)


def has_spare_core() -> bool:
    """Return whether a compiler can run without slowing a check. Under a CPU quota even idle time is taken from the other processes."""
    return min(count_cores(), read_cpu_quota()) >= 2


def start_if_requested() -> None:
    """Start the compiler if it was requested and can run, and say so. If it cannot, say how to compile."""
    if not _is_requested or policy.get_mode() != "auto" or is_running():
        return
    if (folder := cache.find_writable_folder()) is None:
        _say(f"large histories are checked faster if compiled code can be kept: set {cache.FOLDER_VARIABLE} to a writable folder")
    elif (pid := _try_to_start(folder)) is None:
        _say("large histories are checked faster after `splitbrain prepare --kernels`, which takes a few minutes")
    else:
        _say(
            f"process {pid} compiles code for faster checks, in the background for a few minutes ({policy.MODE_VARIABLE}=foreground: never)"
        )


def is_running() -> bool:
    """Return whether this cache has a background compiler."""
    if (folder := cache.find_writable_folder()) is None:
        return False
    try:
        with (folder / LOCK_FILE).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def stop() -> None:
    """Make this cache's background compiler exit, if there is one."""
    if (folder := cache.find_writable_folder()) is not None:
        with suppress(OSError):
            (folder / LOCK_FILE).unlink()


def _say(line: str) -> None:
    with suppress(OSError, ValueError):  # a closed stream must not change the exit code
        if sys.stderr is not None:  # `print` would write to stdout instead
            print(line, file=sys.stderr, flush=True)


def _try_to_start(folder: Path) -> int | None:
    """Start a compiler and return its pid, or None if this is no time for one."""
    if not has_spare_core() or memory.measure_free_memory().size < 2 * COMPILER_MEMORY or live_runs.is_any_run_live():
        return None
    try:
        with (folder / LOCK_FILE).open("ab", buffering=0) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)  # the compiler inherits the lock, so nobody can take it in between
            last_attempt = os.fstat(lock.fileno())
            if last_attempt.st_size and abs(time.time() - last_attempt.st_mtime) < RETRY_AFTER_S:
                return None
            lock.truncate(0)
            pid = _spawn(folder, lock.fileno())
            with suppress(OSError):  # a full disk
                lock.write(b"%d\n" % pid)
            return pid
    except OSError:  # another command was faster, or a limit on processes
        return None


def _spawn(folder: Path, lock_fd: int) -> int:
    """Start `main` in a new interpreter that has none of this process's terminal, open files or working folder. Return its pid."""
    import subprocess

    variables = {
        cache.FOLDER_VARIABLE: str(folder.absolute()),
        "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path)),  # it must compile this very source
        "OPENBLAS_NUM_THREADS": "1",
    }
    nowhere = subprocess.DEVNULL
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", __name__, str(lock_fd), live_runs.MARKER_PATH, *sorted(_slow_checkers)],
        stdin=nowhere,
        stdout=nowhere,
        stderr=nowhere,
        pass_fds=[lock_fd],
        cwd="/",
        env=os.environ | variables,
        start_new_session=True,
    )
    process.returncode = 0  # nobody will wait for it, and Popen would warn about that
    _lower_priority(process.pid)
    return process.pid


def _lower_priority(pid: int) -> None:
    """Give a process only the CPU time that nobody else wants, as far as the system allows. Its threads inherit that."""
    with suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, pid, LOWEST_PRIORITY)
    if sys.platform == "linux":
        with suppress(OSError):
            os.sched_setscheduler(pid, os.SCHED_IDLE, os.sched_param(0))
        with suppress(OSError):  # Linux may share the CPU equally between sessions, whatever their processes' priorities
            Path(f"/proc/{pid}/autogroup").write_text(str(LOWEST_PRIORITY))
        with suppress(OSError):  # if memory runs out, the OOM killer should pick the compiler
            Path(f"/proc/{pid}/oom_score_adj").write_text("1000")


def _rank_module(module: str, checker_names: Sequence[str]) -> int:
    """Return 0 for kernels that these checkers probably need, 1 for the readers of other formats, and 2 for all others."""
    needed = [*_COMMON_KERNELS, *(part for name in checker_names for part in _KERNELS_BY_CHECKER[name])]
    if any(f".{part}." in f"{module}." for part in needed):
        return 0
    return 1 if module.startswith("splitbrain.harness.history.") else 2


def _compile_all(checker_names: Sequence[str]) -> None:
    """Compile each listed kernel that is missing, beginning with those that the command probably lacked."""
    signatures = read_signatures()
    for module, name in sorted(signatures, key=lambda kernel: _rank_module(kernel[0], checker_names)):
        getattr(import_module(module), name).load(signatures[module, name])


def _owns_cache(lock_path: Path, lock_fd: int) -> bool:
    try:
        return os.path.samestat(lock_path.stat(), os.fstat(lock_fd))
    except OSError:
        return False


def _exit_when_unwanted(lock_path: Path, lock_fd: int) -> None:
    """Watch for a reason to stop, and then end the process. Exiting frees the memory too, which pausing would not."""
    while _owns_cache(lock_path, lock_fd):
        if live_runs.is_any_run_live() or memory.is_memory_low():
            with suppress(OSError):
                lock_path.unlink()
            break
        time.sleep(POLL_INTERVAL_S)
    os._exit(0)


def main(lock_fd: int, marker_path: str, checker_names: Sequence[str]) -> None:
    """Be the compiler that `_spawn` has started."""
    import threading

    # The default action of SIGALRM kills the process, even inside LLVM. The command's caller may have ignored or blocked the signal.
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    signal.alarm(TIME_LIMIT_S)
    live_runs.MARKER_PATH = marker_path
    lock_path = Path(os.environ[cache.FOLDER_VARIABLE], LOCK_FILE)
    threading.Thread(target=_exit_when_unwanted, args=(lock_path, lock_fd), daemon=True).start()
    _compile_all(checker_names)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], sys.argv[3:])
