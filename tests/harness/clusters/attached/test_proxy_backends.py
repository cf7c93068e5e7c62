"""Tests that behind a proxy, faults also select the services that the proxy connects to."""

import socket
from random import Random

import pytest

from splitbrain.harness.clusters.attached.sockets import trace_backends
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.nemeses.schedule.node_selectors import resolve_selector

HEADER = "  sl  local_address rem_address   st tx_queue rx_queue\n"
OWNERS = {f"10.0.0.{number}": f"n{number}" for number in range(1, 6)}


def endpoint(node, port, mapped):
    address = socket.inet_aton(f"10.0.0.{node}")[::-1].hex().upper()
    return f"{'0000000000000000FFFF0000' if mapped else ''}{address}:{port:04X}"


def table(node, listens, *connections, mapped=False):
    """Return a node's socket table. Each connection is (local port, remote node, remote port, state)."""
    rows = [f"0: 00000000:{listens:04X} 00000000:0000 0A 0:0\n"]
    rows += [f"1: {endpoint(node, own, mapped)} {endpoint(peer, port, mapped)} {state} 0:0\n" for own, peer, port, state in connections]
    return HEADER + "".join(rows) + HEADER


def test_backends_are_called_by_the_proxy_and_not_its_callers():
    tables = {
        "n1": table(1, 80, (80, 4, 50000, "01")),  # the proxy
        "n2": table(2, 8080, (8080, 1, 40000, "06"), (41000, 3, 5432, "01"), mapped=True),  # it has closed the proxy's connection
        "n3": table(3, 5432),
        "n4": table(4, 9100, (50000, 1, 80, "01")),  # an exporter
        "n5": "",
    }
    assert trace_backends(tables, OWNERS, {"n2", "n3", "n4", "n5"}) == ["n2", "n3"]


def test_a_closed_connection_whose_listener_is_gone_makes_no_backend():
    tables = {
        "n1": table(1, 80, (35000, 4, 50000, "06"), (41000, 2, 8080, "06")),  # n4 had called a relay on port 35000
        "n2": table(2, 8080),
        "n4": table(4, 9100),
    }
    assert trace_backends(tables, OWNERS, {"n2", "n4"}) == ["n2"]


def test_an_open_connection_to_a_forwarded_port_makes_a_backend():
    tables = {"n1": table(1, 80, (41000, 2, 80, "01")), "n2": table(2, 8080)}
    assert trace_backends(tables, OWNERS, {"n2"}) == ["n2"]


@pytest.mark.parametrize("spec", ["one", "all"])
async def test_selectors_include_backends_but_no_other_service(spec):
    chosen = set()
    for seed in range(30):
        view = View(["n1", "n2", "n3", "n4"], {}, None, Random(seed), 1.0, apart=frozenset({"n2", "n3", "n4"}))
        chosen.update(await resolve_selector(spec, view._replace(backends=lambda: ["n2", "n3"])))
    assert chosen == {"n1", "n2", "n3"}
