"""Tracks clock faults, and keeps every process of a selected node patched with the sum of them.

A fault is a bump (the clock jumps by a fixed offset), a drift (it runs too fast or too slowly) or a strobe (it keeps jumping back and
forth). It is applied as a patch to the code through which a process reads the time (`vdso.py`), and verified by `observe.py`.

Faults overlap, and processes fork and restart. All processes of a node must see the same skewed time while a fault lasts, and the true time
right after it. So each fault is stored as a Change, and the patch is always computed from the full list of changes. That list includes the
changes that other harnesses have requested for the same process; such a request is called a claim (`claims.py`). For example, a bump of +5
s and a drift at rate 1.1 that began 10 s ago combine to an offset of 6 s and the rate 1.1. When the drift ends, only the 5 s remain.

A sweep every 50 ms patches new processes.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import Any, NamedTuple

from ..processes.process import Process, node_processes
from ..processes.tracing import explain_child_refusal
from ..processes.values import ProcessValue, process_from_key, process_key
from ..undo.claims import ClaimResult, summarize_release
from ..undo.kinds import Entry, register_kind
from ..undo.ledger import Ledger
from . import vdso
from .observe import ClockReading, read_clocks
from .vdso import Params, Unpatchable

TOLERANCE_NS = 50_000_000  # allowed difference between the requested time and the time read back
OWNER_MARK = 1  # owner mark of all our patches; the shared record says which runs requested them
MAX_VERIFY_ATTEMPTS = 3  # a reading that straddles an edge of the strobe may look wrong


def is_patched(pid: int) -> bool:
    """Return True if any run has patched the clock of this process. Raise OSError if the process cannot be read."""
    try:
        return vdso.active_patch_owner(pid) != 0
    except Unpatchable:
        return False


class Change(NamedTuple):
    """The clock change that one fault requests for one node.

    `since` is the true wall-clock time at which it began. A strobe adds `amplitude` in every other interval of length `slice`. Times are in
    nanoseconds.
    """

    since: int
    offset: int
    rate: int  # clock speed minus 1, in units of 2^-32
    amplitude: int
    slice: int


def combine(changes: list[Change], now: int) -> Params:
    """Return patch parameters for the sum of the changes, with `now` as the reference time. Of several strobes, the last one is used."""
    # The drift accumulated so far moves into the offset, so that the new reference time does not make the clock jump.
    offset = sum(change.offset + (((now - change.since) * change.rate) >> 32) for change in changes)
    strobe = next((change for change in reversed(changes) if change.slice), None)
    return Params(now, sum(change.rate for change in changes), offset, strobe.slice if strobe else 0, strobe.amplitude if strobe else 0)


class ProcessClock(ProcessValue):
    """The clock parameters of a process as a claimable value; [] means the true time. Each claim requests a list of changes."""

    name = "clock"
    watched = False  # only harnesses patch clocks, so an unexpected value must not become the original

    def read(self, key: str) -> Any:
        """Return the parameters of the process's patch, or [] if it is not patched."""
        params = vdso.read_params(process_from_key(key).pid)
        return [] if params is None else list(params)

    def write(self, key: str, value: Any) -> None:
        """Patch the process with these parameters, or remove the patch if `value` is empty."""
        pid = process_from_key(key).pid
        if value:
            vdso.install_patch(pid, Params(*value), OWNER_MARK)
        else:
            vdso.remove_patch(pid)

    def combine(self, original: Any, requests: list[Any]) -> Any:
        """Return the parameters for the sum of all claimants' changes."""
        # Sorting orders the changes by start time, so every harness picks the same strobe: the newest.
        return list(combine(sorted(Change(*change) for request in requests for change in request), time.time_ns()))

    def original(self, key: str, current: Any, entries: Any) -> Any:
        """Return [], because the original of every clock is the true time."""
        return []

    def is_inherited(self, process: Process, current: Any, entry: Entry) -> bool:
        """Return True if the process is patched: a patch that nobody claims was inherited through fork."""
        return bool(current)


register_kind(ProcessClock())


