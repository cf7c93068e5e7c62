"""The history and the results behind a picture, and how their text is shown."""

from __future__ import annotations

from functools import cached_property

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.key_names import find_run_prefix, strip_prefix
from splitbrain.harness.store.results import Results

MAX_FAULTS = 4  # only the likeliest causes are shown


class Scene:
    """What pictures are drawn from. A history file has no events, and may have no times."""

    def __init__(self, timeline: Timeline, results: Results) -> None:
        self.timeline = timeline
        self.history = timeline.history
        self.results = results
        self.events = timeline.log
        self.prefix = find_run_prefix(results)

    @property
    def faults(self) -> list[FaultInterval]:
        """All injections, in order."""
        return self.timeline.faults

    @cached_property
    def timed(self) -> bool:
        """Whether the history has times. Some readers number the ops instead, which would look like a nanosecond each."""
        ops = self.history.ops
        return len(ops) > 0 and not self.history.by_sessions and ops[len(ops) - 1].time > len(ops)

    def list_faults(self, anomaly: Anomaly) -> list[FaultInterval]:
        """Return the faults that were active during an anomaly, the likeliest causes first."""
        by_text = {fault.text(): fault for fault in self.faults} if anomaly.faults else {}
        return [by_text[text] for text in anomaly.faults[:MAX_FAULTS] if text in by_text]

    def show(self, text: str) -> str:
        """Return a text that has a user's data as one printable line, with secrets masked and keys without the run's prefix."""
        return escape_line(strip_prefix(text, self.prefix))

    def show_nodes(self, text: str) -> str:
        """Return a text about nodes, with the user's names for them."""
        return escape_line(label_nodes(text, self.results.names))

    def format_client(self, op: Op) -> str:
        """Return `process 3 on n1`."""
        return self.show_nodes(f"process {op.process}" + (f" on {op.node}" if op.node else ""))

    def format_span(self, first: int, last: int | None) -> str:
        """Return the numbers of an invocation and its completion, with their times if known: `#12–#15, 4.120–4.125 s`."""
        positions = [first] if last is None else [first, last]
        numbers = "–".join(f"#{position}" for position in positions)
        if not self.timed:
            return numbers
        return f"{numbers}, {'–'.join(f'{self.history.ops[position].time / 1e9:.3f}' for position in positions)} s"
