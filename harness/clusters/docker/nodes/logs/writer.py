"""Writes a node's service.log from several sources: its output, and its log files."""

from __future__ import annotations

import contextlib
import threading
import time
from collections import Counter, OrderedDict, deque
from collections.abc import Iterable
from pathlib import Path

from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.secrets.masking import mask_output

OUTPUT = ""  # the source that is no file
REMEMBERED_LINES = 5000


class LogWriter:
    """Masks lines, and gives them time stamps that never decrease. Any thread may call it. Times are Unix times on our clock."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.Lock()
        self._latest = 0.0
        self._sources = {OUTPUT}
        self._counts: OrderedDict[int, Counter[str]] = OrderedDict()  # a recent line's hash -> source -> how often it had that line
        self._recent: deque[tuple[float, str]] = deque(maxlen=REMEMBERED_LINES)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()

    def write(self, lines: Iterable[bytes], at: float, source: str = OUTPUT) -> None:
        """Append lines that were logged at this time."""
        texts = [mask_output(line.rstrip(b"\r").decode(errors="replace")) for line in lines]
        with self._lock:
            texts = [text for text in texts if self._count_line(text, source)]
            if not texts:
                return
            self._recent.extend((at, text) for text in texts)
            if source not in self._sources:
                self._sources.add(source)
                texts.insert(0, f"[splitbrain] this log includes the file {mask_output(source)!r}")
            self._latest = max(self._latest, at)
            stamp = _format_stamp(self._latest)
            with contextlib.suppress(OSError), self._path.open("ab") as file:  # the run reports a full disk
                file.write("".join(f"{stamp}{text}\n" for text in texts).encode())

    def list_lines(self, after: float, until: float) -> list[str]:
        """Return the recent lines between two times, without colours."""
        with self._lock:
            return [strip_colours(text) for at, text in self._recent if after < at <= until]

    def _count_line(self, text: str, source: str) -> bool:
        """Return False if another source has had this line already. Many servers print what they log, and a crash must count once."""
        counts = self._counts.setdefault(hash(text), Counter())
        self._counts.move_to_end(hash(text))
        if len(self._counts) > REMEMBERED_LINES:
            self._counts.popitem(last=False)
        written = max(counts.values(), default=0)
        counts[source] += 1
        return counts[source] > written


def _format_stamp(at: float) -> str:
    """Return a time of day (UTC) in the format that the logs of all clusters use."""
    return time.strftime("%H:%M:%S", time.gmtime(at)) + f".{int(at * 1e3) % 1000:03d} "