class Clocks:
    """Manages the clock faults of one run."""

    def __init__(self, ledger: Ledger) -> None:
        self._claims = ledger.claims
        self._faults: dict[str, dict[str, Change]] = {}  # fault id -> node -> its change
        self._places: dict[str, dict[str, Any]] = {}  # node -> where it runs, for the nodes that have an active fault
        self._start_times: dict[str, float] = {}  # fault id -> time.monotonic at injection
        self._patched: dict[str, set[Process]] = {}  # node -> every process that was patched since the fault began
        self._refused: dict[str, str] = {}  # node -> why one of its processes could not be patched

    def skew(self, token: str, clocks: dict[str, dict[str, Any]], places: dict[str, dict[str, Any]]) -> dict[str, Any]:
        """Skew the clocks of these nodes, in addition to other active faults, and return the evidence.

        `clocks` maps each node to the requested change (see `_parse_change`), and `places` to its processes and network namespace.
        """
        # A patched service would hand the patch on to children from which it could not be removed.
        for node in clocks:
            if why := explain_child_refusal(process.pid for process in node_processes(places[node]["pids"], places[node]["netns"])):
                return {"mechanism": "vDSO patch", "in_place": False, "nodes": {}, "took_ms": 0.0, "why": f"{node}: {why}"}
        start, now = time.monotonic(), time.time_ns()
        self._faults[token] = {node: _parse_change(request, now) for node, request in clocks.items()}
        self._start_times[token] = start
        for node in clocks:
            self._places[node] = places[node]
            self._patch_node(node)
        took_ms = (time.monotonic() - start) * 1e3
        report = {node: self._verify(node) for node in clocks}
        reasons = [each["why"] for each in report.values() if each.get("why")]
        evidence = {"mechanism": "vDSO patch", "in_place": not reasons, "nodes": report, "took_ms": round(took_ms, 2)}
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    def undo(self, token: str) -> dict[str, Any]:
        """End the fault with id `token` and return the evidence. It counts as exercised if a process was still skewed at the end."""
        if token not in self._faults:
            return {"exercised": False, "in_place": True, "nodes": {}}
        # A process may refuse the patch for a moment, as during exec. One that still does has escaped the fault.
        for node in [node for node in self._faults[token] if self._refused.pop(node, "")]:
            self._patch_node(node)
        escaped = "; ".join(self._refused[node] for node in self._faults[token] if node in self._refused)
        changes = self._faults.pop(token)
        duration = time.monotonic() - self._start_times.pop(token)
        report: dict[str, Any] = {}
        failures: list[str] = []
        for node in changes:
            # Look before releasing the claims, while the patches are still there.
            patched = self._patched.get(node, set())
            skewed = [process.pid for process in patched if process.is_alive() and _is_skewed(process.pid)]
            report[node] = {"patched": len(patched), "skewed_at_end": sorted(skewed)}
            reasons, notes = self._release(node)
            failures += reasons
            if notes:
                report[node]["note"] = "; ".join(notes)
        evidence = {
            "exercised": any(each["skewed_at_end"] for each in report.values()),
            "in_place": not failures,
            "nodes": report,
            "lasted_s": round(duration, 3),
            **({"unverified": escaped} if escaped else {}),
        }
        return {**evidence, **({"why": "; ".join(failures)} if failures else {})}

    def _release(self, node: str) -> tuple[list[str], list[str]]:
        """Set a node's clocks to the sum of its remaining faults, or to the true time. Return (failures, notes)."""
        if self._requested_changes(node):
            self._patch_node(node)
            return [], []
        place = self._places.pop(node)
        # Include the current processes: a child forked since the last sweep has inherited the patch.
        processes = self._patched.pop(node, set()) | set(node_processes(place["pids"], place["netns"]))
        failures, notes = summarize_release(node, self._claims.release("clock", map(process_key, processes)), still="changes its clock")
        if failures and (why := explain_child_refusal(process.pid for process in processes)):
            failures.append(why)
        return failures, notes

    def reapply(self, places: dict[str, Any]) -> None:
        """Patch nodes that were restarted and so have new pids and a new namespace."""
        for node, place in places.items():
            if node in self._places:
                self._places[node] = place
                self._patch_node(node)

    def tick(self) -> None:
        """Do nothing: `sweep` runs more often and does the periodic work."""

    def sweep(self) -> None:
        """Patch new processes, and processes that lost the patch through exec. Called every 50 ms."""
        for node in list(self._places):
            self._patch_node(node)

    @property
    def needs_sweep(self) -> bool:
        """Whether `sweep` needs to be called."""
        return bool(self._places)

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the active clock faults."""
        return list(self._faults)

    def _requested_changes(self, node: str) -> list[list[int]]:
        return [list(changes[node]) for changes in self._faults.values() if node in changes]

    def _patch_node(self, node: str) -> None:
        """Claim the node's requested changes for each of its current processes, and record which were patched and which refused."""
        place, requests = self._places[node], self._requested_changes(node)
        if not requests:
            return
        claim_results = self._claim(node_processes(place["pids"], place["netns"]), requests)
        for process, each in claim_results.items():
            if each.why and process.is_alive():
                self._refused[node] = f"{node}: the clock of process {process.pid} cannot be changed: {each.why}"
        self._patched.setdefault(node, set()).update(process for process, each in claim_results.items() if not each.why)

    def _claim(self, processes: Iterable[Process], requests: list[list[int]]) -> dict[Process, ClaimResult]:
        process_by_key = {process_key(process): process for process in processes}
        return {process_by_key[key]: each for key, each in self._claims.acquire("clock", dict.fromkeys(process_by_key, requests)).items()}

    def _verify(self, node: str) -> dict[str, Any]:
        """Run the clock code of each of the node's processes, check that all show the requested time, and return the evidence."""
        place = self._places[node]
        processes = node_processes(place["pids"], place["netns"])
        pids = [process.pid for process in processes]
        if not pids:
            return {"pids": [], "in_place": False, "why": f"{node} has no running process: its service is down"}
        mismatch, readings, other_runs = "", dict[int, ClockReading](), set[str]()
        for _ in range(MAX_VERIFY_ATTEMPTS):
            pids = [process.pid for process in processes if process.is_alive()] or pids  # a connection's process may have ended
            claim_results = self._claim(processes, self._requested_changes(node))  # another harness may have changed the sum
            other_runs = {run for each in claim_results.values() for run in each.others}
            mismatch, readings = _compare_clocks(
                {process.pid: Params(*each.value) for process, each in claim_results.items() if not each.why}, pids
            )
            if not mismatch:
                break
        report: dict[str, Any] = {
            "pids": pids,
            "offset_ns": _measured_offset(readings),
            "in_place": not mismatch,
            "proof": "the patched clock code was run in a child process",
        }
        if other_runs:
            report["note"] = f"combined with the clock skew injected by another harness (run {', '.join(sorted(other_runs))})"
        refused = self._refused.pop(node, "")
        return {**report, "why": refused or f"{node}: {mismatch}"} if mismatch else report

    def describe_active(self) -> list[str]:
        """Return a description of each process whose clock this run has skewed."""
        return [f"the clock of process {process_from_key(key).pid} is skewed" for _, key, _ in self._claims.own_claims("clock")]


