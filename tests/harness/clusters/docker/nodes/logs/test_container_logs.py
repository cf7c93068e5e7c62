"""Each line of a container gets into its log once, whether it was printed or written to a file. A folder stands for the container."""

import io
import math
import os
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.copies.start.evidence import quote_reason
from splitbrain.harness.clusters.docker.nodes.logs import probe
from splitbrain.harness.clusters.docker.nodes.logs.files import date_late_lines
from splitbrain.harness.clusters.docker.nodes.logs.output import LoggedStream
from splitbrain.harness.clusters.docker.nodes.logs.writer import LogWriter
from splitbrain.harness.core.secrets.masking import register_secrets

LOG = "/var/log/db.log"


class Container:
    def __init__(self, root):
        self.root, self.positions = root, {}
        (root / "proc/1/fd").mkdir(parents=True)
        (root / "proc/1/cwd").symlink_to("/data")

    def append(self, path, text):
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("a") as opened:
            opened.write(text)
        return file

    def read(self, since=1.0, search=True):
        news = probe.read_logs(str(self.root), probe.Request(["/srv/named"], self.positions, search, since))
        self.positions |= {path: position for path, (_, position) in news.items()}
        return sorted(line for text, _ in news.values() for line in text.splitlines())


@pytest.fixture
def container(tmp_path):
    return Container(tmp_path / "root")


def test_a_run_gets_only_its_own_whole_lines(container):
    container.append(LOG, "earlier run\n")
    assert container.read(since=None) == []
    container.append(LOG, "one\ntw")
    assert container.read() == ["one"]
    container.append(LOG, "o\n")
    assert container.read() == ["two"]
    assert container.read() == []


def test_a_file_is_followed_through_rotation_and_a_power_cut(container):
    file = container.append(LOG, "one\n")
    container.read()
    container.append(LOG, "two\n").rename(file.with_name("db-monday.log"))
    container.append(LOG, "three\nunsynced\n")
    assert container.read(search=False) == ["three", "two", "unsynced"]
    os.truncate(file, len("three\n"))
    assert container.read() == []
    container.append(LOG, "four\n")
    assert container.read() == ["four"]


@pytest.mark.parametrize("path", ["/data/log/postgresql-2027-01-02_120000.log", "/data/host.err", "/srv/named", "/opt/opened.out"])
def test_log_files_are_found(container, path):
    (container.root / "proc/1/fd/1").symlink_to("/opt/opened.out")
    container.append(path, "12:00:00 ready\n")
    assert container.read() == ["12:00:00 ready"]


def test_data_and_links_are_not_read(container, tmp_path):
    container.append("/data/000003.log", "12:00:00 row\n")
    container.append("/data/wal.log", "12:00:00 row\n")
    container.append("/data/store.log", "set a 1\n")
    container.append("/data/tc.log", "\x0012:00:00\n")
    (tmp_path / "named").write_text("12:00:00 outside\n")
    (container.root / "srv").symlink_to(tmp_path)
    (container.root / "data/link.log").symlink_to(tmp_path / "named")
    os.mkfifo(container.root / "data/pipe.log")
    assert container.read() == []


def test_the_next_process_is_told_from_the_last_in_any_time_zone():
    lines = [b"05:31:39.900 panic", b"its trace", b"05:31:41.500 starting", b"its banner"]
    assert [at for at, _ in date_late_lines(lines, 100.0, 103.0, 0.0)] == [100.0, 100.0, 101.5, 101.5]


def test_the_end_of_a_flood_is_kept():
    flood = b"line\n" * probe.MAX_READ_BYTES + b"reason"
    data, position = probe.read_new_lines(io.BytesIO(flood), probe.Position(), is_final=True)
    assert data.endswith(b"reason")
    assert len(data) < 2 * probe.MAX_READ_BYTES
    assert position.offset == len(flood)


def test_a_line_that_is_printed_and_filed_counts_once_and_stamps_ascend(tmp_path):
    writer = LogWriter(tmp_path / "log")
    writer.write([b"crash", b"crash"], 2.0)
    writer.write([b"crash", b"crash", b"detail"], 1.0, LOG)
    assert writer.list_lines(0, math.inf) == ["crash", "crash", "detail"]
    assert {line[:8] for line in (tmp_path / "log").read_text().splitlines()} == {"00:00:02"}


def test_the_engines_log_is_copied_once_and_its_parts_are_joined(tmp_path):
    register_secrets(["Made1Up"])
    parts = [(1, "earlier run\n"), (2, "cut in Mad"), (2, "e1Up\n"), (3, "no newline"), (4, "next start\n")]
    messages = [f"1970-01-01T00:00:0{second}.000000001Z {text}".encode() for second, text in parts]
    engine = SimpleNamespace(clock_ahead_s=0.0, api=SimpleNamespace(logs=lambda *_, **__: messages))
    writer = LogWriter(tmp_path / "log")
    stream = LoggedStream(engine, "db", False, writer, 1.5)
    stream.copy(follow=False)
    stream.copy(follow=False)
    assert writer.list_lines(0, math.inf) == ["cut in ***", "no newline", "next start"]


@pytest.mark.parametrize(
    "log",
    [
        ['2027-01-02 12:00:00 UTC [1] FATAL:  could not access file "absent": No such file', "LOG:  database system is shut down"],
        [f"2027-01-02 12:00:00 0 {line}" for line in ("[ERROR] unknown variable 'absent'", "[ERROR] Aborting", "[Note] Shutdown complete")],
        ["warning: could not raise a limit", "cannot open absent", "bye"],
        ["Error: Cannot find module 'absent'", "    at Module._load (node:internal/loader:922:27)", "", "Node.js v20.1.0"],
        ["*** FATAL CONFIG FILE ERROR (Redis 7.0.15) ***", "Reading the configuration file, at line 2", ">>> 'absent'", "Bad directive"],
        ["sh: 1: absent: not found"],
    ],
)
def test_the_reason_for_a_failed_start_is_quoted_once(log):
    assert quote_reason(log).count("absent") == 1


def test_no_line_is_dropped_if_the_engines_clock_is_behind(tmp_path):
    engine = SimpleNamespace(clock_ahead_s=-30.0, api=SimpleNamespace(logs=lambda *_, **__: [b"1970-01-01T00:00:05Z crash\n"]))
    LoggedStream(engine, "db", False, LogWriter(tmp_path / "log"), 34).copy(follow=False)
    assert (tmp_path / "log").read_text() == "00:00:35.000 crash\n"
