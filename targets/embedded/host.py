"""The node's side of the target `embedded`: opens the user's store, and performs the clients' operations on it.

This file runs alone, in the store's interpreter, so it uses only the standard library of Python 3.9. One thread makes one call at a time.
Requests and answers are JSON lines, as in docs/guides/any-system.md#the-protocol.

Workloads deal in small numbers, which fit into one sector and so cannot be torn. So each is stored as a record of several sectors that can
be verified by itself: `KEY|PART|PARTS|PAYLOAD|SIZE|` and then a filler that is a hash of this header. A batch has one record for each part.
Whatever fails verification is left out of the answer, and described in its `ext` under "damaged".
"""

from __future__ import annotations

import collections
import contextlib
import ctypes
import hashlib
import importlib.util
import json
import os
import selectors
import signal
import socket
import subprocess
import sys
import traceback
import zlib
from collections.abc import Callable, Iterable
from typing import Any, ClassVar

BATCH = 3  # records in an atomic batch
MAX_REPORTED = 5  # damaged values that one answer describes
MIN_COUNTED_RUN = 8  # fewer equal bytes in a row are quoted
MAX_DRAINED = 100_000
LOOP_MAJOR = 7
CLOSE_LIMIT_S = 2.0
READS = ("elements", "read", "dequeue", "drain")


class Damaged(Exception):
    """A stored value is not one that was written."""


