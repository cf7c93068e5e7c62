"""Tests a partition with real keepalived, whose heartbeats (VRRP) are multicast and whose address floats."""

import asyncio
import contextlib
import shutil
import subprocess

import pytest

from testkit.nemeses.lab import NET, Lab, needs_lab
from tests.nemeses.host_lab import Hosts
from tests.nemeses.links.link_paths import open_lab, shell

KEEPALIVED = shutil.which("keepalived") or shutil.which("keepalived", path="/usr/sbin")
pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_lab, pytest.mark.skipif(not KEEPALIVED, reason="needs keepalived")]
FLOATING = NET + "200"
CONFIGURATION = """vrrp_instance test {{
  state BACKUP
  version 3
  interface eth0
  virtual_router_id 51
  priority {priority}
  advert_int 0.2
  virtual_ipaddress {{
    {address}/32
  }}
}}
"""


@contextlib.contextmanager
def run_keepalived(lab, node, folder, priority):
    (folder / node).write_text(CONFIGURATION.format(priority=priority, address=FLOATING))
    files = [f"--use-file={folder / node}", f"--pid={folder / node}.pid", f"--vrrp_pid={folder / node}.vrrp"]
    argv = ["nsenter", "--net=" + lab.netns(node), KEEPALIVED, "--dont-fork", "--vrrp", "--no-syslog", "--log-console", *files]
    with subprocess.Popen(argv) as process:
        try:
            yield
        finally:
            process.terminate()


async def wait_for_masters(lab, *nodes):
    async with asyncio.timeout(20):
        while [node for node in ("n1", "n2") if FLOATING in shell(lab, node, "ip addr")] != list(nodes):
            await asyncio.sleep(0.05)


@pytest.mark.parametrize("kind", [Lab, Hosts])
async def test_backup_takes_over_during_a_partition_and_gives_way_after_it(kind, tmp_path):
    async with open_lab(kind) as lab:
        with run_keepalived(lab, "n1", tmp_path, 150), run_keepalived(lab, "n2", tmp_path, 100):
            await wait_for_masters(lab, "n1")
            assert (await lab.plane.cut("1", [("n1", "n2"), ("n2", "n1")]))["in_place"]
            await wait_for_masters(lab, "n1", "n2")
            found = await lab.plane.undo("1")
            assert found["in_place"] and found["exercised"] and "unverified" not in found, found
            await wait_for_masters(lab, "n1")
