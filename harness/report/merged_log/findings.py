"""Places the findings and their operations in the merged log.

Findings are numbered from 1, in the order of results.json. Each of these lines ends with the findings that it belongs to, as in
`(finding 2, 5)`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.report.event_text import list_event_texts
from splitbrain.harness.report.merged_log.entries import NO_TIME, Entry
from splitbrain.harness.report.page.groups import is_type_allowed
from splitbrain.harness.report.pictures.op_text import OUTCOME_NAMES, list_steps
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.report.values import format_value
from splitbrain.harness.store.logs import SERVICE_LOG

MAX_OPS = 100  # of one finding: its first and its last ones
MAX_STEPS = 12
MAX_MESSAGE_CHARS = 400


class Place(NamedTuple):
    """Where the log opens for a finding. `source` names the node's line that shows it, or is ""."""

    time: int
    source: str = ""


def get_cited_line(anomaly: Anomaly) -> tuple[str, int] | None:
    """Return the node and the number of the line in its service.log that a finding cites, or None."""
    node, number = anomaly.witness.get("node"), anomaly.witness.get("line")
    if isinstance(node, str) and isinstance(number, int) and anomaly.witness.get("file") == SERVICE_LOG:
        return node, number
    return None


def find_moment(anomaly: Anomaly, scene: Scene) -> int:
    """Return the time around which the nodes' lines most likely explain a finding, or NO_TIME."""
    witness = anomaly.witness
    if "down_s" in witness and isinstance(witness.get("from_s"), int | float):  # the beginning of an outage
        return int(witness["from_s"] * 1e9)
    if times := [op.time for op in _list_cited_ops(anomaly, scene.history) if op.is_client]:
        # The last operation completes the contradiction. But a final read only shows what happened long before.
        final = scene.events.phase_starts.get("final", NO_TIME)
        return max((time for time in times if time < final), default=min(times))
    if isinstance(time := witness.get("time"), int):
        return time
    # A finding such as `not-recovered` repeats an event.
    texts = (text for text in list_event_texts(scene.events) if text.event.tag == anomaly.type)
    return next((text.event.time for text in texts if text.node == (witness.get("node") or "")), NO_TIME)


def list_finding_entries(scene: Scene, places: Mapping[int, Place]) -> list[Entry]:
    """Return a line for each finding, given their places by number, and one for each end of their operations."""
    cited: dict[int, Call] = {}  # by the index of either end
    numbers: dict[int, set[int]] = {}  # the findings of an operation, by the index of its invocation
    headings = []
    for number, anomaly in enumerate(scene.results.anomalies, 1):
        headings.append(Entry(places[number].time, "[finding]", f"{_describe_finding(anomaly, scene)} {_format_numbers([number])}"))
        for op in _list_cited_ops(anomaly, scene.history):
            if not op.is_client:  # faults have their own lines
                continue
            call = cited.get(op.index) or _find_call(op, scene.history)
            cited[op.index] = cited[call.invoke.index] = call
            numbers.setdefault(call.invoke.index, set()).add(number)
    entries = []
    for index, of_call in sorted(numbers.items()):
        suffix = _format_numbers(of_call)
        entries += [Entry(time, "[op]", f"{text} {suffix}") for time, text in _describe_call(cited[index], scene)]
    return [*entries, *headings]


def tag_faults(scene: Scene) -> dict[int, str]:
    """Return the endings for the lines of the faults that the report lists with findings, by the injection's index."""
    numbers: dict[int, list[int]] = {}
    for number, anomaly in enumerate(scene.results.anomalies, 1):
        for fault in scene.list_faults(anomaly):
            numbers.setdefault(fault.invoked, []).append(number)
    return {index: f" {_format_numbers(of_fault)}" for index, of_fault in numbers.items()}


def _format_numbers(numbers: Iterable[int]) -> str:
    return f"(finding {', '.join(map(str, sorted(numbers)))})"


def _list_cited_ops(anomaly: Anomaly, history: History) -> list[Op]:
    indices = sorted(index for index in anomaly.ops if 0 <= index < len(history))
    if len(indices) > MAX_OPS:
        del indices[MAX_OPS // 2 : -MAX_OPS // 2]
    return [history.ops[index] for index in indices]


def _find_call(op: Op, history: History) -> Call:
    """Return the operation of which this is one end. The other one is the nearest op of the same process."""
    indices = range(op.index + 1, len(history)) if op.type == INVOKE else range(op.index - 1, -1, -1)
    candidates = (history.ops[index] for index in indices)
    other = next((candidate for candidate in candidates if candidate.process == op.process), None)
    return Call(op, other) if op.type == INVOKE else Call(other or op, op)


def _describe_finding(anomaly: Anomaly, scene: Scene) -> str:
    name = anomaly.type
    if anomaly.kind and anomaly.ops:  # the kind of a crash or a broken invariant only repeats its message
        name += f", {anomaly.kind}"
    if anomaly.key is not None:
        name += f", key {anomaly.key}"
    if anomaly.allowed or is_type_allowed(anomaly.type, scene.results):
        name += ", not a violation of the checked model"
    text = shorten(scene.show(scene.show_nodes(f"{name}: {anomaly.message}")), MAX_MESSAGE_CHARS)
    if len(anomaly.ops) > MAX_OPS:
        text += f"; only {MAX_OPS} of its {len(anomaly.ops):,} ops are listed"
    return text


def _describe_call(call: Call, scene: Scene) -> Iterator[tuple[int, str]]:
    invocation, completion = call
    client = scene.format_client(invocation)
    request = "; ".join(list_steps(invocation, None, MAX_STEPS, format_value, format_value))
    yield invocation.time, scene.show(f"#{invocation.index} {client} invokes: {request}")
    if completion is None:
        return
    result = "; ".join(list_steps(invocation, completion, MAX_STEPS, format_value, format_value))
    if completion.error is not None:
        result += f": {format_value(completion.error, MAX_MESSAGE_CHARS)}"
    yield completion.time, scene.show(f"#{completion.index} {client} {OUTCOME_NAMES[completion.type]}: {result}")
