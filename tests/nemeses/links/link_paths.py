"""The paths besides plain unicast on which nodes of the lab can talk, and variants of the lab that have them."""

import contextlib
import itertools
import os
import select
import socket
import subprocess
import time

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.nemeses.agent.network.netns import in_netns
from testkit.nemeses.lab import NET, Lab, without_nft

HOST, PUBLISHED_PORT, RAW_TYPE = NET + "254", 7001, 0x88B5  # the EtherType is for local experiments
IP_PATHS = ("multicast", "broadcast", "subnet broadcast", "multicast6", "to added", "from added", "to added6")
PATHS = (*IP_PATHS, "not IP")
_ports = itertools.count(7100)


class PublishingLab(Lab):
    """A lab whose bridge has an address, on which n2 publishes a UDP and a TCP port."""

    def _build(self):
        super()._build()
        self._home(f"ip addr add {HOST}/24 dev lab0")

    async def place(self, node):
        published = [("0.0.0.0", protocol, PUBLISHED_PORT) for protocol in ("udp", "tcp") if node == "n2"]
        return (await super().place(node))._replace(published=published)


class LabWithoutNft(PublishingLab):
    """A lab whose agent blocks links with routing rules, and intercepts with tc filters."""

    def agent_argv(self, python=None):
        return without_nft(self)


@contextlib.asynccontextmanager
async def open_lab(kind):
    """Yield a lab with its fault backend as `plane`."""
    lab = kind()
    lab.plane = AgentBackend(lab, lambda event: None, lambda line: None)
    try:
        await lab.plane.open()
        yield lab
        assert (await lab.plane.heal())["healed"]
    finally:
        await lab.plane.close()
        lab.close()


def shell(lab, node, script):
    return subprocess.run(["nsenter", "--net=" + lab.netns(node), "sh", "-ec", script], check=True, capture_output=True, text=True).stdout


def add_addresses(lab, node):
    """Give a node an IPv4 and an IPv6 address of which the harness knows nothing."""
    shell(lab, node, f"ip addr add {NET}10{node[1:]}/32 dev eth0; ip addr add fd77::10{node[1:]}/128 dev eth0 nodad preferred_lft 0")


def replace_namespace(lab, node):
    """Give a node a new namespace and veth pair with the same addresses, as a container's restart does. Its service stays down."""
    i = node[1:]
    lab._home(f"ip link del lab{i}")
    for process in (lab.services[node], lab.holders.pop(node)):
        process.kill()
        process.wait()
    pid = lab._hold(node, "nsenter", "--net=" + lab.netns("home"), "unshare", "--net")
    lab._home(f"ip link add lab{i} type veth peer name eth0 netns {pid}; ip link set lab{i} master lab0 up")
    shell(lab, node, f"ip link set lo up; ip addr add {NET}{i}/24 dev eth0; ip addr add fd77::{i}/64 dev eth0 nodad; ip link set eth0 up")


def open_socket(lab, node, *kind):
    with in_netns(lab.netns(node)):
        return socket.socket(*kind)


def measure_path(lab, path, source, destination, wait_s=2.0):
    """Send on a path until something arrives. Return the seconds that it took, or None if nothing has arrived after `wait_s`."""
    a, b, port = source[1:], destination[1:], next(_ports)
    own, peer = {
        "unicast": (NET + a, NET + b),
        "multicast": (NET + a, "224.0.0.1"),
        "broadcast": (NET + a, "255.255.255.255"),
        "subnet broadcast": (NET + a, NET + "255"),
        "multicast6": (f"fd77::{a}", "ff02::1"),
        "to added": (NET + a, f"{NET}10{b}"),
        "from added": (f"{NET}10{a}", NET + b),
        "to added6": (f"fd77::{a}", f"fd77::10{b}"),
        "not IP": ("", ""),
    }[path]
    family = socket.AF_INET6 if ":" in own else socket.AF_INET
    kind = (family, socket.SOCK_DGRAM) if own else (socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(RAW_TYPE))
    with open_socket(lab, source, *kind) as sender, open_socket(lab, destination, *kind) as receiver:
        if not own:
            return measure(sender, ("eth0", RAW_TYPE, 0, 0, b"\xff" * 6), receiver, wait_s)
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        sender.bind((own, 0))
        receiver.bind(("", port))
        return measure(sender, (peer, port), receiver, wait_s)


def measure_published(lab, caller, answer=False, wait_s=2.0):
    """Like `measure_path`, from a node to n2's published port on the host, or with `answer` from that port to the node."""
    kind = (socket.AF_INET, socket.SOCK_DGRAM)
    with open_socket(lab, caller, *kind) as node, open_socket(lab, "home", *kind) as proxy:
        node.bind((NET + caller[1:], 0))
        proxy.bind((HOST, PUBLISHED_PORT))
        sender, receiver = (proxy, node) if answer else (node, proxy)
        return measure(sender, receiver.getsockname(), receiver, wait_s)


def measure(sender, address, receiver, wait_s):
    sent, deadline = {}, time.monotonic() + wait_s
    while time.monotonic() < deadline:
        data = os.urandom(48)
        sent[data] = time.monotonic()
        sender.sendto(data, address)
        if select.select([receiver], [], [], 0.02)[0] and (data := receiver.recv(48)) in sent:
            return time.monotonic() - sent[data]
    return None
