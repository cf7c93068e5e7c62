"""The live view of a run, refreshed four times a second. Without a terminal it prints one line per phase.

It shows that operations complete, which faults are active, and when nothing progresses. It counts each operation and event as it is
recorded, and renders in the event loop, between operations.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections import Counter, deque
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.check.timeline.intervals import describe_value, to_noun
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import AddressChanged, KubernetesReacted, NodeChanged, Nodes
from splitbrain.harness.core.events.exits import DataDiscarded, NodeExit, UnexpectedExit
from splitbrain.harness.core.events.faults import AgentLost, EpisodeBegan, FaultInterrupted, FaultsRequested
from splitbrain.harness.core.events.recovery import Awaiting, NotRecovered
from splitbrain.harness.core.events.run import PhaseBegan, SweepProgress
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.util.formatting import escape_line, escape_lines
from splitbrain.harness.core.util.node_labels import label_nodes, name_services
from splitbrain.harness.run.progress.episode_round import describe_round
from splitbrain.harness.run.progress.stale_read_detector import StaleReadDetector
from splitbrain.harness.store.plan import Plan

REFRESH_S = 0.25
REALTIME_MODELS = ("linearizable", "strict-serializable")  # under these, a read must see every write that was acknowledged before it
WINDOW_NS = 5_000_000_000  # window for rates and latencies
SILENT_NS = 2_000_000_000  # after this time without an ok operation a node is called silent
PHASE_WORDS = {  # the names in events.jsonl -> what the user is told
    "cluster-up": "preparing the nodes",
    "target-up": "waiting for the system to be ready",
    "healthy": "load without faults",
    "fault": "load with faults",
    "heal": "healing the faults",
    "recover": "waiting for recovery",
    "settle": "letting the system settle",
    "final": "final reads",
    "steps": "replaying the steps",
    "kept": "keeping the nodes running",
    "down": "cleaning up",
    "end": "checking the history",
}


def is_terminal() -> bool:
    """Return whether the view can be drawn below progress lines, which go to stderr."""
    return sys.stdout.isatty() and sys.stderr.isatty()


def describe_progress(event: SweepProgress) -> str:
    """Describe how far a scenario run or a crash sweep is."""
    return f"{event.done} of {event.total} faults tried; now {event.says}" if event.total else event.says


class LiveView:
    """Shows a run's progress.

    `text_only` prints a line per phase instead of drawing, and `silent` suppresses those lines. `expected` is the consistency model that
    the run is checked against.
    """

    def __init__(self, plan: Plan, text_only: bool, silent: bool = False, expected: str = "linearizable") -> None:
        self.plan, self.text_only, self.silent = plan, text_only, silent
        self.phase, self.phase_since, self.now = "preparing", 0, 0
        self.counts: dict[str, Counter[str]] = {}  # f -> type of completion -> count
        self.opened: dict[int | str, int] = {}  # process -> its pending invocation: the time for a client, the index for a nemesis
        self.recent: deque[tuple[int, int, str]] = deque()  # (completion time, latency ns, type)
        self.faults: dict[int, str] = {}  # active faults: index of the injection -> description
        self.notes: deque[str] = deque(maxlen=4)
        self.injected: Counter[str] = Counter()
        self.last_ok: dict[str, int] = {}  # node -> when an operation on it succeeded last
        self.progress: SweepProgress | None = None  # the latest such event, if the run tries faults point by point
        self.episode: EpisodeBegan | None = None  # the latest such event, if the run is measured in episodes
        self._has_faults = bool(plan.nemesis or plan.schedule or plan.crash)
        self._live: Any = None
        self.names: Mapping[str, str] = {}  # node -> what the user calls it
        self.label = Path(plan.target).name  # what the title calls the target
        self.stale_reads = StaleReadDetector()  # only the final reads tell whether what it finds is stale or lost
        self.detects_stale_reads = expected in REALTIME_MODELS  # under weaker models a stale read is allowed

    def on_op(self, op: Op) -> None:
        """Update the view with a recorded operation."""
        self.now = op.time
        if not op.is_client:
            self._on_fault(op)
            return
        if self.detects_stale_reads and not self.stale_reads.first:
            self.stale_reads.observe(op)
            if self.stale_reads.first and self.text_only:
                self.say(f"anomaly at {self.stale_reads.first}")
        if op.type == INVOKE:
            self.opened[op.process] = op.time
            return
        self.counts.setdefault(op.f, Counter())[op.type] += 1
        if op.node and (op.type == OK or op.node not in self.last_ok):
            self.last_ok[op.node] = op.time
        self.recent.append((op.time, op.time - self.opened.pop(op.process, op.time), op.type))
        while self.recent and self.recent[0][0] < op.time - WINDOW_NS:
            self.recent.popleft()

    def _on_fault(self, op: Op) -> None:
        if op.type == INVOKE:
            self.opened[op.process] = op.index
            return
        index = self.opened.pop(op.process, -1)
        if op.f == "heal":
            healed_index = op.value.get("of") if isinstance(op.value, dict) else None
            if healed_index == "all":
                self.faults.clear()
            else:
                self.faults.pop(healed_index, None)  # type: ignore[arg-type]
        elif op.type == OK:
            self.injected[op.f] += 1
            self.faults[index] = f"{to_noun(op.f)} {describe_value(op.value)}".strip()
            # The fault ended within its own op, as a restart does.
            if isinstance(op.value, dict) and op.value.get("over"):
                self.faults.pop(index)
        else:
            self.notes.append(f"{op.f} was not injected: {op.error}")

    def on_event(self, event: Event) -> None:
        """Update the view with an event of the run."""
        self.now = event.time
        seconds = event.time / 1e9
        match event:
            case Nodes():
                self.names = event.labels | (name_services(event.labels, event.roles) if self.plan.cluster == "docker" else {})
            case FaultsRequested():  # the schedule of a replay may be empty
                self._has_faults = bool(event.faults)
            case SweepProgress():
                self.progress = event
            case EpisodeBegan() if event.total is not None:
                self.episode = event
                if self.text_only:
                    self.say(f"{seconds:7.1f} s  {describe_round(event)}")
            case PhaseBegan():
                self.episode = None
                self.phase, self.phase_since = event.phase, event.time
                if self.text_only and not self.silent:
                    print(f"{seconds:7.1f} s  {self._describe_phase()}", flush=True)
            case NotRecovered():
                self.say(f"{seconds:7.1f} s  {event.node} did not recover: {event.says}")
            case UnexpectedExit(node=node, says=says):
                self.notes.append(f"{seconds:.1f} s {event.tag}: {says if says.startswith(node) else f'{node} {says}'}")
            case AgentLost():
                self.notes.append(f"{seconds:.1f} s {event.tag}: {event.says}")
            case NodeExit() | AddressChanged() | DataDiscarded() | FaultInterrupted() | Awaiting() | NodeChanged():
                self.say(event.says)
            case KubernetesReacted(reason="BackOff" | "Deleted" | "Replaced"):
                self.say(event.says)

    def _describe_phase(self) -> str:
        if self.episode is not None:
            return describe_round(self.episode)
        has_no_faults = self.phase == "fault" and not self._has_faults
        return "load" if has_no_faults else PHASE_WORDS.get(self.phase, self.phase)

    def say(self, line: str) -> None:
        """Show a line to the user."""
        line = escape_lines(label_nodes(line, self.names))
        if self.silent:
            return
        if self._live is None:
            print(line, flush=True)
        else:
            self.notes.append(line)

    @contextlib.asynccontextmanager
    async def display(self) -> AsyncIterator[None]:
        """Display the view while the context is active."""
        if self.text_only:
            yield
            return
        from rich.console import Console
        from rich.live import Live

        # Lines that are printed meanwhile go through this console. It must not break them, since they may have a command to copy.
        with Live(self._render_wrapped(), console=Console(soft_wrap=True), auto_refresh=False, transient=True) as live:
            self._live = live
            task = asyncio.create_task(self._refresh(live))
            try:
                yield
            finally:
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await task
                self._live = None  # later lines are printed

    def restore(self) -> None:
        """Restore the terminal at once, before an exit without clean-up."""
        if self._live is not None:
            self._live.console.show_cursor(True)

    async def _refresh(self, live: Any) -> None:
        while True:
            await asyncio.sleep(REFRESH_S)
            live.update(self._render_wrapped(), refresh=True)

    def _render_wrapped(self) -> Any:
        """Return the view in a cell, which wraps its text although the console does not."""
        from rich.table import Column, Table

        grid = Table.grid(Column(overflow="fold"), expand=True)
        grid.add_row(self.render())
        return grid

    def render(self) -> Any:
        """Return the view as a rich renderable."""
        from rich.console import Group
        from rich.panel import Panel
        from rich.table import Table
        from rich.text import Text

        if self.progress is not None:
            texts = [Text(escape_line(line)) for line in (describe_progress(self.progress), *self.notes)]
            heading = Text(escape_line(f"{self.label} on {self.plan.cluster}"))
            return Panel(Group(*self._render_progress(), *texts), title=heading, title_align="left", border_style="dim")
        ops = Table(box=None, pad_edge=False, header_style="dim")
        for column in ("operation", "ok", "fail", "info (indeterminate)"):
            ops.add_column(column, justify="left" if column == "operation" else "right")
        for f, counts in sorted(self.counts.items()):
            ops.add_row(Text(escape_line(f)), f"[green]{counts['ok']}[/]", f"[yellow]{counts['fail']}[/]", f"[magenta]{counts['info']}[/]")
        active = [f"● {escape_line(label_nodes(text, self.names))}" for text in self.faults.values()]
        faults = [Text(text, style="red") for text in active] or [Text("no fault is active", style="dim")]
        fault_counts = ", ".join(f"{kind} ×{count}" for kind, count in sorted(self.injected.items()))
        lines: list[Any] = [
            Text(f"{self._describe_phase()}  {(self.now - self.phase_since) / 1e9:5.1f} s   (run {self.now / 1e9:.1f} s)", style="bold"),
            *self._render_progress(),
            Text(self._format_rates()),
            *self._render_nodes(),
            *(
                [Text(escape_line(f"anomaly at {label_nodes(self.stale_reads.first, self.names)}"), style="bold red")]
                if self.stale_reads.first
                else []
            ),
            ops,
            *faults,
            *([Text(f"faults so far: {fault_counts}", style="dim")] if fault_counts else []),
            *(Text(escape_line(label_nodes(note, self.names)), style="yellow") for note in self.notes),
        ]
        title = f"{self.label} on {self.plan.cluster}, {self.plan.workload or 'default workload'}, seed {self.plan.seed}"
        return Panel(Group(*lines), title=Text(escape_line(title)), title_align="left", border_style="dim")

    def _render_progress(self) -> list[Any]:
        """Return a progress bar if the length of the phase is known."""
        from rich.padding import Padding
        from rich.progress_bar import ProgressBar

        done, total = (self.now - self.phase_since) / 1e9, {"healthy": self.plan.healthy, "fault": self.plan.time_limit}.get(self.phase)
        if self.phase == "fault" and self.plan.may_end_with_schedule:
            total = None
        if self.episode is not None:
            total = (self.episode.time - self.phase_since) / 1e9 + (self.episode.left_s or 0)
        if self.progress is not None:
            done, total = self.progress.done, self.progress.total
        return [Padding(ProgressBar(total, min(total, done), width=60), 0)] if total else []  # a bar alone does not end its line

    def _render_nodes(self) -> list[Any]:
        """Return a line that says which nodes answer, and for how long the others have not."""
        from rich.text import Text

        if not self.recent or self.now - self.recent[-1][0] > SILENT_NS:  # no requests are completing, so silence means nothing
            return []
        silent = {node: self.now - last for node, last in sorted(self.last_ok.items()) if self.now - last > SILENT_NS}
        answering = [node for node in sorted(self.last_ok) if node not in silent]
        parts = [f"available: {', '.join(answering) or 'none'}"] if self.last_ok else []
        parts += [f"unavailable: {', '.join(f'{node} ({ns / 1e9:.0f} s)' for node, ns in silent.items())}"] if silent else []
        return [Text(label_nodes("   ".join(parts), self.names), style="yellow" if silent else "")] if parts else []

    def _format_rates(self) -> str:
        if not self.recent:
            return "no operation has completed yet"
        span_s = max(0.5, min(WINDOW_NS, self.now) / 1e9)
        latencies = sorted(latency for _, latency, type_ in self.recent if type_ == OK)
        rate = len(self.recent) / span_s
        if not latencies:
            return f"{rate:.0f} ops/s, none of them ok in the last 5 s"
        median, p99 = latencies[len(latencies) // 2], latencies[min(len(latencies) - 1, len(latencies) * 99 // 100)]
        return (
            f"{rate:.0f} ops/s; latency of ok ops: median {median / 1e6:.1f} ms, p99 {p99 / 1e6:.1f} ms, max {latencies[-1] / 1e6:.1f} ms"
        )
