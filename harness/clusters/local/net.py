"""Creates the network of a local run: a bridge, and for each node a network namespace with one address on it.

Each node has its own address, as on a separate machine, so its links can be blocked like real ones. The code uses pyroute2 and does not
need the `ip` program. It switches between network namespaces, so it runs as a separate process inside the sandbox:

    python -I -m splitbrain.harness.clusters.local.net FOLDER BRIDGE NETWORK NODE...

This creates the file FOLDER/NODE for each node's namespace.
"""

from __future__ import annotations

import ipaddress
import os
import sys
from pathlib import Path

from splitbrain.harness.clusters.local.sandbox import CLONE_NEWNET, call_libc

MS_BIND = 4096
NETWORK = "198.18.0.0/24"  # reserved for network tests (RFC 2544), and invisible outside the sandbox
HOST_OFFSET = 10  # n1 has .11


def node_address(index: int, network: str = NETWORK) -> str:
    """Return the address of the node with this index."""
    return str(ipaddress.ip_network(network)[HOST_OFFSET + 1 + index])


def make_network(folder: Path, bridge: str, network: str, nodes: list[str]) -> None:
    """Create the network in the caller's network namespace. Raise OSError if Linux refuses."""
    from pyroute2 import IPRoute

    own_namespace = os.open("/proc/self/ns/net", os.O_RDONLY)
    # The namespace files live on a private tmpfs, so they disappear with the sandbox.
    call_libc("mount", b"tmpfs", os.fsencode(folder), b"tmpfs", 0, b"size=64k")
    prefix = ipaddress.ip_network(network).prefixlen
    with IPRoute() as sandbox_netlink:
        # Bring up loopback (always interface 1), then the bridge. Its address (.1) lets the harness reach the nodes.
        sandbox_netlink.link("set", index=1, state="up")
        sandbox_netlink.link("add", ifname=bridge, kind="bridge", br_mcast_snooping=0)
        bridge_index = sandbox_netlink.link_lookup(ifname=bridge)[0]
        sandbox_netlink.addr("add", index=bridge_index, address=str(ipaddress.ip_network(network)[1]), prefixlen=prefix)
        sandbox_netlink.link("set", index=bridge_index, state="up")
        for node_index, node in enumerate(nodes):
            namespace_file = folder / node
            namespace_file.touch()
            # Create a namespace, keep it alive by bind-mounting it on a file, and go back.
            call_libc("unshare", CLONE_NEWNET)
            call_libc("mount", b"/proc/self/ns/net", os.fsencode(namespace_file), None, MS_BIND, None)
            call_libc("setns", own_namespace, CLONE_NEWNET)
            node_namespace = os.open(namespace_file, os.O_RDONLY)
            # Connect the node with a veth pair: sb-NODE is on the bridge, and eth0 is in the node's namespace.
            sandbox_netlink.link("add", ifname=f"sb-{node}", kind="veth", peer={"ifname": "eth0", "net_ns_fd": node_namespace})
            bridge_port = sandbox_netlink.link_lookup(ifname=f"sb-{node}")[0]
            sandbox_netlink.link("set", index=bridge_port, master=bridge_index, state="up")
            # A netlink socket acts on the namespace in which it was opened, so enter the node's to configure its end.
            call_libc("setns", node_namespace, CLONE_NEWNET)
            Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text("1")  # leave only the address that partitions block
            with IPRoute() as node_netlink:
                node_netlink.link("set", index=1, state="up")
                eth0 = node_netlink.link_lookup(ifname="eth0")[0]
                node_netlink.addr("add", index=eth0, address=node_address(node_index, network), prefixlen=prefix)
                node_netlink.link("set", index=eth0, state="up")
            call_libc("setns", own_namespace, CLONE_NEWNET)
            os.close(node_namespace)


if __name__ == "__main__":
    try:
        make_network(Path(sys.argv[1]), sys.argv[2], sys.argv[3], sys.argv[4:])
    except OSError as error:
        sys.exit(str(error))
    except Exception as error:  # pyroute2's own
        sys.exit(f"{type(error).__name__}: {error}")
