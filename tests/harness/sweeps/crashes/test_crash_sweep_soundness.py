"""A sweep finds each planted bug, passes correct stores, and says what its verdict covers. `./dev bench crash_bugs` tries ten seeds."""

import json
import signal
import subprocess
import tarfile
from pathlib import Path

import pytest

from testkit.crash_stores import PLANTED, locate_store
from testkit.nemeses.disk_lab import needs_disks
from testkit.programs import needs_programs
from tests.harness.runs import build_command, splitbrain, start_command
from tests.harness.sweeps.crashes.sweeps import EXAMPLES, RENAMING, list_arguments, make_log, sweep

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

# The others are of kinds that test_crash_sweep_runs.py has.
KINDS = ["Relink", "UnlinksFirst", "LooseBatch", "UnsyncedDelete", "UnsyncedRecovery", "TornSyncWrite", "Head", "Mapped"]
KINDS += ["UnsyncedUndoLog", "IgnoresShortWrite", "KeepsPartialRecord", "RepeatsSync"]
KINDS += ["SplitRecord", "NewestFirst", "NewestFirstUnderLoad", "DropsUndoLogFirst", "UnsyncedRollback"]
KINDS += ["StaleTemporary", "StaleTemporaryUnderLoad", "MergesTornTail", "StaleDescriptor", "ForgetsDirty"]
KINDS += ["TornHeader", "TornTableHeader", "TornTrailer", "ForgetsTurn", "TrustsTornVersion"]
KINDS += ["GrownHeader", "ShardedHeader", "TrustsFooter", "ForgetsSyncTurn", "ForgetsCheckpoint"]
RESTARTED = ", for the first time after a restart"
RING = f"""{RENAMING}
import ctypes
ctypes.CDLL(None).syscall(425, 1, bytes(8) + bytes([2]) + bytes(111))
"""


@pytest.mark.parametrize("name", [name if PLANTED[name][0] == "kill" else pytest.param(name, marks=needs_disks) for name in KINDS])
def test_planted_bug_is_found(tmp_path, name):
    faults, summary = PLANTED[name]
    result = sweep(tmp_path, locate_store(name), "--nemesis", faults, "--stop-on-anomaly")
    [finding] = result["findings"]
    assert result["valid"] is False and finding["summary"].startswith(summary)
    assert faults == "kill" or "possible on ext4 with its default options" in finding["state"]


@pytest.mark.parametrize("name", ["Lazy", "TemporaryName"])
def test_unusual_store_is_valid(tmp_path, name):
    result = sweep(tmp_path, locate_store(name))
    repeats = [point.removesuffix(RESTARTED) for point in result["points"] if point.endswith(RESTARTED)]
    assert result["valid"] is True and result["coverage"]["points"] - len(repeats) < 15
    assert len(repeats) <= 2 and set(repeats) <= set(result["points"])


@needs_disks
def test_store_that_writes_dropped_data_again_is_valid(tmp_path):
    result = sweep(tmp_path, locate_store("RepeatsSyncFixed"), "--nemesis", "dropped")
    assert result["valid"] is True and result["covered"]["faults"] == {"dropped": 2}


@needs_disks
def test_store_with_encoded_values_is_valid_with_a_note(tmp_path):
    result = sweep(tmp_path, locate_store("Base64Log"), "--nemesis", "torn")
    assert result["valid"] is True and any("inside a header in `log` comes only by chance" in note for note in result["notes"])


@needs_programs("node")
def test_log_line_on_stdout_is_no_finding(tmp_path):
    noisy = 'open: (request) => void (console.log("recovered {all}"), process.stdout.write("ok "), folder = request.folder),'
    source = (EXAMPLES / "files.js").read_text()
    (store := tmp_path / "files.js").write_text(source.replace("open: (request) => void (folder = request.folder),", noisy))
    store.chmod(0o755)
    assert sweep(tmp_path, str(store))["valid"] is True
    assert "recovered {all}" in next(tmp_path.glob("runs/latest/latest/logs/n1/service.log")).read_text()


def test_valid_after_kills_alone_says_what_it_covered(tmp_path):
    done = splitbrain(*list_arguments(tmp_path, locate_store("Durable"), "--nemesis", "kill"))
    text = " ".join(done.stdout.split())
    assert done.returncode == 0 and "--nemesis left out power, io_error, which the system also promises to survive" in text
    assert "keys were overwritten, and no key was deleted" in text and "in 0, the fault had discarded some writes" in text


@needs_programs("unshare")
def test_store_that_promises_more_is_not_valid_without_root(tmp_path):
    command = build_command(*list_arguments(tmp_path, locate_store("UnsyncedFolder"), "--json"))
    done = subprocess.run(["unshare", "--user", "--map-user=1000", "--map-group=1000", *command], capture_output=True, text=True)
    result = json.loads(done.stdout)
    assert result["valid"] == "unknown" and result["reason"].startswith("power and io_error could not be tried")
    assert "run as root" in result["reason"] and list(result["covered"]["faults"]) == ["kill"]


def test_store_with_a_ring_is_unknown(tmp_path):
    result = sweep(tmp_path, RING)
    assert result["valid"] == "unknown" and "uses io_uring, which cannot be traced" in result["reason"]


@needs_disks
def test_finding_is_confirmed_at_once_and_keeps_its_scene(tmp_path):
    harness = start_command(*list_arguments(tmp_path, locate_store("Head"), "--nemesis", "reordered,io_error", "--json"))
    try:
        assert any(line.startswith("confirmed: ") for line in harness.stderr)
        harness.send_signal(signal.SIGINT)
        result = json.loads(harness.communicate(timeout=100)[0])
    finally:
        harness.kill()
    run = Path(result["findings"][0]["run"])
    assert result["valid"] is False
    with tarfile.open(run / "crashed.tar.gz") as archive:
        assert int.from_bytes(archive.extractfile("head").read(), "little") > archive.getmember("data").size - 4096
    details = " ".join(splitbrain("show", result["path"], "--details").stdout.split())
    assert "lost │ write of data" in details and "survived │ write of head, 8 bytes at 0 ╪═ the fault not run │ fsync of data" in details
    assert "<td>write of head, 8 bytes at 0</td>" in Path(result["path"], "report.html").read_text()


def test_full_evidence_begins_with_the_finding(tmp_path):
    store = make_log(opening="self.restarted = os.path.getsize(self.path)").replace(
        "return open", "return self.restarted and os._exit(1) or open"
    )
    finding = sweep(tmp_path, store, "--stop-on-anomaly")["findings"][0]
    assert "unexpected-exit" in splitbrain("explain", finding["run"]).stdout.partition("── 1 of")[2].partition("── 2 of")[0]


@needs_disks
def test_replicas_hide_a_missing_sync_until_all_lose_power(tmp_path):
    options = ["-o", "mode=lww", "-o", "w=3", "-o", "r=3", "-o", "fsync=never", "--nodes", 3, "--nemesis", "lost", "--stop-on-anomaly"]
    result = json.loads(splitbrain("search", "quorum_store", "--crash-points", *options, "--store", tmp_path, "--json", timeout=280).stdout)
    [finding] = result["findings"]
    assert finding["confirmed"] and finding["summary"].startswith("power cut between two operations, hitting all nodes")
    assert result["points"]["between two operations"] == ["lost"]
