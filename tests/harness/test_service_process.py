"""Tests telling an exit that the run caused from one that the service made on its own."""

import asyncio
import os

import pytest

from splitbrain.harness.clusters.service_process import ServiceProcess

pytestmark = pytest.mark.cluster


def wait_without_reaping(pid):
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


@pytest.mark.parametrize(("script", "ours", "code"), [("exit 3", False, 3), ("exec sleep 60", True, -9)])
def test_exit_just_before_a_kill_counts_as_unexpected(tmp_path, script, ours, code):
    seen = []

    async def whole():
        process = ServiceProcess(["/bin/sh", "-c", script], {}, str(tmp_path), "", tmp_path / "log", lambda ended: seen.append(ended))
        if not ours:  # it exits, and the event loop does not notice before the kill
            wait_without_reaping(process.pid)
        await process.kill()
        process.close()
        return process.expected

    assert asyncio.run(whole()) is ours
    assert seen == [code]
