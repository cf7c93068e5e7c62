"""Tests whole sweeps of crash points, and the repeats of what they find, through the command line."""

import contextlib
import json
import os
import shlex
import signal
from pathlib import Path

import pytest

from testkit.nemeses.disk_lab import needs_disks
from testkit.programs import needs_programs
from tests.harness.runs import find_marked_pids, splitbrain, start_command, wait_until_false
from tests.harness.sweeps.crashes.sweeps import EXAMPLES, IN_PLACE, RENAMING, list_arguments, make_log, sweep
from tests.nemeses.docker_marks import DOCKER

SYNCED_IN_PLACE = "import os" + IN_PLACE.replace(
    "(self.folder / key).write_text(value)", "file = open(self.folder / key, 'w'); file.write(value); file.flush(); os.fsync(file)"
)
STALE_FILE = RENAMING.replace(
    "(new := self.folder / 'new').write_text", "(new := self.folder / 'new').touch(exist_ok=False); new.write_text"
)
COMMAND = "import subprocess" + IN_PLACE.replace(
    "(self.folder / key).write_text(value)",
    """subprocess.run(["sh", "-c", "cat > new; rm -f $0; mv new $0", key], input=value, text=True, cwd=self.folder, check=True)""",
)
MAPPED = """
import mmap, os
class Store:
    survives = "kill"
    def __init__(self, folder):
        fd = os.open(f"{folder}/log", os.O_CREAT | os.O_RDWR)
        os.posix_fallocate(fd, 0, 1 << 26)
        self.map = mmap.mmap(fd, 1 << 26)
        self.map.seek(self.map.find(b"\\0"))
    def append(self, value):
        self.map.write(f"{value}\\n".encode())
    def values(self):
        return self.map[: self.map.tell()].splitlines()
"""
TRACED = f"""{RENAMING}
import ctypes, os, signal
if child := os.fork():
    os._exit(os.waitpid(child, 0)[1] > 0)
ctypes.CDLL(None).ptrace(0, 0, 0, 0)
"""
QUEUE = """
import sqlite3
class Store:
    survives = "kill"
    def __init__(self, folder):
        self.db = sqlite3.connect(f"{folder}/db", isolation_level=None)
        self.db.execute("pragma synchronous = off")
        self.db.execute("create table if not exists q (value)")
    def enqueue(self, value):
        self.db.execute("insert into q values (?)", (value,))
    def dequeue(self):
        return self.db.execute("select (select value from q order by rowid)").fetchone()[0]
    def ack(self, value):
        self.db.execute("delete from q where value = ?", (value,))
"""


def is_tracer(pid):
    with contextlib.suppress(OSError):
        command = Path(f"/proc/{pid}/cmdline").read_bytes()
        return b"\0trace\0" in command and b"heartbeat.py" not in command


@pytest.mark.slow
@pytest.mark.cluster
@needs_disks
@pytest.mark.parametrize(
    ("store", "faults", "summary"),
    [
        ("rename.py:Broken", "power", "power cut between two operations"),
        ("directory.py:Broken", "power", "power cut between two operations"),
        ("append.py:Broken", "torn", "power cut with a torn write after write of `log`, before fsync of `log`"),
        ("fsync_error.py:Broken", "io_error", "EIO from fsync of"),
    ],
)
def test_classic_mistake_is_found_and_confirmed(tmp_path, store, faults, summary):
    result = sweep(tmp_path, f"{EXAMPLES}/{store}", "--nemesis", faults, "--stop-on-anomaly")
    [finding] = result["findings"]
    assert result["valid"] is False and finding["confirmed"] and finding["summary"].startswith(summary)
    assert "possible on ext4" in finding["state"]


