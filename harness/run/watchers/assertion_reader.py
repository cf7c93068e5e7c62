"""Collects what the nodes write through an Antithesis SDK, and stores their assertions. The checker `assertions` judges them afterwards.

The output has no times, so a record is dated by the two polls between which it appeared. Repeats are not stored: every start of a program
declares all its assertions again.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import logging
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, SdkOutput
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count, shorten
from splitbrain.harness.core.util.sdk_output import CHUNK_BYTES, VARIABLE
from splitbrain.harness.run.watchers.sdk_records import MAX_DETAILS_CHARS, Report, Unclear, parse_line
from splitbrain.harness.store.assertions import ASSERTIONS_FILE, GOAL_KINDS, AssertionRecord
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.records import append_record

log = logging.getLogger(__name__)
POLL_INTERVAL_S = 0.1
PAUSE_FACTOR = 4  # pause this many times as long as the parsing took, so that a flood of output cannot starve the clients
LAST_READ_LIMIT_S = 20.0
MAX_LINE_BYTES = 1 << 24
MAX_RECORDS = 20_000  # of assertions that held or were declared; as many failures are stored besides
MAX_FAILURES = 3  # stored for one assertion on one node
MAX_QUOTED_CHARS = 100


@contextlib.asynccontextmanager
async def collect_assertions(cluster: ClusterDefaults, events: EventLog, folder: Path) -> AsyncIterator[None]:
    """Collect the nodes' assertions for the duration of the block, and what they have written by its end."""
    reader = AssertionReader(cluster, events, folder / ASSERTIONS_FILE)
    await reader.poll()  # what attached containers wrote until now is not the run's doing
    task = asyncio.create_task(reader.watch())
    try:
        yield
    finally:
        reader.stop.set()
        try:
            await asyncio.wait_for(task, scale_limit(LAST_READ_LIMIT_S))
        except TimeoutError:
            reader.problem = "there was more than could be read in time"
        reader.finish()


