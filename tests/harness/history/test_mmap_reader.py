"""A memory-mapped file gives the same history as a copy, and a change of its size while it is read is noticed."""

import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.harness import history as package
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history import mmap_reader, read
from splitbrain.harness.history.read import read_history

TOP = Path(__file__).resolve().parents[3]
LINE = '{"index":%d,"time":%d,"process":0,"type":"%s","f":"%s","value":%s}\n'
STEPS = [("invoke", "write", "%d"), ("ok", "write", "%d"), ("invoke", "read", "null"), ("ok", "read", "%d")]


def make_history_text(rounds):
    lines = [LINE % (4 * i + j, i, t, f, v.replace("%d", str(i))) for i in range(rounds) for j, (t, f, v) in enumerate(STEPS)]
    return "".join(lines)


@pytest.fixture
def ours(monkeypatch):
    monkeypatch.setattr(package, "own_process", True)
    monkeypatch.setattr(mmap_reader, "_install_sigbus_handler", lambda path: None)  # the SIGBUS handler would exit pytest


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "history.jsonl"
    path.write_text(make_history_text(8000))
    return path


@pytest.mark.slow
@pytest.mark.parametrize("change", ["", "crlf", "mark", "torn", "comment"])
def test_a_mapped_file_gives_the_same_history(ours, file, change, monkeypatch):
    text = file.read_text()
    changed = {"crlf": text.replace("\n", "\r\n"), "mark": "\ufeff" + text, "torn": text[:-9], "comment": "// mine\n" + text}
    file.write_bytes(changed.get(change, text).encode())
    history = read_history(file)
    monkeypatch.setattr(package, "own_process", False)
    copied = read_history(file)
    assert isinstance(getattr(history.table, "data", b""), bytes) is (change in ("mark", "comment"))
    assert list(history.ops) == list(copied.ops) and history.notes == copied.notes


def test_file_growing_during_read_gets_note(ours, file, monkeypatch):
    real = mmap_reader.read_mapped

    def slowly(*arguments):
        with file.open("a") as more:
            more.write('{"index":32000')
        return real(*arguments)

    monkeypatch.setattr(mmap_reader, "read_mapped", slowly)
    history = read_history(file)
    assert len(history) == 32_000 and "grew while it was read" in history.notes[0]


def test_a_file_that_gets_shorter_while_it_is_read_is_refused(file, monkeypatch):
    real = read.normalize_text
    monkeypatch.setattr(read, "normalize_text", lambda path, data: (file.write_text(make_history_text(10)), real(path, data))[1])
    with pytest.raises(HistoryError, match=r"was truncated while it was being read[^~]*copy it"):
        read_history(file)


@pytest.mark.costly
def test_truncating_mapped_file_exits_with_clear_error(file):
    program = f"""
import os, sys
from pathlib import Path
from splitbrain.harness import history
from splitbrain.harness.history.read import read_history
history.own_process = True
path = Path({str(file)!r})
read = read_history(path)
os.truncate(path, 10)
print(list(read.ops[20000:20002]))
"""
    ended = subprocess.run([sys.executable, "-P", "-c", program], cwd=TOP, capture_output=True, text=True, timeout=60)
    assert (ended.returncode, ended.stdout) == (254, "")
    assert "was truncated while it was being read. Nothing was checked." in ended.stderr and "hint: copy it" in ended.stderr
