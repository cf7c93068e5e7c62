"""The nodes' log files of a stored run, in logs/<node>/, read on demand.

Checkers do no I/O, so one that searches logs gets a mapping in its context. Reports ask what a node logged at some time. Each line of a
node's service.log begins with the time of day (UTC) at which it reached the controller: `12:03:04.567 `. Invalid bytes are replaced.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import BinaryIO, NamedTuple

from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.store.files import is_regular_file, list_regular_files

SERVICE_LOG = "service.log"
MERGED_LOG = "merged.log"  # in the run folder itself
STAMP_LENGTH = 13
DAY_NS = 24 * 3600 * 1_000_000_000
MAX_EARLY_NS = 60_000_000_000  # lines may seem a little older than the run
BLOCK_BYTES, MAX_READ_BYTES = 1 << 16, 1 << 23  # where the binary search stops; how much of each file is read in total


def _list_node_folders(logs: Path) -> list[Path]:
    """Return the nodes' folders. Links are skipped: they may lead to any file of the user, which a report would then quote."""
    if logs.is_symlink() or not logs.is_dir():
        return []
    return [path for path in sorted(logs.iterdir()) if path.is_dir() and not path.is_symlink()]


def find_service_logs(logs: Path) -> dict[str, Path]:
    """Return node -> its service.log, for the nodes that have one."""
    return {node.name: node / SERVICE_LOG for node in _list_node_folders(logs) if is_regular_file(node / SERVICE_LOG)}


class NodeLogs(Mapping[str, list[str]]):
    """A node's files: path below its folder -> lines."""

    def __init__(self, folder: Path) -> None:
        self._files = {str(path.relative_to(folder)): path for path in list_regular_files(folder)}

    def __getitem__(self, name: str) -> list[str]:
        return self._files[name].read_text(errors="replace").splitlines()

    def __iter__(self) -> Iterator[str]:
        return iter(self._files)

    def __len__(self) -> int:
        return len(self._files)


class RunLogs(Mapping[str, NodeLogs]):
    """Node -> its files. Empty for a run without logs."""

    def __init__(self, folder: Path) -> None:
        self._nodes = {path.name: path for path in _list_node_folders(folder)}

    def __getitem__(self, node: str) -> NodeLogs:
        return NodeLogs(self._nodes[node])

    def __iter__(self) -> Iterator[str]:
        return iter(self._nodes)

    def __len__(self) -> int:
        return len(self._nodes)


class LogLine(NamedTuple):
    """A line that a node logged. `time` is when it reached the controller, in ns since the start of the run."""

    time: int
    node: str
    text: str


class PlacedLine(NamedTuple):
    """A line with its indentation, and the offset at which it begins in its file."""

    time: int
    offset: int
    text: str


def _decode_text(line: bytes) -> str:
    """Return what the service said in a line of service.log, without colours."""
    return strip_colours(line[STAMP_LENGTH:].decode(errors="replace"))


class ServiceLines:
    """Finds what the nodes' services logged at some time of a run, reading at most MAX_READ_BYTES of each file in total."""

    def __init__(self, folder: Path, events: Events) -> None:
        origin_ns = events.wall_origin_ns
        times_are_unambiguous = origin_ns is not None and events.end < DAY_NS - MAX_EARLY_NS  # a line has only the time of day
        self._start_time_of_day = (origin_ns or 0) % DAY_NS
        files = (node / SERVICE_LOG for node in _list_node_folders(folder))
        self._budgets = dict.fromkeys(filter(is_regular_file, files), MAX_READ_BYTES) if times_are_unambiguous else {}
        self._paths = {path.parent.name: path for path in self._budgets}

    def between(self, begin: int, end: int) -> Iterator[LogLine]:
        """Yield each node's lines between two times (ns since the start of the run)."""
        for path, budget in self._budgets.items():
            with path.open("rb") as file:
                start = self._seek(file, path.stat().st_size, begin)
                while line := file.readline(BLOCK_BYTES):
                    time = self._parse_time(line)
                    if file.tell() - start > budget or (time is not None and time > end):
                        break
                    if time is not None and time >= begin:
                        yield LogLine(time, path.parent.name, _decode_text(line).strip())
                self._budgets[path] = budget - (file.tell() - start)

    def read_node(self, node: str, begin: int, end: int) -> Iterator[PlacedLine]:
        """Yield one node's lines between two times. MAX_READ_BYTES does not apply."""
        if node not in self._paths:
            return
        with self._paths[node].open("rb") as file:
            offset = self._seek(file, self._paths[node].stat().st_size, begin)
            while line := file.readline(BLOCK_BYTES):
                time = self._parse_time(line)
                if time is not None and time > end:
                    break
                if time is not None and time >= begin:
                    yield PlacedLine(time, offset, _decode_text(line).rstrip())
                offset += len(line)

    def find_line_number(self, node: str, line: PlacedLine) -> int:
        """Return the number of a line that `read_node` has yielded, counting from 1."""
        with self._paths[node].open("rb") as file:
            blocks = (file.read(min(BLOCK_BYTES, line.offset - start)) for start in range(0, line.offset, BLOCK_BYTES))
            return 1 + sum(block.count(b"\n") for block in blocks)

    def _seek(self, file: BinaryIO, size: int, begin: int) -> int:
        """Seek, by binary search, to the start of a line shortly before the time `begin`, and return that offset."""
        low, high = 0, size
        while high - low > BLOCK_BYTES:
            middle = (low + high) // 2
            # The offset may be inside a line, so skip to the next whole one.
            file.seek(middle)
            file.readline()
            time = self._parse_time(file.readline())
            low, high = (middle, high) if time is not None and time < begin else (low, middle)
        file.seek(low)
        if low:
            file.readline()
        return file.tell()

    def _parse_time(self, line: bytes) -> int | None:
        """Return a line's time in ns since the start of the run, or None if it does not begin with one."""
        try:
            hours, minutes, seconds, thousandths = int(line[:2]), int(line[3:5]), int(line[6:8]), int(line[9:12])
        except ValueError:
            return None
        time_of_day = ((hours * 60 + minutes) * 60 + seconds) * 1_000_000_000 + thousandths * 1_000_000
        # The modulo handles midnight. Shifting by MAX_EARLY_NS gives a line from just before the start a negative time,
        # instead of one on the next day.
        return (time_of_day - self._start_time_of_day + MAX_EARLY_NS) % DAY_NS - MAX_EARLY_NS
