"""Connections that are older than the relay, also on a kernel that cannot destroy sockets. The containers are network namespaces."""

import os
import shutil
import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("nft"), reason="needs nft, and root for a network namespace")

# Without CONFIG_INET_DIAG_DESTROY, as in Docker Desktop, `ss -K` succeeds, ends nothing and prints nothing.
SS_WITHOUT_KILL = '#!/bin/sh\ncase "$1" in -*K*) exit 0;; esac\nexec {ss} "$@"\n'
SERVER = """
import asyncio, os, socket, subprocess, types
from splitbrain.nemeses.agent.network.netns import in_netns
from splitbrain.nemeses.intercept.member import Member
from splitbrain.nemeses.intercept.traffic import Traffic
WEB, WORKER, BROWSER = "192.0.2.1", "192.0.2.2", "192.0.2.3"
subprocess.run(f'''set -e; mount -t tmpfs none /run; ip netns add peers; ip link add v0 type veth peer name v1 netns peers
    ip link set lo up; ip addr add {WEB}/24 dev v0; ip link set v0 up; ip -n peers link set v1 up
    ip -n peers addr add {WORKER}/24 dev v1; ip -n peers addr add {BROWSER}/24 dev v1''', shell=True, check=True)
def connect(source):
    with in_netns("/run/netns/peers"):
        return socket.create_connection((WEB, 80), 5, (source, 0))
async def greet(visit, client, connect):
    client[1].write(b"recorded")
async def main():
    server = socket.create_server((WEB, 80))
    facts = {"name": "web", "service": "web", "pid": os.getpid(), "addresses": [WEB]}
    web = Member(facts, "reject", Traffic(), lambda address: (address, address))
    web.table.set_members([WEB, WORKER])
    old = [connect(WORKER), connect(BROWSER)]
    accepted = [server.accept() for _ in old]
    print(*await web.intercept([80], [WEB, WORKER]))
    web.open_entrance(types.SimpleNamespace(direct=(), takes=lambda visit: True, serve=greet))
    web.end_visits([WEB, WORKER])
    for connection in old:
        try:
            connection.send(b"GET")
            connection.recv(1)
        except OSError as error:
            print(type(error).__name__)
    print((await asyncio.to_thread(connect(BROWSER).recv, 8)).decode())
asyncio.run(main())
"""


@pytest.mark.cluster
@pytest.mark.parametrize("can_destroy", [True, False])
def test_old_connections_are_noticed_and_cannot_bypass_the_relay(tmp_path, monkeypatch, can_destroy):
    if not can_destroy:
        (tmp_path / "ss").write_text(SS_WITHOUT_KILL.format(ss=shutil.which("ss")))
        (tmp_path / "ss").chmod(0o755)
        monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    done = subprocess.run(["unshare", "--net", "--mount", sys.executable, "-P", "-c", SERVER], capture_output=True, text=True, timeout=60)
    assert done.stdout.split() == ["192.0.2.2", "ConnectionResetError", "ConnectionResetError", "recorded"], done.stderr
