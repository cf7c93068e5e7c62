"""The agent's netlink module, on recorded layouts and against Linux. Nothing is changed."""

import errno
import socket
import struct
import sys

import pytest

from splitbrain.nemeses.agent.network import netlink

GET_LINK, LINK_NAME = 18, 3  # RTM_GETLINK, IFLA_IFNAME
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="netlink is Linux's")


def encode_link(index):
    return struct.pack("=BxHiII", 0, 0, index, 0, 0)  # struct ifinfomsg


def test_attributes_are_read_without_their_padding_and_flags():
    data = netlink.attribute(1, b"odd") + netlink.attribute(2 | netlink.NESTED, netlink.attribute(7, b"x")) + netlink.attribute(3, b"")
    assert netlink.list_attributes(data) == [(1, b"odd"), (2, b"\x05\0\x07\0x\0\0\0"), (3, b"")]


@on_linux
def test_a_dump_has_the_loopback_interface():
    assert b"lo\0" in [attributes[LINK_NAME] for _, attributes in netlink.netlink_dump(GET_LINK, encode_link(0))]


@on_linux
def test_only_tolerated_errors_are_returned():
    with netlink.open_netlink() as linux:
        assert netlink.request_change(linux, GET_LINK, 0, encode_link(socket.if_nametoindex("lo"))) == 0
        missing = encode_link(2**31 - 1)
        assert netlink.request_change(linux, GET_LINK, 0, missing, tolerated=[errno.ENODEV]) == errno.ENODEV
        with pytest.raises(OSError, match="No such device"):
            netlink.request_change(linux, GET_LINK, 0, missing, tolerated=[errno.EEXIST])
