"""Where a connection to a container leads as containers go down and come back. No Engine is used."""

import contextlib
import socket
import subprocess

import pytest

from splitbrain.harness.clusters.clients.redirect import redirect_address
from splitbrain.harness.clusters.docker.network import endpoints as docker_endpoints
from splitbrain.harness.clusters.docker.network.forwarder import Forwarder
from tests.harness.clusters.docker.snapshots import DOWN, FIRST, NO_PID, PORT, SECOND, run_at


@pytest.mark.parametrize("proof", ["is_started_here", "is_routed_to_bridge"])
def test_an_address_needs_both_proofs(endpoints, monkeypatch, proof):
    monkeypatch.setattr(docker_endpoints, proof, lambda snapshot: False)
    endpoints.follow("n1", run_at(FIRST))
    assert redirect_address((FIRST, PORT)) == endpoints.endpoint("n1", PORT) != (FIRST, PORT)


def test_an_endpoint_from_the_downtime_leads_straight_to_the_restarted_container(endpoints):
    """Through the forwarder, its start would count as an outage, and the refusals of a starting server would become resets."""
    endpoints.follow("n1", run_at(FIRST))
    endpoints.follow("n1", DOWN)
    kept = endpoints.endpoint("n1", PORT)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(kept)
    endpoints.follow("n1", run_at(SECOND))
    assert redirect_address(kept) == (SECOND, PORT)


def test_a_dead_nodes_address_does_not_lead_to_the_node_that_had_it_before(endpoints):
    for node, snapshot in [("n1", run_at(FIRST)), ("n1", DOWN), ("n2", run_at(FIRST)), ("n1", run_at(SECOND)), ("n2", DOWN)]:
        endpoints.follow(node, snapshot)
    assert redirect_address((FIRST, PORT)) == endpoints.endpoint("n2", PORT)


def test_an_address_is_refused_once_the_process_has_ended_even_before_the_engine_says_so(endpoints):
    endpoints.expect_moves()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        endpoints.follow("n1", run_at(FIRST)._replace(pid=process.pid))
        kept = endpoints.endpoint("n1", PORT)
        assert redirect_address(kept) == (FIRST, PORT)
    for address in (kept, (FIRST, PORT), ("db", PORT)):
        with pytest.raises(ConnectionRefusedError):
            redirect_address(address)


@pytest.mark.parametrize("now", [DOWN, DOWN._replace(addresses=(("net", FIRST),)), run_at(SECOND)], ids=["down", "fixed", "moved"])
def test_the_old_address_stays_refused_while_another_thread_takes_note_of_the_exit(endpoints, monkeypatch, now):
    endpoints.expect_moves()
    endpoints.follow("n1", run_at(FIRST)._replace(pid=NO_PID))
    kept, reached = endpoints.endpoint("n1", PORT), []

    def connect_meanwhile(*_):
        for address in (kept, (FIRST, PORT), ("db", PORT)):
            with contextlib.suppress(ConnectionRefusedError):
                reached.append(redirect_address(address))

    monkeypatch.setattr(Forwarder, "follow", connect_meanwhile)
    endpoints.follow("n1", now)
    assert (FIRST, PORT) not in reached


def test_the_pid_of_a_distant_container_is_not_looked_up_here(endpoints, monkeypatch):
    monkeypatch.setattr(docker_endpoints, "is_started_here", lambda snapshot: False)
    endpoints.follow("n1", run_at(FIRST)._replace(pid=NO_PID))
    assert redirect_address((FIRST, PORT)) == endpoints.endpoint("n1", PORT)


@pytest.mark.parametrize("endpoints", [{"owns_network": True}], indirect=True)
def test_on_the_runs_own_network_a_node_that_is_down_keeps_its_route(endpoints):
    endpoints.expect_moves()
    endpoints.follow("n1", run_at(FIRST))
    endpoints.follow("n1", DOWN)
    assert redirect_address(endpoints.endpoint("n1", PORT)) == (FIRST, PORT)


def test_a_shared_name_leads_to_a_node_that_runs(endpoints):
    for node, snapshot in [("n1", run_at(FIRST)), ("n2", run_at(SECOND)), ("n2", DOWN)]:
        endpoints.follow(node, snapshot)
    assert redirect_address(("DB", PORT)) == (FIRST, PORT)


def test_a_shared_name_is_refused_if_the_node_that_it_leads_to_has_ended(endpoints):
    for node, snapshot in [("n1", run_at(FIRST)._replace(pid=NO_PID)), ("n2", run_at(SECOND)), ("n2", DOWN)]:
        endpoints.follow(node, snapshot)
    with pytest.raises(ConnectionRefusedError):
        redirect_address(("db", PORT))


def test_nothing_is_diverted_after_the_end(endpoints):
    endpoints.follow("n1", run_at(FIRST))
    endpoints.close()
    endpoints.follow("n1", DOWN)
    assert redirect_address((FIRST, PORT)) == (FIRST, PORT)


def swap_addresses(endpoints):
    for node, snapshot in [("n1", DOWN), ("n2", DOWN), ("n2", run_at(FIRST)), ("n1", run_at(SECOND))]:
        endpoints.follow(node, snapshot)


def test_a_kept_endpoint_follows_its_node_through_a_swap(endpoints):
    endpoints.expect_moves()
    endpoints.follow("n1", run_at(FIRST))
    endpoints.follow("n2", run_at(SECOND))
    kept = endpoints.endpoint("n1", PORT)
    assert redirect_address(kept) == (FIRST, PORT)
    swap_addresses(endpoints)
    assert redirect_address(kept) == (SECOND, PORT)
    assert redirect_address((FIRST, PORT)) == (FIRST, PORT), "an address that a server announces leads to whoever has it"


def test_a_node_that_is_down_keeps_its_address_until_another_gets_it(endpoints):
    endpoints.follow("n1", run_at(FIRST))
    endpoints.follow("n1", DOWN)
    assert endpoints.list_addresses("n1") == [FIRST]
    endpoints.follow("n2", run_at(FIRST))
    assert (endpoints.list_addresses("n1"), endpoints.list_addresses("n2")) == ([], [FIRST])
    swap_addresses(endpoints)
    assert (endpoints.list_addresses("n1"), endpoints.list_addresses("n2")) == ([SECOND], [FIRST])
