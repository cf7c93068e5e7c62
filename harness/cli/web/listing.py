"""Reads the data that `splitbrain serve` shows: a table row for each stored run, and the live state of a run in progress.

A store grows to hundreds of runs, each with a results.json of 20 KB, so rows are cached until that file changes. A run counts as running if
it has not ended and its files changed recently.
"""

from __future__ import annotations

import contextlib
import csv
import io
import os
import re
import shlex
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.check.timeline.intervals import describe_value
from splitbrain.harness.cli.stored_verdict import read_results
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.node_names import read_node_labels, read_services
from splitbrain.harness.core.events.run import PhaseBegan, SweepProgress
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.secrets.masking import MASK, mask_option
from splitbrain.harness.core.settings.client_arguments import hide_seals
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.run.progress.live import describe_progress
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import is_regular_file
from splitbrain.harness.store.kinds import (
    ASSESSMENT,
    CRASH_SWEEP,
    SWEEP_FILE,
    SWEEP_PREFIX,
    TRIALS_FILE,
    find_plan,
    identify_run,
    list_recordings,
)
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import list_stored_runs

FORMULA_PREFIXES = ("=", "+", "-", "@")  # first characters of a spreadsheet formula
SILENT_NS = 2_000_000_000  # a node with no ok operation for this long is shown as unresponsive
# Fields of a plan that have a column, or are no option. The seed is random unless given, so it would only be noise.
NOT_LISTED = frozenset(
    {
        "target",
        "workload",
        "nemesis",
        "excluded_faults",
        "round_limit",
        "schedule",
        "own_faults",
        "promised",
        "steps",
        "store",
        "seed",
        "ssh_password",
        "load_style",
        "crash_places",
        "tried_places",
    }
)
FLAGS = {"check_timeout": "--timeout", "check_memory_mb": "--memory"}  # fields that are not named after their option
SECRET_NAME = re.compile("pass|secret|token", re.IGNORECASE)
LIVE_FILES = ("events.jsonl", "history.jsonl", TRIALS_FILE)  # a run in progress keeps writing to one of these
TAIL_BYTES = 400_000  # how much of the end of a live history is read


class Row(NamedTuple):
    """One run in the table. `verdict` is valid, invalid, unknown, running or "not checked"; `says` is the verdict's first sentence.

    `options` are the command line options that the other columns do not show, without those that have their default.
    """

    name: str
    when: str
    target: str
    workload: str
    faults: str
    seed: int
    verdict: str
    says: str
    options: tuple[str, ...] = ()


def format_csv(rows: Iterable[Row]) -> str:
    """Format the rows as CSV. Cells that a spreadsheet would evaluate as formulas get a leading apostrophe."""
    buffer = io.StringIO()
    table = csv.writer(buffer)
    table.writerow(Row._fields)
    for row in rows:
        texts = (escape_line(str(cell)) for cell in (*row[:-1], " ".join(row.options)))
        table.writerow([f"'{text}" if text.startswith(FORMULA_PREFIXES) else text for text in texts])
    return buffer.getvalue()


class Listing:
    """The table rows of a store, cached by the modification time of each results.json."""

    def __init__(self, store: Path) -> None:
        self.store = store
        self._cache: dict[str, tuple[float, Row]] = {}

    def rows(self) -> list[Row]:
        """Return a row for each run, newest first."""
        return [self._get_row(folder) for folder in reversed(list_stored_runs(self.store))]

    def folder(self, name: str) -> Path | None:
        """Return the folder of the run with exactly this name, or None."""
        return next((folder for folder in list_stored_runs(self.store) if folder.name == name), None)

    def _get_row(self, folder: Path) -> Row:
        results = folder / "results.json"
        mtime = results.stat().st_mtime if results.is_file() else 0.0
        if mtime and folder.name in self._cache and self._cache[folder.name][0] == mtime:
            return self._cache[folder.name][1]
        row = _read_row(folder)
        self._cache[folder.name] = (mtime, row)
        return row


def _read_row(folder: Path) -> Row:
    try:
        plan, kind = read_plan(find_plan(folder), locate=False), identify_run(folder)
        faults = kind.faults or ", ".join(plan.nemesis_words) or Path(plan.schedule).name
        plan_cells, options = (Path(plan.target).name, plan.workload or kind.checker, faults, plan.seed), list_options(plan)
    except (SplitbrainError, OSError):
        plan_cells, options = ("", "", "", 0), ()
    verdict, headline = "not checked", ""
    results = read_stored_results(folder)
    if results is not None:
        verdict = results.label.lower()
        with contextlib.suppress(LookupError, TypeError, AttributeError, ValueError):  # one damaged run must not hide the others
            headline = make_report(results).describe_headline()
    elif is_running(folder):
        verdict = "running"
    timestamp = folder.name.removeprefix(SWEEP_PREFIX)[:15]
    when = (
        f"{timestamp[:4]}-{timestamp[4:6]}-{timestamp[6:8]} {timestamp[9:11]}:{timestamp[11:13]}:{timestamp[13:15]}"
        if timestamp[:8].isdigit()
        else ""
    )
    return Row(folder.name, when, *plan_cells, verdict, headline, options)


