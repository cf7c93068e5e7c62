"""Checking a run in progress, and stopping it at its first violation."""

import asyncio
import json
import os
import signal

import pytest

from splitbrain.harness.run.progress.early_check import _CheckerProcess, check_so_far
from testkit.harness.stored_runs import write_stored_run
from tests.harness.runs import find_only_run, read_phases, splitbrain

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


def test_history_prefix_is_checked_and_copied_incrementally(tmp_path):
    folder, copy = write_stored_run(tmp_path / "20260101T000000-x-abcdef", 2000), tmp_path / "copy"
    copy.mkdir()
    lines = (folder / "history.jsonl").read_bytes().splitlines(keepends=True)
    (folder / "history.jsonl").write_bytes(b"".join(lines[:1000]) + lines[1000][:20])
    assert not check_so_far(folder, copy).type
    (folder / "history.jsonl").write_bytes(b"".join(lines))
    proof = check_so_far(folder, copy)
    assert proof.type == "nonlinearizable" and 13 < proof.at_s < 16
    assert (copy / "history.jsonl").read_bytes() == b"".join(lines)


def test_no_violation_without_a_history(tmp_path):
    folder, copy = write_stored_run(tmp_path / "20260101T000000-x-abcdef", 10), tmp_path / "copy"
    copy.mkdir()
    (folder / "history.jsonl").unlink()
    assert not check_so_far(folder, copy).type


@pytest.mark.slow
def test_checker_process_is_reused_and_replaced_if_it_dies(tmp_path):
    folder, copy = write_stored_run(tmp_path / "20260101T000000-x-abcdef", 2000), tmp_path / "copy"
    copy.mkdir()

    async def ask():
        judge = _CheckerProcess(folder, copy)
        answers = [((await judge.ask()).type, judge.child) for _ in range(2)]
        os.kill(judge.child.pid, signal.SIGKILL)
        answers += [((await judge.ask()).type, judge.child) for _ in range(2)]
        last = judge.child
        judge.close()
        return answers, await last.wait()

    answers, code = asyncio.run(ask())
    assert [type_ for type_, _ in answers] == ["nonlinearizable", "nonlinearizable", "", "nonlinearizable"]
    assert answers[0][1] is answers[1][1] is not answers[3][1] and code == -signal.SIGKILL


@pytest.mark.slow
def test_load_stops_at_the_first_violation(tmp_path):
    lax = ["-o", "mode=lww", "-o", "r=1", "-o", "w=1", "--nemesis", "partition", "--interval", 2, "--seed", 11, "--healthy", 1]
    done = splitbrain("run", "quorum_store", *lax, "--time-limit", 60, "--stop-on-anomaly", "--store", tmp_path, "--json", timeout=55)
    results = json.loads(done.stdout)
    assert (done.returncode, results["valid"]) == (1, False), done.stderr
    assert any("stopped at its first violation" in note for note in results["notes"])
    assert read_phases(find_only_run(tmp_path))[-6:] == ["heal", "recover", "settle", "final", "down", "end"]
