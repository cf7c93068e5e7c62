"""Mocks for the processes, tables and links in which the agent looks for what dead runs have left."""

import socket
import struct
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.nemeses.agent import leftovers
from splitbrain.nemeses.agent.network.nft import NftError
from splitbrain.nemeses.agent.quality import leftovers as on_links


@pytest.fixture
def machine(monkeypatch):
    """Mocks for all that the agent acts on, on a machine without leftovers. It has the process 7."""
    machine = MagicMock(claimed=set(), folders=[])
    for name in ("BridgeTable", "InetTable"):
        table = getattr(machine, name).return_value
        table.name, table.exists.return_value = name, False
    machine.services.table_name, machine.services.remove_table.return_value = "services_{}".format, False
    machine.heal_links.return_value = machine.volumes.remove_volumes.return_value = machine.release_all.return_value = [], []
    machine.cgroups.remove_leftover_groups.return_value = []
    machine.remove_leftover_rules.return_value, machine.OtherHarnesses.return_value.blocked = [], [("n1", "n2")]
    machine.node_processes.return_value, machine.sort_children_first, machine.process_key = (
        [SimpleNamespace(pid=7)],
        list,
        lambda process: process.pid,
    )
    machine.is_halted.return_value, machine.read_thread_states.return_value, machine.vdso.remove_patch.return_value = False, {7: "T"}, False
    machine.is_stop_in_effect.return_value = False
    machine.vdso.Unpatchable, machine.os.getpid.return_value = LookupError, 1
    machine.namespace = lambda pid, kind: {1: "ours", 6: "ours", 7: "theirs"}.get(pid, "") if kind == "net" else None

    class Claims:
        def configure(self, run, lease_s, folder):
            self.run, self.folder = run, folder

        def release_all(self):
            return machine.release_all(self.run, self.folder)

        def other_claimants(self, kind, key):
            return (self.folder, kind, key) in machine.claimed

    machine.Claims = Claims
    names = "BridgeTable InetTable services heal_links volumes cgroups remove_leftover_rules OtherHarnesses node_processes"
    for name in f"{names} sort_children_first process_key is_halted is_stop_in_effect read_thread_states vdso os namespace Claims".split():
        monkeypatch.setattr(leftovers, name, getattr(machine, name))
    return machine


@pytest.fixture
def links(monkeypatch):
    """Mocks for the links of a machine without leftovers. It has the interface eth0, whose index is 2."""
    links = MagicMock(
        **{"run_nft.side_effect": NftError("none"), "socket.if_nametoindex.side_effect": OSError, "socket.ntohs": socket.ntohs}
    )
    links.dns.table_name, links.egress_intercept.table_name, links.netem.root_handle = "dns_{}".format, "egress_{}".format, "{}:".format
    links.dns.remove_table.return_value = links.netem.is_installed.return_value = False
    links.list_interfaces.return_value, links.egress_intercept.BPF_ACTIONS = (
        {2: SimpleNamespace(name="eth0")},
        on_links.egress_intercept.BPF_ACTIONS,
    )
    for name in [
        "run_nft",
        "socket",
        "dns",
        "egress_intercept",
        "netem",
        "list_interfaces",
        "remove_table",
        "netlink_dump",
        "drop_filter",
        "remove_sink",
    ]:
        monkeypatch.setattr(on_links, name, getattr(links, name))
    return links


def build_filter(preference, protocol, target, kind=b"u32\0"):
    def nest(number, data):
        return struct.pack("=HH", 4 + len(data), number) + data

    actions = on_links.egress_intercept.BPF_ACTIONS if kind == b"bpf\0" else on_links.U32_ACTIONS
    options = nest(actions, nest(1, nest(2, nest(2, bytes(24) + struct.pack("=I", target)))))
    return bytes(16) + struct.pack("=I", preference << 16 | socket.htons(protocol)), {1: kind, 2: options}
