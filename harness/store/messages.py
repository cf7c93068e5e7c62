"""Records every message of a run in messages.jsonl, one per line, in the order in which they arrived or were lost.

Messages explain an anomaly better than operations do. A line has the fields of `JournalEntry`. Times are nanoseconds since the network was
opened; the event `network` gives that moment on the run's clock. A long body is reduced to its type, msg_id and in_reply_to, plus its size
in bytes as `left_out`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.message import encode, is_client, parse_head
from splitbrain.harness.core.secrets.masking import mask_urls

MESSAGES_FILE = "messages.jsonl"
MAX_BODY_BYTES, MAX_FILE_BYTES = 4096, 1 << 28
BUFFER_BYTES = 1 << 16


class JournalEntry(msgspec.Struct):
    """One message: its number `n`, when it was `sent` and when it arrived (`came`), and why it was `lost` (such as "cut"), or ""."""

    n: int
    sent: int
    came: int
    src: str
    dest: str
    lost: str = ""
    body: Any = None


class MessageJournal:
    """Writes messages.jsonl and counts the messages."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("wb", buffering=BUFFER_BYTES)
        self._written = 0
        self.counts: Counter[str] = Counter()

    def record(self, n: int, sent: int, came: int, src: str, dest: str, lost: str, body: bytes) -> None:
        """Record a message that has arrived or was lost."""
        category = "clients" if is_client(src) or is_client(dest) else "servers"
        self.counts[category] += 1
        if lost:
            self.counts["lost"] += 1
        if self._written > MAX_FILE_BYTES:
            self.counts["not_kept"] += 1
            return
        if len(body) > MAX_BODY_BYTES:
            head = parse_head(body)
            body = encode({"type": head.type, "msg_id": head.msg_id, "in_reply_to": head.in_reply_to, "left_out": len(body)})
        if b"://" in body:
            body = mask_urls(body.decode(errors="replace")).encode()
        line = b'{"n":%d,"sent":%d,"came":%d,"src":%s,"dest":%s,"lost":%s,"body":%s}\n' % (
            n,
            sent,
            came,
            encode(src),
            encode(dest),
            encode(lost),
            body,
        )
        self._written += self._file.write(line)

    def flush(self) -> None:
        """Flush the file, so that the messages survive if the run is killed."""
        self._file.flush()

    def close(self) -> None:
        self._file.close()


def read_messages(path: Path) -> Iterator[JournalEntry]:
    """Yield the messages of a stored run, skipping damaged lines such as an incomplete last one."""
    decode = msgspec.json.Decoder(JournalEntry).decode
    with path.open("rb") as file:
        for line in file:
            try:
                yield decode(line)
            except (msgspec.MsgspecError, UnicodeDecodeError):
                continue
