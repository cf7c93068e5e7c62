"""Tests telling an exit that the run caused from one that the service made on its own."""

import asyncio
import os
import subprocess
import sys

import pytest

from splitbrain.harness.clusters.local.cluster import _agent_program
from splitbrain.harness.clusters.local.service_process import ServiceProcess, enter_netns, node_processes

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


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
def test_agent_in_a_nodes_network_namespace_is_not_one_of_its_processes():
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with subprocess.Popen(["unshare", "--net", sys.executable, "-uc", "print(); input()"], **pipes) as node:
        node.stdout.readline()
        netns = f"/proc/{node.pid}/ns/net"
        with subprocess.Popen([*_agent_program(), "of", "visitor"], preexec_fn=lambda: enter_netns(netns), **pipes) as agent:
            agent.stdin.write(b'{"id": 1, "do": "traces"}\n')
            agent.stdin.flush()
            assert agent.stdout.readline() and node_processes(node.pid, netns) == [node.pid]
