"""Reduces a run to a set of features, so that two runs with equal features behaved alike.

A search must notice new behaviour before it becomes an anomaly, and without instrumenting the system. So features come from what every run
stores: log lines, changes of primary, outcomes of operations, differences between replicas, and the system's own assertions. The faults
themselves are not features.

Noise must produce few features, or the search would chase it. Text is stripped of numbers, names and addresses, counts are rounded to
powers of four, and the order of events counts only if they are well apart in time.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice, pairwise
from pathlib import Path

from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.replicas import ReplicasCompared
from splitbrain.harness.core.events.run import RunLost
from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.core.util.log_templates import make_log_template
from splitbrain.harness.experiments.search.availability import TimedFeature, describe_availability, extract_timed_availability
from splitbrain.harness.history.history import History
from splitbrain.harness.store.assertions import list_satisfied_assertions
from splitbrain.harness.store.logs import LogLine, ServiceLines

MAX_LINES_PER_NODE = 20_000
ASSERTION_PREFIX = "assertion "  # begins the feature of a `sometimes` or `reachable` assertion that held
MIN_ORDER_GAP_NS = 300_000_000  # lines that are closer may have come in either order
STEPS_PER_SECOND = 4  # a feature has the time until replicas agree in these steps
_DESCRIPTIONS = (  # a feature's notation -> words for the user
    (r"log (.*): on one node", r'the log line "\1" on one node'),
    (r"log (.*): on several", r'the log line "\1" on several nodes'),
    (r"order (.*) > (.*): same node", r'the log line "\2" after "\1" on one node'),
    (r"order (.*) > (.*): other node", r'the log line "\2" after "\1" on another node'),
    (r"op (\S+) (\S+) (.*): (\d+)\+ on 1", r'\1 ending as \2 with "\3", \4 or more times on one node'),
    (r"op (\S+) (\S+) (.*): (\d+)\+ on (\d+)", r'\1 ending as \2 with "\3", \4 or more times on \5 nodes'),
)


def describe_feature(feature: str) -> str:
    """Return a feature in words."""
    kind, _, notation = feature.partition(" ")
    if kind == "service":
        return describe_availability(notation)
    if feature.startswith(ASSERTION_PREFIX):
        return f'the assertion "{notation}" holding'
    if kind == "primaries":
        return f"this order of primaries: {notation.replace(' > ', ', then ').replace('+', ' and ')}"
    if match := re.fullmatch(r"replicas apart at most (\d+)\+?, at the end (\d+)\+?", feature):
        return _describe_divergence(int(match[1]), int(match[2]))
    if match := re.fullmatch(r"replicas apart after a heal (\d+)\+?, for (good|\d+)\+?", feature):
        return _describe_convergence(int(match[1]), None if match[2] == "good" else int(match[2]) / STEPS_PER_SECOND)
    return next((match.expand(words) for pattern, words in _DESCRIPTIONS if (match := re.fullmatch(pattern, feature))), feature)


def _describe_divergence(worst: int, at_end: int) -> str:
    """Describe in how many entries the replicas differed. Both counts are lower bounds."""
    if not worst and not at_end:
        return "replicas never seen to differ"
    ending = f"in {at_end} or more at the end" if at_end else "in none at the end"
    return f"replicas differing in {worst} or more entries at worst, and {ending}"


def _describe_convergence(entries: int, seconds: float | None) -> str:
    """Describe how the replicas converged after a heal. `seconds` is None if they were not seen to."""
    if not entries:
        return "replicas not seen to agree after a heal" if seconds is None else "replicas already agreeing when a fault healed"
    difference = f"replicas differing in {entries} or more entries when a fault healed"
    if seconds is None:
        return f"{difference}, and not seen to agree afterwards"
    if not seconds:
        return f"{difference}, and agreeing at once"
    return f"{difference}, and agreeing after about {seconds:g} s or more"


def extract_features(folder: Path, history: History, events: Events) -> frozenset[str]:
    """Return all features of a stored run, from the start of its load to the end of its final reads."""
    return frozenset(extract_timed_features(folder, history, events))


def read_log_lines(folder: Path, events: Events) -> dict[str, list[LogLine]]:
    """Return the first lines that each node logged from the start of the load on."""
    _, begin, end = _find_phases(events)
    lines: dict[str, list[LogLine]] = {}
    for line in ServiceLines(folder / "logs", events).between(begin, end):
        if len(node_lines := lines.setdefault(line.node, [])) < MAX_LINES_PER_NODE:
            node_lines.append(line)
    return lines


def _find_phases(events: Events) -> tuple[dict[str, int], int, int]:
    """Return when each phase began, when the load began, and when the final reads ended."""
    phases = events.phase_starts
    return phases, phases.get("healthy", 0), phases.get("down", events.end)


def extract_timed_features(folder: Path, history: History, events: Events) -> dict[str, float | None]:
    """Map each feature to the second of the fault phase at which it first appeared, or to None if it describes the whole run."""
    phases, begin, end = _find_phases(events)
    first_seen_s: dict[str, float | None] = dict.fromkeys((*_extract_replica_features(events), *_extract_exit_features(events)))
    first_seen_s |= dict.fromkeys(ASSERTION_PREFIX + message for message in list_satisfied_assertions(folder))
    for features in (
        _extract_log_features(read_log_lines(folder, events)),
        _extract_primary_features(events),
        _extract_error_features(history),
        extract_timed_availability(history, begin, phases.get("settle", end)),
    ):
        for feature, time in features:
            first_seen_s.setdefault(feature, (time - phases.get("fault", begin)) / 1e9)
    return first_seen_s


def bucket_count(count: int) -> str:
    """Return a count rounded down to a power of four, as in "16+"."""
    power = 1
    while power * 4 <= count:
        power *= 4
    return f"{power}+" if count else "0"


def _extract_log_features(lines: Mapping[str, Sequence[LogLine]]) -> Iterator[TimedFeature]:
    """Yield a feature for each log template, noting whether one node or several logged it, and for the order of new templates."""
    templates = sorted((line.time, node, make_log_template(line.text)) for node, node_lines in lines.items() for line in node_lines)
    nodes_by_template: dict[str, set[str]] = {}
    first_occurrences = []
    for time, node, text in templates:
        if text not in nodes_by_template:
            first_occurrences.append((time, node, text))
        nodes_by_template.setdefault(text, set()).add(node)
    yield from (
        (f"log {text}: on {'one node' if len(nodes_by_template[text]) == 1 else 'several'}", time) for time, _, text in first_occurrences
    )
    # Keep only the first new template after each quiet gap. Within a burst, the order is noise.
    burst_starts = [
        *islice(first_occurrences, 1),
        *(after for before, after in pairwise(first_occurrences) if after[0] - before[0] >= MIN_ORDER_GAP_NS),
    ]
    for (_, first_node, first), (time, second_node, second) in pairwise(burst_starts):
        yield f"order {first} > {second}: {'same' if first_node == second_node else 'other'} node", time


def _extract_primary_features(events: Events) -> Iterator[TimedFeature]:
    """Yield the recent sequence of primaries at each change. Nodes are numbered by first appearance, as in 1 > 1+2 > 2."""
    numbers: dict[str, int] = {}
    steps = []
    for poll in Polls(events).seen:
        steps.append("+".join(map(str, sorted(numbers.setdefault(node, len(numbers) + 1) for node in sorted(poll.primaries)))))
        yield f"primaries {' > '.join(steps[-4:])}", poll.time


def _extract_error_features(history: History) -> Iterator[TimedFeature]:
    """Yield a feature for each way in which operations failed, with the rough count and the number of nodes."""
    counts: Counter[tuple[str, str, str]] = Counter()
    nodes_by_kind: dict[tuple[str, str, str], set[str]] = {}
    first_time: dict[tuple[str, str, str], int] = {}
    for op in history.ops:
        if op.is_client and op.type not in (INVOKE, OK):
            kind = (op.f, op.type, make_log_template(str(op.error or "")))
            counts[kind] += 1
            first_time.setdefault(kind, op.time)
            nodes_by_kind.setdefault(kind, set()).add(op.node or "")
    for (f, type_, error), count in counts.items():
        yield f"op {f} {type_} {error}: {bucket_count(count)} on {len(nodes_by_kind[f, type_, error])}", first_time[f, type_, error]


def _extract_replica_features(events: Events) -> Iterator[str]:
    """Yield features for how far the replicas diverged after heals, and for how long."""
    for event in events.select(ReplicasCompared):
        yield f"replicas apart at most {bucket_count(event.result.worst)}, at the end {bucket_count(event.result.still)}"
        for heal in event.result.heals:
            duration = "good" if heal.equal_after_s is None else bucket_count(round(heal.equal_after_s * STEPS_PER_SECOND))
            yield f"replicas apart after a heal {bucket_count(heal.apart)}, for {duration}"


def _extract_exit_features(events: Events) -> Iterator[str]:
    """Yield features for services that exited on their own and nodes that did not recover."""
    counts = Counter(event.tag for event in events.select(UnexpectedExit, NotRecovered, RunLost))
    yield from (f"{kind}: {count}" for kind, count in counts.items())
