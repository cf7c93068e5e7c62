"""The agent undoes all that a dead run has left, goes on after a failure, and leaves alone what another run claims."""

import errno
import signal
from unittest.mock import call

import pytest

from splitbrain.nemeses.agent import leftovers
from splitbrain.nemeses.agent.network.nft import NftError
from splitbrain.nemeses.agent.quality import leftovers as on_links
from splitbrain.nemeses.agent.undo.shared_record import HOST
from tests.nemeses.agent.mock_leftovers import build_filter, links, machine

__all__ = ["links", "machine"]  # fixtures


def test_a_clean_machine_is_searched_everywhere_and_left_as_it_is(machine):
    assert leftovers.heal("a1", [6, 7, 8]) == ([], [])
    assert machine.release_all.mock_calls == [call("a1", ""), call("a1", HOST)]
    assert machine.remove_leftover_rules.mock_calls == [call(netns, {("n1", "n2")}) for netns in ("", "/proc/7/ns/net")]
    machine.heal_links.assert_called_once_with("a1", [6, 7, 8])
    machine.node_processes.assert_called_once_with([6, 7, 8], "")
    for search in (machine.volumes.remove_volumes, machine.cgroups.remove_leftover_groups):
        search.assert_called_once_with("a1")
    assert machine.BridgeTable.call_args == machine.InetTable.call_args == call("a1", 0)
    assert not machine.os.kill.called and not machine.BridgeTable.return_value.remove.called


def test_a_live_run_keeps_its_volumes_and_uses_only_its_own_record(machine):
    leftovers.undo_effects("a1", [], "/record")
    assert (machine.release_all.mock_calls, machine.volumes.remove_volumes.called) == ([call("a1", "/record")], False)


def test_everything_that_was_removed_or_is_left_is_named(machine):
    machine.BridgeTable.return_value.exists.return_value, machine.InetTable.return_value.exists.side_effect = True, NftError("busy")
    machine.services.remove_table.side_effect = lambda name: name == "services_a1"
    machine.heal_links.return_value, machine.volumes.remove_volumes.return_value = (["a filter"], ["a queue"]), (["a disk"], ["a mount"])
    machine.remove_leftover_rules.side_effect = [["n2"], OSError("denied")]
    machine.release_all.side_effect = [(["a quota"], []), ([], ["a clock"])]
    machine.cgroups.remove_leftover_groups.return_value = [("a limit", ""), ("a group", "busy")]
    assert leftovers.heal("a1", [7]) == (
        ["the table BridgeTable", "the table services_a1", "a filter", "the rule blocking n2", "a quota", "a limit", "a disk"],
        [
            "the table InetTable: busy",
            "a queue",
            "rules blocking other nodes in /proc/7/ns/net: denied",
            "a clock",
            "a group: busy",
            "a mount",
        ],
    )
    assert machine.BridgeTable.return_value.remove.called


def test_a_machine_without_nft_has_no_table(machine):
    machine.BridgeTable.return_value.exists.side_effect = NftError("nft is not installed")
    machine.services.remove_table.side_effect = OSError("denied")
    assert leftovers.heal("a1", []) == ([], ["the table services_a1: denied"])


@pytest.mark.parametrize(
    ("state", "claim", "undone"),
    [("T", "", ["paused", "skewed"]), ("t", "", ["skewed"]), ("T", "stop", ["skewed"]), ("T", "clock", ["paused"])],
)
def test_a_process_is_resumed_and_its_clock_restored_unless_another_run_or_a_tracer_has_it(machine, state, claim, undone):
    machine.is_halted.side_effect = machine.vdso.remove_patch.side_effect = (7).__eq__
    machine.read_thread_states.side_effect, machine.claimed = {7: {7: "T", 8: state}}.get, {(HOST, claim, 7)}
    assert [message.rpartition("process 7 was ")[2] for message in leftovers.heal("a1", [7])[0]] == undone
    assert machine.os.kill.mock_calls == ([call(7, signal.SIGCONT)] if "paused" in undone else [])
    assert machine.vdso.remove_patch.called == ("skewed" in undone)


@pytest.mark.parametrize("error", [PermissionError, LookupError])
def test_a_process_that_has_ended_or_cannot_be_read_is_no_failure(machine, error):
    machine.is_halted.return_value, machine.os.kill.side_effect, machine.vdso.remove_patch.side_effect = True, ProcessLookupError, error
    assert leftovers.heal("a1", [7]) == ([], [])


def test_tables_and_queues_on_links_are_removed_only_if_they_are_the_runs(links):
    assert on_links.heal_links("a1", [7]) == ([], [])
    assert not (links.remove_table.called or links.netem.remove_qdisc.called or links.netlink_dump.called or links.remove_sink.called)
    assert [each.args[0] for each in links.run_nft.mock_calls] == [
        ["list", "table", "bridge", "splitbrain_a1_held"],
        ["list", "table", "netdev", "egress_a1"],
    ]
    links.run_nft.side_effect, links.egress_intercept.remove_table.side_effect = None, OSError("busy")
    links.dns.remove_table.side_effect, links.netem.is_installed.side_effect = (
        [OSError("gone"), True],
        lambda *given: given == ("eth0", "a1"),
    )
    assert on_links.heal_links("a1", [6, 7]) == (
        ["the table splitbrain_a1_held", "the table dns_a1 in the namespace of process 7", "netem on eth0"],
        ["the table egress_a1: busy", "the table dns_a1 in the namespace of process 6: gone"],
    )
    assert (links.remove_table.call_args, links.dns.remove_table.call_args) == (
        call("splitbrain_a1_held"),
        call("/proc/7/ns/net", "dns_a1"),
    )
    links.netem.remove_qdisc.assert_called_once_with("eth0", "a1:")


def test_only_the_filters_that_redirect_to_the_runs_sink_are_removed(links):
    (size, protocol), *_ = on_links.PROTOCOL.items()
    links.socket.if_nametoindex.side_effect = {on_links.sink_name("a1"): 9}.get
    ours = [build_filter(10, protocol, 9), build_filter(11, protocol, 9, b"bpf\0")]
    links.netlink_dump.return_value = [*ours, build_filter(12, protocol, 8), (bytes(20), {})]
    assert on_links.heal_links("a1", []) == (["a filter on eth0"] * 2 + [f"the interface {on_links.sink_name('a1')}"], [])
    assert sorted(each.args for each in links.drop_filter.mock_calls) == [(2, 10, size), (2, 11, size)]
    links.remove_sink.assert_called_once_with(on_links.sink_name("a1"))
    links.netlink_dump.side_effect = [OSError(errno.EINVAL, "no qdisc"), OSError(errno.EPERM, "denied")]
    assert [on_links.heal_links("a1", [])[1] for _ in range(2)] == [[], ["filters and queues of eth0: [Errno 1] denied"]]
