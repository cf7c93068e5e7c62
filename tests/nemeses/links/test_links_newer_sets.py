"""Tests that our nft tables work in a namespace where a newer nft has made a set, on which nft 1.0.6 crashes."""

import socket
import struct
import subprocess
import sys

import pytest

from splitbrain.nemeses.agent.links import nft_elements
from splitbrain.nemeses.agent.network.netlink import attribute
from splitbrain.nemeses.agent.network.netns import in_netns
from splitbrain.nemeses.agent.network.nft import list_table_names
from testkit.nemeses.lab import NET, Lab, needs_lab
from tests.nemeses.host_lab import Hosts
from tests.nemeses.links.link_paths import measure_path, open_lab, open_socket, shell

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_lab]
NOTES = bytes.fromhex("00040200000003080004040000000100")  # what nft 1.1.3 attaches to `set s { type ipv4_addr; }`
RELAY_TABLE = f"""
import socket
from splitbrain.nemeses.intercept.firewall import Table
table = Table("", "splitbrain_intercept_test", "reject")
table.allow(["{NET}2", "{NET}3"])  # the lab's nodes keep calling each other
table.set_members(["{NET}1"])
table.allow(["192.0.2.0/24", "{NET}250", "198.51.100.7"])
print(flush=True)
input()
table.allow(["203.0.113.0/24"])
print(sorted(table.read_attempts()), flush=True)
"""


def add_newer_set(lab, node):
    shell(lab, node, "nft add table ip other")
    fields = {1: b"other\0", 2: b"s\0", 4: struct.pack(">I", 7), 5: struct.pack(">I", 4), 10: bytes(4), 13: NOTES}
    body = b"".join(attribute(kind, value) for kind, value in fields.items())
    messages = [(16, 0, 0, 10), (10 << 8 | 9, 0x404, socket.AF_INET, 0, body), (17, 0, 0, 10)]  # begin, new set, end
    with open_socket(lab, node, socket.AF_NETLINK, socket.SOCK_RAW, 12) as netlink:
        netlink.send(b"".join(nft_elements._message(*each) for each in messages))
        assert netlink.recv(4096)[16:20] == bytes(4)


def with_newer_set(kind, node):
    def build():
        lab = kind()
        add_newer_set(lab, node)
        return lab

    return build


@pytest.mark.parametrize(("kind", "node"), [(Lab, "home"), (Hosts, "n2")])
async def test_link_faults_and_dns_still_use_nft(kind, node):
    async with open_lab(with_newer_set(kind, node)) as lab:
        mechanisms = await lab.plane.mechanisms()
        assert mechanisms["links"].name.startswith("nft set") and mechanisms["dns"].works, mechanisms
        for inject in (lambda: lab.plane.cut("1", [("n1", "n2")]), lambda: lab.plane.shape("1", [("n1", "n2")], loss=1.0)):
            assert (await inject())["in_place"]
            assert measure_path(lab, "unicast", "n1", "n2", 1.2) is None  # for longer than a renewal
            found = await lab.plane.undo("1")
            assert found["in_place"] and found["exercised"], found
        await lab.plane.close()
        with in_netns(lab.netns(node)):
            assert list_table_names("bridge") == list_table_names("inet") == []
        await lab.plane.open()


def test_scenarios_table_blocks_and_goes_with_its_process():
    lab = Lab()
    try:
        shell(lab, "home", f"ip addr add {NET}250/24 dev lab0; ip addr add {NET}251/24 dev lab0")
        add_newer_set(lab, "home")
        argv = ["nsenter", "--net=" + lab.netns("home"), sys.executable, "-P", "-c", RELAY_TABLE]
        with open_socket(lab, "home") as server, subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as relay:
            server.bind(("", 7000))
            server.listen()

            def can_connect(address):
                with open_socket(lab, "n1") as client:
                    return not client.connect_ex((address, 7000))

            assert relay.stdout.readline() == "\n"
            assert can_connect(f"{NET}250") and not can_connect(f"{NET}251")
            assert relay.communicate("\n")[0] == f"[('{NET}1', '{NET}251', 7000)]\n"
            assert can_connect(f"{NET}251")
    finally:
        lab.close()