@pytest.mark.slow
@pytest.mark.cluster
@needs_disks
def test_corrected_store_survives_every_fault_at_every_point(tmp_path):
    result = sweep(tmp_path, f"{EXAMPLES}/fsync_error.py:Fixed")
    assert result["valid"] is True and result["coverage"]["cases_tried"] == result["coverage"]["cases"]
    assert result["points"]["after write of `tmp`, before fsync of `tmp`"] == ["kill", "lost", "journal", "torn", "reordered", "eio"]


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize(
    ("store", "summary"),
    [
        (SYNCED_IN_PLACE, "kill after truncating open of `*-set-*`, before write of `*-set-*`"),
        (COMMAND, "kill before rename of `new` to `*-set-*`"),
        (make_log(compaction="self.rewrite()"), "kill after truncate of `log`, before write of `log`, during compact"),
        (make_log(opening="self.rewrite()"), "kill after truncate of `log`, before write of `log`, during "),
        (make_log(opening="was_busy and self.rewrite()"), "kill after truncate of `log`, before write of `log`, during recovery"),
    ],
    ids=["open truncates", "command", "compaction", "start-up", "recovery"],
)
def test_window_that_a_kill_must_hit_is_found(tmp_path, store, summary):
    [finding] = sweep(tmp_path, store, "--stop-on-anomaly")["findings"]
    assert finding["confirmed"] and finding["anomaly"] == "lost-write" and finding["summary"].startswith(summary)


@pytest.mark.slow
@pytest.mark.cluster
@needs_disks
def test_ignored_write_error_is_found(tmp_path):
    [finding] = sweep(tmp_path, make_log(survives="power"), "--nemesis", "enospc", "--stop-on-anomaly")["findings"]
    assert finding["confirmed"] and finding["summary"].startswith("ENOSPC from write of `log`")
    assert "possible on ext4, when the disk is full" in finding["state"]


@pytest.mark.slow
@pytest.mark.cluster
def test_store_that_takes_no_writes_after_a_crash_is_unknown(tmp_path):
    result = sweep(tmp_path, STALE_FILE)
    assert result["valid"] == "unknown" and "no write succeeded after the restart; the last error was" in result["reason"]
    assert "File exists" in result["reason"] and "the check was inconclusive after" in result["reason"]


@pytest.mark.slow
@pytest.mark.cluster
@needs_programs("node")
@pytest.mark.parametrize("is_atomic", [True, False])
def test_store_in_another_language_is_swept(tmp_path, is_atomic):
    rename = "fs.renameSync("
    source = (EXAMPLES / "files.js").read_text()
    (store := tmp_path / "files.js").write_text(
        source if is_atomic else source.replace(rename, f"fs.rmSync(`${{folder}}/${{key}}`, {{force: true}}); {rename}")
    )
    store.chmod(0o755)
    result = sweep(tmp_path, str(store), "--stop-on-anomaly")
    assert result["valid"] is is_atomic
    assert [each["summary"].partition(" of ")[0] for each in result["findings"]] == ([] if is_atomic else ["kill after unlink"])


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.timing
@needs_programs("redis-server")
@pytest.mark.parametrize(("persistence", "valid"), [("aof-always", True), ("none", False)])
def test_server_is_swept_and_its_options_excuse_no_loss(tmp_path, persistence, valid):
    options = ["-o", "topology=single", "-o", f"persistence={persistence}", "--nemesis", "kill", "--stop-on-anomaly"]
    result = json.loads(splitbrain("search", "redis", "--crash-points", *options, "--store", tmp_path, "--json", timeout=280).stdout)
    assert result["valid"] == valid, result["reason"]
    assert any("-o persistence=aof-always" in note for note in result["notes"]) != valid


@pytest.mark.parametrize("cluster", [pytest.param("docker", marks=[*DOCKER, pytest.mark.long])])
def test_sweep_in_a_container_finds_and_confirms(tmp_path, cluster):
    result = sweep(tmp_path, make_log(opening="self.rewrite()"), "--cluster", cluster, "--stop-on-anomaly")
    assert result["valid"] is False and result["findings"][0]["summary"].startswith("kill after truncate of `log`")


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.cluster
def test_sweep_is_a_run_like_any_other(tmp_path, splitbrain_run):
    (tmp_path / "store.py").write_text(IN_PLACE)
    settings = {"options": {"store": tmp_path / "store.py"}, "store": tmp_path / "runs", "junit": tmp_path / "junit.xml"}
    judged, latest = splitbrain_run("embedded", crash_points=True, stop_on_anomaly=True, **settings), tmp_path / "runs" / "latest"
    assert judged.results.broken == ["lost-write"] and latest.resolve() == judged.folder
    assert 'name="embedded set (crash points)"' in (tmp_path / "junit.xml").read_text()
    assert all(
        "kill after truncating open" in (latest / name).read_text() for name in ("report.txt", "report.md", "report.html", "results.json")
    )
    repeated = splitbrain("run", latest, "--repeat", 1)
    assert repeated.returncode == 1 and "in 1 of 1 runs" in repeated.stdout


