"""The client relay keeps a dead node's port for itself, since whoever listens there gets the clients' logins."""

import contextlib
import socket

import pytest

from splitbrain.harness.clusters.clients.relay_control import ClientRelay
from testkit.harness.docker_clusters import until

pytestmark = pytest.mark.cluster


def is_refused(address):
    try:
        with contextlib.suppress(ConnectionResetError), socket.create_connection(address, 60):
            pass
    except ConnectionRefusedError:
        return True
    return False


async def test_a_dead_nodes_port_cannot_be_taken_and_opens_again():
    relay = ClientRelay(print)
    await relay.open()
    try:
        with socket.socket() as node:
            node.bind(("127.0.0.2", 0))
            address = relay.endpoint("n1", "n1", 1, node.getsockname())
            await until(lambda: is_refused(address), 60)
            with pytest.raises(OSError, match="in use"):
                socket.create_server(address).close()
            node.listen()
            await until(lambda: not is_refused(address), 60)
    finally:
        await relay.close()
