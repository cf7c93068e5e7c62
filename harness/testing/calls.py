"""`splitbrain.run` and `splitbrain.check`: the two commands as Python functions that return the verdict.

They let a consistency test run with a project's other tests, on every change. Each run gets its own process, because a run forks into
namespaces, which a process with threads must not do.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.compiled.policy import make_command_environment
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, SetupError, UsageError, strip_error_prefix
from splitbrain.harness.core.settings.compose_option import PROJECT_NAME, join_compose_files, split_compose_files
from splitbrain.harness.core.settings.durations import check_limits
from splitbrain.harness.core.settings.registry import ALLOW_CODE
from splitbrain.harness.core.util.formatting import escape_lines
from splitbrain.harness.core.util.hangup import interrupt_on_hangup, note_interruption
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.run.preparation.project_selection import select_project
from splitbrain.harness.store.kinds import is_stored_run
from splitbrain.harness.store.results import Results
from splitbrain.harness.testing.compose import list_implied_faults

HEAL_TIMEOUT_S = 60.0  # for healing, the last reads and the verdict of an interrupted run
PR_SET_PDEATHSIG = 1
_libc = ctypes.CDLL(None) if sys.platform == "linux" else None


class Judged:
    """The verdict of a run or a check. str() gives the same text as the command.

    valid    True only if no anomaly was found and enough happened to find one; with allow_unknown also if the verdict is unknown
    invalid  True only if a violation was found; unlike `not valid`, it is False if the verdict is unknown
    unknown  True if the verdict is unknown; `results.reason` says why
    results  all fields of results.json, as attributes
    folder   the run's folder, or the file that was checked
    """

    def __init__(self, results: Results, allow_unknown: bool = False) -> None:
        self.results, self.folder = results, Path(results.path)
        self.invalid = results.valid is False
        self.unknown = results.valid == "unknown"
        self.valid: bool = results.valid is True or (allow_unknown and self.unknown)

    def __bool__(self) -> bool:
        """Return `valid`, so that an assertion without `.valid` does not always pass."""
        return self.valid

    def __str__(self) -> str:
        report = make_report(self.results)
        return report.format_run() if is_stored_run(self.folder) else "\n".join(report.format_summary())

    def __repr__(self) -> str:
        return f"<{self.results.label}: {make_report(self.results).describe_in_a_line()}>"


def run(
    target: str | os.PathLike[str] = "",
    *,
    options: Mapping[str, Any] | None = None,
    workload_options: Mapping[str, Any] | None = None,
    allow_unknown: bool = False,
    command: Sequence[str | os.PathLike[str]] | None = None,
    **settings: Any,
) -> Judged:
    """Execute one run, like `splitbrain run TARGET`, and return its verdict.

    `options` and `workload_options` are those of the target (-o) and the workload (-w). `settings` are the command's other options by name,
    such as workload="set", nemesis=["partition", "kill"], time_limit=20, seed=7, compose="shop". With crash_points=True, they are those
    of `splitbrain search --crash-points`. `command` is a list of words, such as ["pytest", "tests/e2e"], whose requests are recorded and
    tested. Raise UsageError or SetupError if nothing was tested.

    If `compose` is a Compose file, a list of them or a folder's path, a disposable copy is tested; `env_file`, `project_directory`,
    `profile`, `without` and `set_up` apply to that.
    """
    __tracebackhide__ = True  # pytest shows the caller's line
    if settings.get("compose"):
        if not settings.get("isolation_table"):  # that injects none
            settings.setdefault("allow_faults", list_implied_faults(settings["compose"]))
        settings["compose"] = format_compose(settings["compose"])
    verb = "search" if settings.get("crash_points") else "run"
    words = [sys.executable, "-P", "-m", "splitbrain", verb, *([os.fspath(target)] if target else []), "--json"]
    for flag, values in (("-o", options), ("-w", workload_options)):
        words += [word for name, value in (values or {}).items() for word in (flag, f"{name}={_format_argument(value)}")]
    for name, value in settings.items():
        flag = f"--{name.rstrip('_').replace('_', '-')}"
        value = [f"{key}={_format_argument(each)}" for key, each in value.items()] if isinstance(value, Mapping) else value
        # A list repeats its option, True gives a bare flag, and False or None leaves the option out.
        for each in value if isinstance(value, list | tuple) else [value]:
            words += [flag] if each is True else [] if each is False or each is None else [flag, _format_argument(each)]
    if isinstance(command, str):
        raise UsageError("`command` is a list of words", way_out=f"command={command.split()!r}")
    words += [] if command is None else ["--", *(os.fspath(word) for word in command)]
    has_copy = command is None and _starts_copy(os.fspath(target), settings)
    with interrupt_on_hangup():
        code, out, err = _run_process(words, removes_copy=has_copy and not settings.get("keep"))
    line = next((line for line in out.splitlines() if line.startswith("{")), "")
    if not line:
        if code < 0 or code == EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        raise SetupError(strip_error_prefix(err).strip().removesuffix(".") or f"the run exited with code {code}")
    if verb == "search":  # it prints sweep.json
        return check(json.loads(line)["path"], allow_unknown=allow_unknown)
    return Judged(msgspec.json.decode(line, type=Results), allow_unknown)


def _starts_copy(target: str, settings: Mapping[str, Any]) -> bool:
    """Return whether these arguments of `run` name a project to copy."""
    if settings.get("file"):
        return True
    options = {**settings, "target": target}
    if not options.get("compose"):
        options, _ = select_project(options, {name for name, value in options.items() if value})
    return bool(split_compose_files(options.get("compose") or ""))


def check(
    history: str | os.PathLike[str] | Iterable[Any],
    *,
    as_: str = "",
    consistency: str = "",
    format: str = "auto",
    options: Mapping[str, Any] | None = None,
    allow_unknown: bool = False,
    allow_code: bool = False,
    max_outage: str | float = "",
    max_latency: str | float = "",
    max_loss: str | float = "",
) -> Judged:
    """Check a stored run, a history file, or a sequence of `splitbrain.Op`s or dicts with their fields, and return the verdict.

    `as_` is the model, such as "register" or FILE.py:Class; by default it is inferred from the operations. `options` go to its checker.
    `allow_code` permits executing the code that another user's run names. `max_outage` is the longest outage that a run may have, in
    seconds or as in "500ms". Likewise, `max_latency` limits the slowest 1 % of requests, and `max_loss` is how many seconds of writes a
    fault may lose. Raise UsageError if the history cannot be checked.
    """
    from splitbrain.harness.check.checking import check_path
    from splitbrain.harness.check.jobs.case import CheckRequest
    from splitbrain.harness.history.limits import TOO_DEEP

    request = CheckRequest(as_, format, consistency, options=dict(options or {}), allow_code=allow_code)
    request = request._replace(max_outage=str(max_outage), max_latency=str(max_latency), max_loss=str(max_loss))
    check_limits(request.limits)
    if isinstance(history, str | os.PathLike):
        results = check_path(Path(history), request)
    else:
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder) / "history.jsonl"
            try:
                path.write_bytes(b"".join(msgspec.json.encode(op, enc_hook=str) + b"\n" for op in history))
            except RecursionError as error:
                raise UsageError(f"the history is {TOO_DEEP}") from error
            results = check_path(path, request)
            results.path = "the history"
            results.error = results.error.replace(str(path), results.path)
    if results.error:
        raise UsageError(results.error.strip().removesuffix(".").replace(ALLOW_CODE, "allow_code=True"))
    return Judged(results, allow_unknown)


def format_compose(compose: Any) -> str:
    """Return the value of --compose for a project, a file, or a list of exactly the files to merge."""
    if isinstance(compose, os.PathLike):  # its name may look like a project's
        return str(Path(compose).absolute())
    if not isinstance(compose, list | tuple):
        return _format_argument(compose)
    names = list(map(format_compose, compose))
    if len(names) == 1 and PROJECT_NAME.fullmatch(names[0]):
        return names[0]
    return join_compose_files(names)


def print_message(text: str) -> None:
    """Print a message about a copy."""
    print(escape_lines(text), file=sys.stderr, flush=True)


def _run_process(command: list[str], removes_copy: bool = False) -> tuple[int, str, str]:
    """Run the command and return its exit code, stdout and stderr. If the caller is interrupted, interrupt the run and let it heal."""
    errors: list[str] = []
    with (
        contextlib.ExitStack() as afterwards,
        _collect_errors(errors) as stderr,
        subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
            start_new_session=True,
            preexec_fn=_end_with_caller,
            env=make_command_environment(),
        ) as process,
    ):
        try:
            if removes_copy:  # even if the run is killed
                from splitbrain.harness.clusters.docker.copies.orphans import remove_orphans_afterwards

                afterwards.enter_context(remove_orphans_afterwards(process.pid, print_message))
            out, _ = process.communicate()
        except BaseException:  # Ctrl-C, or the time limit of a test
            note_interruption()
            for _ in range(2):  # the second signal ends it at once
                process.send_signal(signal.SIGINT)
                with contextlib.suppress(subprocess.TimeoutExpired, KeyboardInterrupt):
                    process.communicate(timeout=HEAL_TIMEOUT_S)
                    break
            raise
    return process.returncode, out, "".join(errors)


@contextlib.contextmanager
def _collect_errors(lines: list[str]) -> Iterator[int]:
    """Yield a descriptor for a run's stderr, and collect its lines. Warnings are passed on at once: they may be a reason to interrupt."""
    source, sink = os.pipe()

    def read() -> None:
        with open(source, errors="replace") as stream:
            for line in stream:
                lines.append(line)
                if line.startswith("warning: "):
                    print(line, end="", file=sys.stderr, flush=True)

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    try:
        yield sink
    finally:
        os.close(sink)
        reader.join(HEAL_TIMEOUT_S)


def _end_with_caller() -> None:
    """Make this child receive SIGTERM when its parent dies, so that killing pytest interrupts the run too."""
    if _libc is not None:
        _libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)


def _format_argument(value: Any) -> str:
    return os.fspath(value) if isinstance(value, str | os.PathLike) else json.dumps(value, default=str)