@pytest.mark.slow
@pytest.mark.cluster
def test_fix_that_removes_the_point_is_shown_by_the_hinted_sweep_and_another_load_is_no_fix(tmp_path):
    [finding] = sweep(tmp_path, IN_PLACE, "--stop-on-anomaly")["findings"]
    assert finding["summary"].startswith("kill after truncating open of `*-set-*`, before write of `*-set-*`")
    (tmp_path / "fixed.py").write_text(RENAMING)
    after = splitbrain("run", finding["run"], "-o", f"store={tmp_path / 'fixed.py'}", "--repeat", 1)
    assert after.returncode == 2
    hinted = splitbrain(*shlex.split(after.stdout.partition("sweep again: splitbrain ")[2].splitlines()[0]), cwd=tmp_path)
    assert hinted.returncode == 0 and hinted.stdout.startswith("VALID"), hinted.stdout + hinted.stderr

    other_load = splitbrain("run", finding["run"], "-o", "value_size=100", "-o", "python=python3", "--repeat", 1, "--json")
    series = json.loads(other_load.stdout)["series"]
    assert (series["system_changes"], series["test_changes"]) == (["-o python=python3"], ["-o value_size=100"])


@pytest.mark.slow
@pytest.mark.cluster
@needs_disks
def test_finding_repeats_and_its_fix_becomes_believable(tmp_path):
    [finding] = sweep(tmp_path, f"{EXAMPLES}/directory.py:Broken", "--nemesis", "lost", "--stop-on-anomaly")["findings"]
    before = splitbrain("run", finding["run"], "--repeat", 3)
    assert before.returncode == 1 and "in 3 of 3 runs" in before.stdout and "--repeat 3" in before.stdout
    fix = ["run", finding["run"], "-o", f"store={EXAMPLES}/directory.py:Fixed", "--repeat"]
    assert splitbrain(*fix, 1).returncode == 2
    after = splitbrain(*fix, 3)
    assert after.returncode == 0 and "a fix is believable at 95 %" in after.stdout, after.stdout + after.stderr


@pytest.mark.slow
@pytest.mark.cluster
def test_empty_dequeues_do_not_end_the_load_and_more_nodes_get_a_warning(tmp_path):
    done = splitbrain(*list_arguments(tmp_path, QUEUE, "--workload", "ack-queue", "--nodes", 3))
    assert done.returncode == 0, done.stdout
    assert done.stderr.startswith("warning: --nodes 3 is ignored, since embedded has 1 node")


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize(
    ("store", "reason"), [(MAPPED, "mmap and io_uring are not seen"), (TRACED, "it is traced already")], ids=["mmap", "traced"]
)
def test_store_that_cannot_be_crashed_at_its_writes_is_unknown(tmp_path, store, reason):
    result = sweep(tmp_path, store)
    assert result["valid"] == "unknown" and reason in result["reason"]


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.timing
def test_death_of_the_tracer_gives_unknown_and_leaves_nothing(tmp_path):
    marker = f"SWEEP_TEST={tmp_path}"
    harness = start_command(*list_arguments(tmp_path, QUEUE, "--workload", "ack-queue"), env={"SWEEP_TEST": str(tmp_path)})
    try:
        assert harness.stderr.readline().startswith("learned")
        [tracer] = [pid for pid in find_marked_pids(marker) if is_tracer(pid)]
        os.kill(tracer, signal.SIGKILL)
        output, errors = harness.communicate(timeout=100)
    finally:
        harness.kill()
    assert harness.returncode == 2 and output.startswith("UNKNOWN") and "tracer" in output and "Traceback" not in errors
    assert wait_until_false(lambda: find_marked_pids(marker), 10)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--nemesis", "partition"], "has no fault 'partition'"),
        (["--nemesis", "power"], "promises to survive only a kill"),
        (["--jobs", "2"], "--jobs does not apply"),
        (["--cluster", "kubernetes"], "cannot use a running system"),
        (["--cluster", "ssh"], "cannot use a running system"),
    ],
)
def test_bad_input_is_one_sentence_and_a_hint(tmp_path, options, message):
    done = splitbrain(*list_arguments(tmp_path, IN_PLACE, *options))
    error, hint = done.stderr.splitlines()
    assert done.returncode == 254 and message in error and hint.startswith("hint: ") and not (tmp_path / "runs").exists()
