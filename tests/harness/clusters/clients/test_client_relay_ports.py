"""The ports of the client relays stay their own: no other user can take one, and none is mistaken for a node's."""

import contextlib
import contextvars
import socket

import pytest

from splitbrain.harness.clusters.clients.holding_relay import HoldingRelay
from splitbrain.harness.clusters.clients.redirect import redirect_address, set_client_site
from splitbrain.harness.clusters.clients.relay_control import ClientRelay
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.protocols.site import Node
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


async def test_the_relays_port_is_not_taken_for_one_of_a_container_on_the_hosts_network():
    node, relay = Node("n1", 0), HoldingRelay()
    site = relay.site(ClientSite([node], {}, lambda node, port: ("127.0.0.1", port)), "n1")
    await relay.open()
    try:
        address, client = site.endpoint(node, 4100), contextvars.Context()
        client.run(set_client_site, site)
        assert [client.run(redirect_address, each) for each in (address, ("127.0.0.1", 4100))] == [address, address]
    finally:
        await relay.close()
