"""Helpers for tests of a check without cached kernels: a history to check, and ways to wait for the compiler's process."""

import time
from pathlib import Path


def wait_until(condition):
    deadline = time.monotonic() + 120
    while not (value := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.02)
    return value


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def write_queue(path, count):
    """Write a history of a queue in which the last value is dequeued twice."""
    lines = [f"enq {i} {4 * i} {4 * i + 1}\ndeq {i} {4 * i + 2} {4 * i + 3}\n" for i in range(count)]
    path.write_text(f"# queue\n{''.join(lines)}deq {count - 1} {4 * count} {4 * count + 1}\n")
    return path
