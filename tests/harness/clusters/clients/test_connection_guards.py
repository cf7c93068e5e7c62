"""The guards around the harness's own connections: whom a diversion spares, how long it lasts, and who counts as a caller."""

import contextvars
import os
import socket

from splitbrain.harness.clusters.clients.own_callers import OwnCallers
from splitbrain.harness.clusters.clients.redirect import divert_connections, exempt_from_diversions, redirect_address, redirect_connections

NAMED, DIVERTED = ("127.0.0.2", 1), ("127.0.0.3", 2)


def divert(*address):
    return DIVERTED if address == NAMED else address


def test_only_an_exempt_thread_reaches_the_address_that_it_names():
    exempt = contextvars.Context()
    exempt.run(exempt_from_diversions)
    with divert_connections(divert):
        assert (exempt.run(redirect_address, NAMED), redirect_address(NAMED)) == (NAMED, DIVERTED)


def test_a_diversion_outlasts_the_clients_relay():
    with divert_connections(divert):
        with redirect_connections():
            pass
        assert socket.getaddrinfo(*NAMED)[0][4] == DIVERTED


def test_a_caller_that_sends_and_leaves_before_it_is_identified_is_not_admitted():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with socket.create_connection(listener.getsockname()) as caller:
            caller.sendall(b"a command")
            peer = caller.getsockname()
        assert not OwnCallers(os.getpid()).include(peer, listener.getsockname())
