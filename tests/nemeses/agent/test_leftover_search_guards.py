"""The agent looks for a dead run's leftovers in every record and namespace, with the requests that the kernel expects."""

import errno
import struct
from unittest.mock import MagicMock, call

import pytest

from splitbrain.nemeses.agent import leftovers
from splitbrain.nemeses.agent.quality import leftovers as on_links
from splitbrain.nemeses.agent.undo.shared_record import HOST
from tests.nemeses.agent.mock_leftovers import build_filter, links, machine

__all__ = ["links", "machine"]  # fixtures


def test_a_rule_is_kept_if_a_run_in_any_record_needs_it(machine):
    machine.OtherHarnesses.side_effect = lambda claims: MagicMock(blocked=[(claims.run, claims.folder)])
    leftovers.undo_effects("a1", [], "/record")
    machine.remove_leftover_rules.assert_called_once_with("", {("a1", "/record"), ("a1", ""), ("a1", HOST)})


def test_healing_takes_no_lease_and_names_its_own_namespace(machine, monkeypatch):
    claims = MagicMock(**{"release_all.return_value": ([], [])})
    monkeypatch.setattr(leftovers, "Claims", lambda: claims)
    machine.remove_leftover_rules.side_effect = OSError("denied")
    assert leftovers.heal("a1", []) == ([], ["rules blocking other nodes in the local network namespace: denied"])
    assert {each.args for each in claims.configure.mock_calls} == {("a1", 0.0, ""), ("a1", 0.0, HOST)}


def test_everything_that_was_undone_for_a_process_is_named_after_the_rest(machine):
    machine.InetTable.return_value.exists.return_value = machine.is_halted.return_value = machine.vdso.remove_patch.return_value = True
    machine.remove_leftover_rules.side_effect = [["n2"], ["n3"]]
    done = ["the table InetTable", "the rule blocking n2", "the rule blocking n3"]
    assert leftovers.heal("a1", [7]) == ([*done, "process 7 was paused", "the clock of process 7 was skewed"], [])


@pytest.mark.parametrize("code", [errno.EINVAL, errno.ENODEV, errno.ENOENT])
def test_an_interface_without_a_queue_for_filters_has_none(links, code):
    links.socket.if_nametoindex.side_effect, links.netlink_dump.side_effect = [9], OSError(code, "none")
    assert on_links.heal_links("a1", []) == ([f"the interface {on_links.sink_name('a1')}"], [])
    # struct tcmsg: the family and its padding, the interface, the handle, the parent and the info
    links.netlink_dump.assert_called_once_with(on_links.GET_FILTER, bytes(4) + struct.pack("=iIII", 2, 0, on_links.EGRESS, 0))


@pytest.mark.parametrize(("size", "protocol"), on_links.PROTOCOL.items())
def test_a_filter_is_dropped_once_for_its_protocol(links, size, protocol):
    links.socket.if_nametoindex.side_effect, links.run_nft.side_effect = [9], None
    links.netlink_dump.return_value = [build_filter(11, protocol, 9)] * 2
    assert on_links.heal_links("a1", [])[0][:3] == ["the table splitbrain_a1_held", "the table egress_a1", "a filter on eth0"]
    assert links.drop_filter.mock_calls == [call(2, 11, size)]