def _parse_change(request: dict[str, Any], now: int) -> Change:
    """Convert a request to a Change that begins at `now`.

    All keys are optional: "offset_ns", "rate" (1.0 is the normal speed), "strobe_ns" (the amplitude) and "strobe_period_ns".
    """
    period = int(request.get("strobe_period_ns") or 0)
    return Change(
        now,
        int(request.get("offset_ns") or 0),
        round((float(request.get("rate", 1.0)) - 1.0) * 2**32),
        int(request.get("strobe_ns") or 0),
        period // 2,
    )


def _is_skewed(pid: int) -> bool:
    try:
        return is_patched(pid)
    except OSError:
        return False


def _compare_clocks(expected: dict[int, Params], pids: list[int]) -> tuple[str, dict[int, ClockReading]]:
    """Compare each process's clock with its expected parameters. Return (the first mismatch or "", the readings by pid)."""
    images = {}
    for pid in pids:
        try:
            images[pid] = vdso.read_vdso(pid)
        except (OSError, Unpatchable):
            continue  # the process has exited or is 32-bit; reported below
    readings = read_clocks(images)
    for pid in pids:
        if pid not in readings or pid not in expected:
            return f"the clock of process {pid} could not be read", readings
        (before, observed, after), params = readings[pid], expected[pid]
        # The reading was taken at some true time between `before` and `after`. A strobe edge can put `low` above `high`.
        low, high = params.skewed_time(before) - TOLERANCE_NS, params.skewed_time(after) + TOLERANCE_NS
        if not min(low, high) <= observed <= max(low, high):
            return (
                f"process {pid} should see an offset of {(params.skewed_time(before) - before) / 1000000000.0:.3f} s, but "
                f"sees {(observed - before) / 1000000000.0:.3f} s",
                readings,
            )
    return "", readings


def _measured_offset(readings: dict[int, ClockReading]) -> int:
    """Return how far the first process's clock is ahead of the true time, in nanoseconds, or 0 without a reading."""
    return next((each.shown - (each.before + each.after) // 2 for each in readings.values()), 0)
