"""Log lines around an anomaly are found by their time, and selected by their relevance."""

import time

import pytest

from splitbrain.harness.check.timeline.log_evidence import MAX_QUOTE_LENGTH, select_relevant_lines
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.util.log_tail import quote_log
from splitbrain.harness.run.watchers.absent_node import LogReader
from splitbrain.harness.store.logs import MAX_READ_BYTES, LogLine, ServiceLines

S = 1_000_000_000
DISCARDED, PRIMARY, CRASHED, MEMBER = range(4)


def select_texts(*texts, nodes=(), most=4):
    return [
        wrote.text for wrote in select_relevant_lines([LogLine(at * S, f"n{at}", text) for at, text in enumerate(texts, 1)], nodes, most)
    ]


@pytest.mark.parametrize(
    ("line", "quoted"),
    [
        ("1:S 22 Dec 2026 12:04:40.675 * MASTER <-> REPLICA sync: Flushing old data", "MASTER <-> REPLICA sync: Flushing old data"),
        ("2026-12-22 12:04:26,328 [myid:2] - WARN  [Q:Learner@1] - Truncating log to get in sync with the leader 0x1", "Truncating log"),
        ("[2026-12-22 12:04:26,328] INFO [Log partition=x-0] Truncating 12 records to offset 7 (kafka.log.Log)", "Truncating 12 records"),
        ("raft2026/12/22 12:06:28 INFO: 710617982594faf5 became leader at term 3", "710617982594faf5 became leader at term 3"),
        ("candidate becomes leader", "candidate becomes leader"),
        ("2026-12-22 12:04:26.328 UTC [31] LOG:  received promote request", "received promote request"),
        ('{"level":"info","ts":"2026-12-22T12:04:26Z","msg":"8e9e05c5 became leader at term 3"}', "8e9e05c5 became leader at term 3"),
        ("panic: runtime error: index out of range", "panic: runtime error: index out of range"),
        ("2026-12-22 12:04 UTC [1] LOG:  server process (PID 41) was terminated by signal 9: Killed", "terminated by signal 9"),
        ("raft2026/12/22 12:06:29 WARN: 98 stepped down to follower since quorum is not active", "98 stepped down to follower"),
        ("1:S 22 Dec 2026 12:04:27.124 # Connection with master lost.", "Connection with master lost."),
    ],
)
def test_relevant_database_lines_are_quoted_without_timestamp(line, quoted):
    (text,) = select_texts("Ready to accept connections", line, "Background saving terminated with success")
    assert quoted in text and "12:04" not in text.replace(" 12:04 UTC", "") and len(text) <= MAX_QUOTE_LENGTH + 2


@pytest.mark.parametrize(
    "line",
    [
        "* Discarding previously cached master state.",
        "# Next failover delay: I will not start a failover before Tue Dec 22 12:04:32 2026",
        "* Before turning into a replica, using my own master parameters to synthesize a cached master with the new master",
        "* Removing the history file appendonly.aof.1.incr.aof in the background",
        "LOG:  checkpoint complete: wrote 3 buffers (0.0%); 0 WAL file(s) added, 0 removed, 0 recycled",
        "W | etcdserver: failed to send out heartbeat on time (exceeded the 100ms timeout for 5.2ms)",
        "I | rafthttp: started peer 9856ca81f6fbc303",
    ],
)
def test_harmless_lines_are_left_out(line):
    assert select_texts(line) == []


def test_one_line_per_kind_most_relevant_first():
    lines = ["connection with master lost", "became leader", "flushing old data", "n4 became leader", "panic: x", "full resync from master"]
    assert select_texts(*lines) == ["flushing old data", "became leader", "panic: x", "connection with master lost"]
    assert select_texts(*lines, nodes=["n4"], most=2) == ["flushing old data", "n4 became leader"]


def test_long_line_is_shortened_around_match():
    (text,) = select_texts(f"{'x' * 500} flushing old data {'y' * 500}")
    assert text.startswith("…") and "flushing old data" in text and text.endswith("…")


def write_log(folder, node, lines, since=12 * 3600):
    """Write a log with lines at these seconds after `since`, a second of the day."""
    (folder / node).mkdir(parents=True)
    stamps = (time.strftime("%H:%M:%S", time.gmtime((since + at) % 86400)) + f".{int(at * 1000) % 1000:03d}" for at, _ in lines)
    (folder / node / "service.log").write_text("".join(f"{stamp} {text}\n" for stamp, (_, text) in zip(stamps, lines)))


@pytest.mark.costly
@pytest.mark.parametrize("since", [12 * 3600, 86400 - 50])  # the second run goes on after midnight
def test_lines_are_found_by_arrival_time(tmp_path, since):
    lines = [(at / 100, f"line {at} {'x' * 30}") for at in range(20_000)]  # 1 MB
    for node in ("n1", "n2"):
        write_log(tmp_path, node, lines, since)
    events = [{"event": "start", "time": 0, "wall_ns": (20_000 * 86400 + since) * S}, {"event": "phase", "phase": "end", "time": 200 * S}]
    found = list(ServiceLines(tmp_path, Events(events)).between(120 * S, 120 * S + S // 20))
    assert [(line.node, line.text.split()[1]) for line in found] == [(n, str(at)) for n in ("n1", "n2") for at in range(12_000, 12_006)]
    assert found[0].time == 120 * S


def test_no_reader_of_a_log_quotes_its_colours(tmp_path):
    write_log(tmp_path, "n1", [(1, "\x1b[31m[error] refused\x1b[0m")])
    lines = ServiceLines(tmp_path, Events([{"event": "start", "time": 0, "wall_ns": 12 * 3600 * S}]))
    assert [line.text for line in (*lines.between(0, 9 * S), *lines.read_node("n1", 0, 9 * S))] == ["[error] refused"] * 2
    assert LogReader(tmp_path / "n1" / "service.log").read() == ["[error] refused"]
    assert quote_log(tmp_path, "n1").endswith('"[error] refused"')


def test_lines_without_time_are_skipped_and_reading_is_bounded(tmp_path):
    write_log(tmp_path, "n1", [(1, "one"), (2, "two"), (3, "three")])
    with (tmp_path / "n1" / "service.log").open("ab") as file:
        file.write(b"no time\n" + b"\xff" * 200_000 + b"\n12:00:04.000 four\n12:0")
    start = {"event": "start", "time": 0, "wall_ns": 12 * 3600 * S}
    assert [line.text for line in ServiceLines(tmp_path, Events([start])).between(2 * S, 9 * S)] == ["two", "three", "four"]
    # in a run of a day or more, times of day are ambiguous
    assert not list(ServiceLines(tmp_path, Events([start, {"event": "phase", "phase": "end", "time": 86400 * S}])).between(0, 9 * S))
    assert not list(ServiceLines(tmp_path, Events([])).between(0, 9 * S))
    lines = ServiceLines(tmp_path, Events([start]))
    lines._budgets = dict.fromkeys(lines._budgets, 20)
    assert len(list(lines.between(0, 9 * S))) < 3 < MAX_READ_BYTES