def encode(key: str, part: int, parts: int, payload: Any, size: int) -> str:
    """Return a record: its header, and filler up to `size` characters."""
    header = f"{key}|{part}|{parts}|{json.dumps(payload, separators=(',', ':'))}|{size}|"
    missing = max(16, size - len(header))
    return header + hashlib.shake_128(header.encode()).hexdigest((missing + 1) // 2)[:missing]


def decode(value: Any) -> tuple[str, int, int, Any]:
    """Return the key, part, number of parts and payload of a record. Raise Damaged unless it is exactly as it was written."""
    text = to_text(value)
    try:
        key, part, parts, payload, size, _ = text.split("|", 5)
        fields = key, int(part), int(parts), json.loads(payload)
        written = encode(*fields, min(int(size), len(text) + (1 << 26)))
    except ValueError:
        raise Damaged(f"a value of {len(text)} bytes that was never written: {quote_start(text, 40)}") from None
    if text != written:
        same = next((at for at, char in enumerate(text) if char != written[at : at + 1]), len(text))
        if same == len(text):
            raise Damaged(f"only the first {same} of the {len(written)} bytes of {key}")
        raise Damaged(f"a value of {key} with wrong bytes from offset {same} of {len(written)}: {quote_start(text[same:], 16)}")
    return fields


def quote_start(text: str, width: int) -> str:
    """Return the start of damaged data in about `width` columns. A leading run of one byte, such as a hole of zeros, is counted."""
    rest = text.lstrip(text[:1])
    repeats = len(text) - len(rest)
    if repeats >= MIN_COUNTED_RUN:
        run = f"{repeats} zero bytes" if text[0] == "\0" else f"{repeats} times {text[0]!a}"
        return f"{run}, then {_quote_within(rest, width // 2)}" if rest else run
    return _quote_within(text, width)


def _quote_within(text: str, width: int) -> str:
    """Quote as much of the text as fits, since an escaped byte takes four columns. Three dots follow if it was cut."""
    shown = text[:width]
    while len(ascii(shown)) > width + len("''"):
        shown = shown[:-1]
    return ascii(shown) if shown == text else f"{shown!a}..."


def to_text(value: Any) -> str:
    """Return a key or value that the store returned as text."""
    return bytes(value).decode("latin-1") if isinstance(value, (bytes, bytearray, memoryview)) else str(value)


class Operations:
    """The workloads' operations in terms of a store's methods. `damaged` collects what the current one could not verify."""

    def __init__(self, store: Any, config: dict[str, Any]) -> None:
        self.store, self.methods, self.keys, self.sizes = store, config["methods"], config["keys"], config["sizes"]
        self.per_key = config.get("per_key", 1)
        self.parts = BATCH if {"put_many", "append_many"} & set(self.methods) else 1
        self.damaged: list[str] = []
        self.padding: int | None = None  # of the next write
        self.caller: object = None  # the connection of the current operation
        self.delivered: tuple[Any, Any] | None = None  # the unacknowledged delivery: as the store returned it, and its element
        self.holder: object = None  # the connection that has it; None if that has closed

    def _encode(self, key: str, payload: Any, parts: int) -> list[tuple[str, str]]:
        low, high = self.sizes
        size = low + zlib.crc32(f"{key.partition('-')[2]} {payload}".encode()) % (high - low + 1)  # the same in every run
        sizes = [size] * parts if self.padding is None else [*[low] * (parts - 1), min(high, low + self.padding)]
        self.padding = None
        return [(name, encode(key, part, parts, payload, sizes[part])) for part, name in enumerate(_name_parts(key, parts))]

    def _decode(self, records: Iterable[tuple[Any, Any]]) -> list[Any]:
        """Return the payloads of the whole writes among (key or None, value) pairs, as often as they were stored."""
        counts: dict[tuple[str, str, int], collections.Counter[int]] = collections.defaultdict(collections.Counter)
        for found_at, value in records:
            try:
                key, part, parts, payload = decode(value)
                if found_at is not None and to_text(found_at) != _name_parts(key, parts)[part]:
                    raise Damaged(f"the value of {key}")
                counts[key, json.dumps(payload), parts][part] += 1
            except Damaged as error:
                self.damaged.append(str(error) + ("" if found_at is None else f", under the key {quote_start(to_text(found_at), 60)}"))
        payloads = []
        for (key, payload, parts), found in counts.items():
            if len(found) < parts:
                self.damaged.append(f"only {len(found)} of the {parts} values of the atomic batch {key}")
            else:
                payloads += [json.loads(payload)] * max(found.values())
        return payloads

    def _put(self, key: str, payload: Any) -> None:
        pairs = self._encode(key, payload, self.parts)
        if self.parts > 1:
            self.store.put_many(pairs)
        else:
            self.store.put(*pairs[0])

    def _get(self, key: str) -> Any:
        values = [(name, self.store.get(name)) for name in _name_parts(key, self.parts)]
        return next(iter(self._decode(pair for pair in values if pair[1] is not None)), None)

    def add(self, name: str, element: int) -> None:
        """Add an element: to the list under a key that it shares, so that a lost overwrite shows for ever; or else as a new record."""
        if self.keys or self.per_key > 1:
            key = f"{name}-{element % self.keys if self.keys else element // self.per_key}"
            elements = self._get(key) or []
            if not self.damaged:
                self._put(key, [*elements, element])
        elif "items" in self.methods:
            self._put(f"{name}-{element}", element)
        elif self.parts > 1:
            self.store.append_many([value for _, value in self._encode(f"{name}-{element}", element, self.parts)])
        else:
            self.store.append(self._encode(f"{name}-{element}", element, 1)[0][1])

    def remove(self, name: str, element: int) -> None:
        """Delete an element's record, or overwrite it if it has other elements."""
        key = f"{name}-{element // self.per_key}"
        others = [each for each in self._get(key) or [] if each != element] if self.per_key > 1 else []
        if others:
            self._put(key, others)
        elif not self.damaged:
            self.store.delete(key)

    def elements(self, name: str) -> list[int]:
        """Return all elements."""
        if self.keys:
            return sorted(element for slot in range(self.keys) for element in self._get(f"{name}-{slot}") or [])
        if "items" in self.methods:
            payloads = self._decode(self.store.items())
            return sorted(payloads if self.per_key == 1 else (element for payload in payloads for element in payload))
        return sorted(self._decode((None, value) for value in self.store.values()))

    def write(self, key: str, value: Any) -> None:
        """Write a register."""
        self._put(key, value)

    def read(self, key: str) -> Any:
        """Read a register."""
        return self._get(key)

    def enqueue(self, name: str, value: int) -> None:
        """Enqueue an element."""
        self.store.enqueue(self._encode(f"{name}-{value}", value, 1)[0][1])

    def dequeue(self, name: str) -> Any:
        """Return the next element, or None. Only one delivery is open at a time, since some stores acknowledge all at once."""
        if self.delivered is None:
            value = self.store.dequeue()
            if value is None:
                return None
            element = next(iter(self._decode([(None, value)])), None)
            if "ack" not in self.methods:
                return element
            if element is None:  # damaged; it would block the queue
                self.store.ack(value)
                return None
            self.delivered = value, element
        elif self.holder not in (None, self.caller):
            return None
        self.holder = self.caller
        return self.delivered[1]

    def ack(self, name: str) -> None:
        """Acknowledge the open delivery."""
        if self.delivered is None or self.holder is not self.caller:
            raise LookupError("this client has no open delivery")
        self.store.ack(self.delivered[0])
        self.delivered = self.holder = None

    def drain(self, name: str) -> list[Any]:
        """Dequeue and acknowledge all elements."""
        elements: list[Any] = []
        self.holder = None
        for _ in range(MAX_DRAINED):
            damaged = len(self.damaged)
            element = self.dequeue(name)
            if element is None and len(self.damaged) == damaged:
                return elements
            if element is not None:
                elements.append(element)
            if self.delivered is not None:
                self.ack(name)
        raise OverflowError(f"the queue was not empty after {MAX_DRAINED} dequeues")

    def maintain(self, action: str) -> None:
        """Call one of the store's maintenance methods."""
        getattr(self.store, action)()

    def pad(self, count: int) -> None:
        """Make the next write this many bytes longer than the shortest one."""
        self.padding = count

    def ping(self) -> None:
        """Do nothing; an answer shows that the store is open."""

    def answer(self, request: dict[str, Any], caller: object) -> dict[str, Any]:
        """Perform a request, and return its answer."""
        do, answer = request.pop("do"), {"id": request.pop("id")}
        self.damaged, self.caller = [], caller
        try:
            answer["ok"] = getattr(self, do)(**request)
        except Exception as error:  # the store may fail in any way
            traceback.print_exc()
            answer["info"] = describe_error(error)
            answer.update({"ext": {"unreadable": answer["info"]}} if do in READS else {})
        if self.damaged:
            answer["ext"] = {"damaged": self.damaged[:MAX_REPORTED], "count": len(self.damaged)}
            if "ok" in answer and do not in ("elements", "drain"):  # it wrote nothing, or has no value to return
                del answer["ok"]
                answer["info" if do == "dequeue" else "fail"] = f"the store returned {self.damaged[0]}"
        return answer


def _name_parts(key: str, parts: int) -> list[str]:
    return [key] if parts == 1 else [f"{key}-{part}" for part in range(parts)]


def describe_error(error: BaseException) -> str:
    """Return an exception in one line, with the end of a failed command's stderr if that was captured."""
    stderr = error.stderr if isinstance(error, subprocess.CalledProcessError) else None
    if isinstance(error, subprocess.CalledProcessError):  # its own text has the whole command line, with the value
        return f"a command exited with code {error.returncode} {' '.join(to_text(stderr or '').split())[-300:]}".strip()
    return " ".join(f"{type(error).__name__}: {error}".split())[:400]


class ProgramStore:
    """A store in any language: a child process that answers one JSON line for each method call."""

    ARGUMENTS: ClassVar[dict[str, tuple[str, ...]]] = {
        "put": ("key", "value"),
        "get": ("key",),
        "delete": ("key",),
        "put_many": ("pairs",),
        "append_many": ("values",),
    }

    def __init__(self, program: str, folder: str, settings: dict[str, Any]) -> None:
        self._process = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._id = 0
        signal.signal(signal.SIGTERM, self._shut_down)
        self._ask("open", {"folder": folder, "settings": settings})

    def _shut_down(self, number: int, _frame: object) -> None:
        """Give the program time to close its store at the end of its input. Otherwise that would race with the kill that follows."""
        assert self._process.stdin is not None
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            os.close(self._process.stdin.fileno())
            self._process.wait(CLOSE_LIMIT_S)
        os._exit(128 + number)

    def __getattr__(self, method: str) -> Callable[..., Any]:
        names = self.ARGUMENTS.get(method, ("value",))
        return lambda *values: self._ask(method, {names[at]: value for at, value in enumerate(values)})

    def _ask(self, do: str, fields: dict[str, Any]) -> Any:
        assert self._process.stdin is not None and self._process.stdout is not None
        self._id += 1
        answer = None
        try:
            self._process.stdin.write(json.dumps({"id": self._id, "do": do, **fields}).encode() + b"\n")
            self._process.stdin.flush()
            while (line := self._process.stdout.readline()) and (answer := _find_answer(line)) is None:
                print(f"not an answer, on the store's stdout: {line.decode(errors='replace').rstrip()}", file=sys.stderr, flush=True)
        except BrokenPipeError:
            pass
        if answer is None:
            sys.exit(f"error: the store's program exited with code {self._process.wait()} during `{do}`")
        if answer.get("id") != self._id or "ok" not in answer:
            raise RuntimeError(answer.get("fail") or answer.get("info") or f"the answer {line[:80]!a} has another id, or no result")
        return answer["ok"]


def _find_answer(line: bytes) -> dict[str, Any] | None:
    """Return the answer in a line, or None for a line that a library has logged. Text without a line break may precede an answer."""
    try:
        answer = json.loads(line[line.index(b"{") :].decode("latin-1"))
    except ValueError:
        return None
    return answer if "id" in answer and {"ok", "fail", "info"} & set(answer) else None


def open_store(config: dict[str, Any]) -> Any:
    """Load the user's file or start the user's program, and open the store."""
    if not config["class"]:
        return ProgramStore(config["file"], config["folder"], config["settings"])
    sys.path.append(os.path.dirname(config["file"]))  # last, since the file is often named after the library that it imports
    spec = importlib.util.spec_from_file_location("splitbrain_store", config["file"])
    assert spec is not None and spec.loader is not None
    module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return getattr(module, config["class"])(config["folder"], **config["settings"])


def sync_own_disk(folder: str) -> None:
    """Make durable what a killed predecessor left unsynced, if the folder is on a disk that can lose power.

    Otherwise clients could read a write that was never acknowledged, and a later power loss would take it back. Stores do not promise to
    prevent that, but it would look like a lost write.
    """
    parent = os.path.dirname(folder)  # a call in the data folder would be a crash point
    fd = os.open(parent if os.stat(parent).st_dev == os.stat(folder).st_dev else folder, os.O_RDONLY)
    try:
        if os.major(os.fstat(fd).st_dev) == LOOP_MAJOR:
            ctypes.CDLL(None).syncfs(fd)
    finally:
        os.close(fd)


def serve(operations: Operations, address: tuple[str, int]) -> None:
    """Answer requests for ever."""
    listener, selector = socket.create_server(address), selectors.DefaultSelector()
    selector.register(listener, selectors.EVENT_READ)
    while True:
        for key, _ in selector.select():
            if key.fileobj is listener:
                selector.register(listener.accept()[0], selectors.EVENT_READ, bytearray())
                continue
            connection: Any = key.fileobj
            try:
                data = connection.recv(1 << 16)
                key.data.extend(data)
                if data.endswith(b"\n"):  # a client has one request at a time
                    answer = operations.answer(json.loads(key.data), connection)
                    key.data.clear()
                    connection.sendall(json.dumps(answer).encode() + b"\n")
            except (OSError, ValueError):
                data = b""
            if not data:
                selector.unregister(connection)
                connection.close()
                operations.holder = None if operations.holder is connection else operations.holder


def main() -> None:
    """Open the store and serve it. If it cannot be opened, exit with its error as the last line."""
    with open(sys.argv[1]) as file:
        config = json.load(file)
    sys.path[:] = [folder for folder in sys.path if folder != os.path.dirname(os.path.realpath(__file__))]
    if os.getpid() == 1:  # in a container; Linux drops a signal for this process unless it has a handler
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
    sync_own_disk(config["folder"])
    try:
        store = open_store(config)
    except Exception as error:
        traceback.print_exc()
        print(f"error: the store cannot be opened: {describe_error(error)}", file=sys.stderr, flush=True)
        os._exit(1)  # the library's threads must not keep the process alive
    serve(Operations(store, config), tuple(config["address"]))


if __name__ == "__main__":
    main()
