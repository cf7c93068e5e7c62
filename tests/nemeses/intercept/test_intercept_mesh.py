"""The relay's table in a pod whose own rules redirect every call to a sidecar, as a service mesh's do. The pod is a network namespace."""

import os
import subprocess
import sys

import pytest

from testkit.programs import needs_programs

pytestmark = [
    pytest.mark.slow,
    needs_programs("ip", "nft"),
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace"),
]

POD = """
import asyncio, os, socket, subprocess, sys
from splitbrain.nemeses.intercept import pods
from splitbrain.nemeses.intercept.traffic import Traffic
CALLEE, SIDECAR_MARK = "192.0.2.2", 1337
def run(command):
    subprocess.run(command, shell=True, check=True, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"})
run("ip link set lo up; ip link add v0 type veth peer name v1; ip addr add 192.0.2.1/24 dev v0; ip link set v0 up; ip link set v1 up")
if ports := sys.argv[1]:
    rule = f"meta mark != {SIDECAR_MARK} ip daddr {CALLEE} tcp dport {ports} redirect to :15001"
    run(f"nft 'table ip mesh {{ chain out {{ type nat hook output priority -100; {rule}; }}; }}'")
pods._open_network = lambda facts: os.open("/proc/self/ns/net", os.O_RDONLY)
async def main():
    sidecar = socket.create_server(("127.0.0.1", 15001))
    pod = pods.PodMember({"name": "web", "service": "web", "pid": 0, "addresses": ["192.0.2.1"]}, "reject", Traffic(), None)
    await pod.intercept_calls(lambda reader, writer: None)
    print(pod.find_proxy_ports([CALLEE]))
    if ports:
        try:
            await pod.connect(CALLEE, 80)
        except ConnectionRefusedError:
            print("refused", pod.table.read_diverted())
asyncio.run(main())
"""


@pytest.mark.parametrize(("ports", "printed"), [("", "[]"), ("1-65535", "[15001] refused [15001]"), ("80", "[] refused [15001]")])
def test_the_relays_connection_never_reaches_a_sidecar_which_is_named_instead(ports, printed):
    done = subprocess.run(["unshare", "--net", sys.executable, "-P", "-c", POD, ports], capture_output=True, text=True, timeout=60)
    assert " ".join(done.stdout.split()) == printed, done.stderr
