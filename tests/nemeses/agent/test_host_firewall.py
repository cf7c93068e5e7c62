"""The firewall of an ssh host closes the ports of the service, and no others."""

import os
import socket
import subprocess
import sys

import pytest

from splitbrain.nemeses.agent import firewall
from splitbrain.nemeses.agent.firewall import Listener

SERVER = "import socket; s = socket.create_server(('127.0.0.1', 0)); print(s.getsockname()[1], flush=True); input()"


def test_a_port_of_the_service_is_found_without_being_declared():
    with (
        socket.create_server(("127.0.0.1", 0)) as owners,
        subprocess.Popen([sys.executable, "-ISc", SERVER], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as service,
    ):
        port = int(service.stdout.readline())
        found = firewall.list_service_listeners(os.getpid())
        service.communicate(b"\n")
        assert Listener("tcp", "127.0.0.1", port) in found and Listener("tcp", *owners.getsockname()) not in found


def test_a_declared_port_stays_open_if_another_server_has_it():
    with socket.create_server(("127.0.0.1", 0)) as owners:
        port = owners.getsockname()[1]
        assert firewall.list_free_listeners("127.0.0.1", [port]) == set()
        assert firewall.list_free_listeners("127.0.0.2", [port]) == {Listener("tcp", "127.0.0.2", port)}


def test_admitted_addresses_come_before_the_closed_ports():
    text = firewall.format_table("t", ["10.0.0.2", "fe80::1%eth0"], [Listener("tcp", "10.0.0.1", 5432), Listener("udp", "", 53)])
    rules = [line.strip() for line in text.splitlines() if "addr" in line or "dport" in line]
    assert rules == ["ip saddr 10.0.0.2 accept", "ip6 saddr fe80::1 accept", "ip daddr 10.0.0.1 tcp dport 5432 drop", "udp dport 53 drop"]


def test_an_address_cannot_add_rules():
    with pytest.raises(ValueError):
        firewall.format_table("t", ["10.0.0.2 accept; flush ruleset"], [])