class AssertionReader:
    """Turns the output of a cluster's nodes into stored records and warnings. `problem` says why the latest poll failed."""

    def __init__(self, cluster: ClusterDefaults, events: EventLog, path: Path) -> None:
        self._cluster, self._events, self._path = cluster, events, path
        self.stop = asyncio.Event()
        self.problem = ""
        self._since = self._now = events.now()
        self._partial_lines: dict[tuple[tuple[str, ...], str], tuple[int, bytes]] = {}  # (nodes, file) -> (the next offset, a line's start)
        self._stored: Counter[tuple[object, ...]] = Counter()
        self._totals: Counter[bool] = Counter()  # by whether they are failures
        self._bytes_read: Counter[tuple[str, ...]] = Counter()  # for the nodes that have a file, or name one
        self._unreadable_failures: Counter[tuple[str, ...]] = Counter()
        self._unclear_count = self._dropped_count = 0
        self._first_unclear = ""
        self._has_output = self._is_behind = False

    async def watch(self) -> None:
        """Poll until `stop` is set, and then until nothing is left. A poll is not cancelled, since its answer would be lost."""
        while not self.stop.is_set():
            busy_s = await self.poll()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self.stop.wait(), POLL_INTERVAL_S if busy_s is None else PAUSE_FACTOR * busy_s + 0.01)
        while await self.poll() is not None and self._is_behind:
            await asyncio.sleep(0)

    async def poll(self) -> float | None:
        """Read once. Return how many seconds the parsing took, or None if there was nothing to parse."""
        asked = self._events.now()
        try:
            outputs = await self._cluster.read_sdk_output()
            self._now, began_s = self._events.now(), clock.monotonic()
            self._is_behind = self._take(outputs)
        except Exception as error:  # a host that is lost, an agent that restarts: the next poll may get it all
            self.problem = explain_error(error)
            log.info("assertions: %s", self.problem)
            return None
        self.problem = ""
        if not self._is_behind:  # otherwise what comes next may be just as old
            self._since = asked
        return clock.monotonic() - began_s if outputs else None

    def finish(self) -> None:
        """Parse the lines that were never ended, and report what was not understood, stored or read."""
        with contextlib.suppress(OSError):  # a full disk; the run ends with that error
            for (nodes, _), (_, line) in self._partial_lines.items():
                self._take_records(parse_line(line), nodes, is_earlier=False)
        if self._unclear_count:
            amount = format_count(self._unclear_count, "record")
            self._warn(f"{amount} in the output of an Antithesis SDK could not be used; the first is {self._first_unclear}")
        if self._dropped_count:
            self._warn(f"{format_count(self._dropped_count, 'report')} of assertions did not fit into {ASSERTIONS_FILE}")
        if silent := sorted(node for nodes, size in self._bytes_read.items() if not size for node in nodes):
            self._warn(
                f"no assertion of {', '.join(silent)} was checked: nothing was written to the file that {VARIABLE} names; "
                "its folder must exist and be writable, and the SDK must be enabled and not buffer its output"
            )
        if self.problem and self._has_output:
            self._warn(f"the nodes' last assertions were not read, so a failed one may be missing: {self.problem}")

    def _warn(self, message: str) -> None:
        self._events.emit(Untested(says=message))

    def _take(self, outputs: Sequence[SdkOutput]) -> bool:
        """Parse the lines that these outputs complete. Return whether more is waiting."""
        self._has_output = self._has_output or bool(outputs)
        is_behind = False
        for output in outputs:
            piece, key = output.piece, (output.nodes, output.piece["file"])
            data = base64.b64decode(piece["data"])
            self._bytes_read[output.nodes] += len(data)
            is_behind = is_behind or len(data) >= CHUNK_BYTES
            next_offset, partial_line = self._partial_lines.pop(key, (0, b""))
            if piece["offset"] != next_offset:  # the file was emptied or overwritten, so that line will never be ended
                partial_line += b"\n"
            text = partial_line + data
            if piece["is_last"] or len(text) > MAX_LINE_BYTES:
                records = parse_line(text)
            else:
                records, rest = _parse_finished(text)
                self._partial_lines[key] = piece["offset"] + len(data), rest
            self._take_records(records, output.nodes, output.is_earlier)
        return is_behind

    def _take_records(self, records: Sequence[Report | Unclear], nodes: tuple[str, ...], is_earlier: bool) -> None:
        for parsed in records:
            if isinstance(parsed, Report):
                self._store(parsed, nodes, is_earlier)
            elif not is_earlier:
                self._note_unclear(parsed, nodes)

    def _note_unclear(self, unclear: Unclear, nodes: tuple[str, ...]) -> None:
        self._unclear_count += 1
        if not self._first_unclear:
            quote = _quote(unclear, MAX_QUOTED_CHARS)
            self._first_unclear = f"from {' or '.join(nodes)} at {self._now / 1e9:.1f} s ({unclear.why}): {quote}"
        if self._unreadable_failures[nodes] < MAX_FAILURES and unclear.may_be_failure:
            self._unreadable_failures[nodes] += 1
            text = _quote(unclear, MAX_DETAILS_CHARS)
            record = AssertionRecord("always_or_unreachable", "", None, list(nodes), self._since, self._now, unreadable=text)
            append_record(self._path, record)

    def _store(self, report: Report, nodes: tuple[str, ...], is_earlier: bool) -> None:
        is_failure = report.held is False and report.kind not in GOAL_KINDS
        key = (nodes, report.kind, report.message, report.held, is_earlier)
        if self._stored[key] >= (MAX_FAILURES if is_failure else 1):
            return
        if self._totals[is_failure] >= MAX_RECORDS:
            self._dropped_count += 1
            return
        self._stored[key] += 1
        self._totals[is_failure] += 1
        fields = (report if is_failure else report._replace(details=""))._asdict()
        append_record(self._path, AssertionRecord(**fields, nodes=list(nodes), since=self._since, time=self._now, is_earlier=is_earlier))


def _parse_finished(text: bytes) -> tuple[list[Report | Unclear], bytes]:
    """Return the records that are finished, and the rest: a line without an end, and a record that may go on in the next line."""
    lines, _, rest = text.rpartition(b"\n")
    records = parse_line(lines)
    if records and isinstance(last := records[-1], Unclear) and last.may_continue:
        return records[:-1], last.text.encode() + b"\n" + rest
    return records, rest


def _quote(unclear: Unclear, max_chars: int) -> str:
    return shorten(" ".join(mask(unclear.text).split()), max_chars)