def list_options(plan: Plan) -> tuple[str, ...]:
    """Return the options of a run that differ from the defaults, such as `-o mode=lww` and `--time-limit 10`, with secrets masked."""
    default = Plan(plan.target)
    fields = mask_option({name: value for name, value in msgspec.structs.asdict(plan).items() if value != getattr(default, name)})
    options = [
        f"{flag} {shlex.quote(f'{name}={MASK if SECRET_NAME.search(name) else _format_option(value)}')}"
        for flag, field in (("-o", "target_options"), ("-w", "workload_options"))
        for name, value in fields.pop(field, {}).items()
    ]
    for name, value in fields.items():
        if name not in NOT_LISTED:
            flag = FLAGS.get(name, f"--{name.replace('_', '-')}")
            text = ",".join(map(str, value)) if isinstance(value, list) else _format_option(value)
            options.append(flag if value is True else f"{flag} {shlex.quote(text)}")
    return tuple(escape_line(hide_seals(option)) for option in options)


def _format_option(value: Any) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value, enc_hook=str).decode().removesuffix(".0")


def list_settings(folder: Path) -> list[str]:
    """Return a run's plan as one line per setting, such as `time_limit = 30.0` or `target_options.reads = "serializable"`."""
    try:
        plan: dict[str, Any] = mask_option(msgspec.to_builtins(read_plan(find_plan(folder), locate=False)))
    except (SplitbrainError, OSError):
        return []
    flat = {name: value for name, value in plan.items() if not isinstance(value, dict) and name != "store"}
    flat |= {f"{name}.{option}": each for name, value in plan.items() if isinstance(value, dict) for option, each in value.items()}
    return [f"{name} = {msgspec.json.encode(value, enc_hook=str).decode()}" for name, value in flat.items()]


def read_stored_results(folder: Path) -> Results | None:
    """Return a run's results, or None if it has not been checked."""
    return read_results(folder)


def is_running(folder: Path) -> bool:
    """Return whether the run has not ended and has written to its files in the last 30 seconds."""
    recording = list_recordings(folder)[-1]
    events = read_events(recording / "events.jsonl")
    if recording == folder:
        has_ended = "end" in events.phase_starts
    else:
        has_ended = (folder / ("results.json" if identify_run(folder) is ASSESSMENT else SWEEP_FILE)).exists()
    if not events or has_ended:
        return False
    newest = max((recording / name).stat().st_mtime for name in LIVE_FILES if (recording / name).is_file())
    return time.time() - newest < 30  # the pid is no help: it may belong to another namespace


def read_live_state(folder: Path) -> dict[str, Any]:
    """Return the live state of a run: phase, elapsed seconds, recent outcomes, responsive nodes and active faults."""
    *earlier, recording = list_recordings(folder)
    is_confirming = bool(earlier) and identify_run(folder) is CRASH_SWEEP  # its runs after the first repeat a single crash
    events = read_events(recording / "events.jsonl")
    step = (events.select(PhaseBegan, SweepProgress) or [PhaseBegan("preparing")])[-1]
    names = read_node_labels(events) | read_services(events)
    counts: Counter[str] = Counter()
    last_invoked: dict[Any, int] = {}  # nemesis process -> history index of its latest invocation
    active: dict[Any, str] = {}  # active faults by that index, which the heal operation refers to
    latest_ns, last_ok = 0, dict[str, int]()  # node -> time of its last successful operation
    for op in _read_latest_ops(recording / "history.jsonl"):
        latest_ns = max(latest_ns, op.get("time", 0))
        if isinstance(op.get("process"), int):
            counts[op["type"]] += op["type"] != "invoke"
            if node := op.get("node"):
                last_ok[node] = op["time"] if op["type"] == "ok" else last_ok.get(node, -SILENT_NS)
            continue
        raw_value = op.get("value")
        value: dict[str, Any] = raw_value if isinstance(raw_value, dict) else {}
        if op["type"] == "invoke":
            last_invoked[op["process"]] = op["index"]
        elif op["f"] == "heal":
            healed = value.get("of")
            active = {} if healed == "all" else {index: text for index, text in active.items() if index != healed}
        elif op["type"] == "ok" and not value.get("over"):
            active[last_invoked.get(op["process"], op["index"])] = label_nodes(f"{op['f']} {describe_value(value)}", names)
    return {
        "running": is_running(folder),
        "phase": ("confirming a finding: " if is_confirming else "")
        + (step.phase if isinstance(step, PhaseBegan) else describe_progress(step)),
        "seconds": round((latest_ns or step.time) / 1e9, 1),
        "latest": {name: counts[name] for name in ("ok", "fail", "info")},
        "nodes": {names.get(node, node): latest_ns - ok_ns < SILENT_NS for node, ok_ns in sorted(last_ok.items())},
        "faults": list(active.values())[-8:],
    }


def _read_latest_ops(path: Path) -> Iterator[dict[str, Any]]:
    """Yield the last operations of a history that is still being written."""
    if not is_regular_file(path):
        return
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - TAIL_BYTES), os.SEEK_SET)
            # The first line is the header or is cut by the seek, and the last may still be incomplete.
            lines = file.read().split(b"\n")[1:-1]
    except OSError:
        return
    for line in lines:
        try:
            yield msgspec.to_builtins(msgspec.json.decode(line, type=Op))
        except (ValueError, RecursionError):
            continue
