"""Builds the file system calls that a tracer records, for tests of what a sweep learns and plans from them."""

from splitbrain.harness.core.protocols.points import Call, CallPattern, Hit

RUN_ID = "a1b2c3"
APPEND = ["write log", "fsync log"]


def make_call(line, time=0, **fields):
    """Turn a line such as "rename a b" into a call."""
    name, path, to = [*line.split(), ""][:3]
    return Call(**{"time": time, "node": "n1", "start": 1, "pid": 7, "thread": 7, "call": name, "path": path, "to": to} | fields)


def record(*lines, gap_ns=1):
    """Return the calls for these lines, `gap_ns` apart. A line may be a pair, whose second item has further fields of its call."""
    pairs = [(line, {}) if isinstance(line, str) else line for line in lines]
    return [make_call(line, number * gap_ns, **fields) for number, (line, fields) in enumerate(pairs)]


def make_pattern(line):
    """Turn a line into the pattern that is learned from its call. "" gives None."""
    if not line:
        return None
    name, *paths = line.split()
    return CallPattern(name, *(f"./{path.removeprefix('./')}" for path in paths))


def hit(name, path="log"):
    return Hit("key", "n1", 0, "before", name, path, to="", pid=1, thread=1, offset=0, size=0, result=None, previous=None)
