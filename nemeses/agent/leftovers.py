"""Removes what a dead run left behind after both its agent and its watchdog were killed.

`splitbrain heal` or the next run calls this. Leftovers are found in three ways: nft tables have the run id in their names; the shared
record (`claims.py`) lists the values that the run changed; and the nodes' processes are inspected for anything that is in no record.
"""

from __future__ import annotations

import contextlib
import os
import signal

from .clock import clocks, machine, vdso
from .disks import volumes
from .limits import cgroups, duty_cycle, group_values, rlimits, scheduling
from .links.blackhole import remove_leftover_rules
from .links.bridge_table import BridgeTable
from .links.other_harnesses import OtherHarnesses
from .links.receiver_table import InetTable
from .network.nft import NftError
from .pods import services
from .processes import pauses
from .processes.process import Process, is_halted, is_stop_in_effect, namespace, node_processes, read_thread_states
from .processes.stop_order import sort_children_first
from .processes.values import process_key
from .quality.leftovers import heal_links
from .undo.claims import Claims
from .undo.shared_record import HOST

KIND_MODULES = (clocks, duty_cycle, group_values, machine, pauses, rlimits, scheduling)  # importing these registers their kinds


def heal(run: str, pids: list[int]) -> tuple[list[str], list[str]]:
    """Remove a dead run's effects and volumes, if any. Return descriptions of (what was removed, what could not be)."""
    done, failures = undo_effects(run, pids)
    removed, failed = volumes.remove_volumes(run)
    return done + removed, failures + failed


def undo_effects(run: str, pids: list[int], record_folder: str = "") -> tuple[list[str], list[str]]:
    """Like `heal`, but keep the nodes' volumes, for a run that is still alive.

    `record_folder` is the folder of the shared record; "" selects the default ones.
    """
    done: list[str] = []
    failures: list[str] = []
    for table in (BridgeTable(run, 0), InetTable(run, 0)):
        try:
            if table.exists():
                table.remove()
                done.append(f"the table {table.name}")
        except NftError as error:
            if "not installed" not in str(error):  # if nft is not installed, there is no table either
                failures.append(f"the table {table.name}: {error}")
    try:
        done += [f"the table {services.table_name(run)}"] if services.remove_table(services.table_name(run)) else []
    except OSError as error:
        failures.append(f"the table {services.table_name(run)}: {error}")
    removed, failed = heal_links(run, pids)
    done += removed
    failures += failed
    # We do not know whether the run used the machine's record or that of an ssh host, so look in both.
    all_claims = [_open_claims(run, each) for each in ((record_folder,) if record_folder else ("", HOST))]
    removed, failed = _remove_routing_rules(run, pids, record_folder)
    done += removed
    failures += failed
    for claims in all_claims:
        restored, failed = claims.release_all()
        done += restored
        failures += failed
    for process in sort_children_first(node_processes(pids, "")):
        done += _undo_unclaimed(process, all_claims)
    for description, why in cgroups.remove_leftover_groups(run):
        if why:
            failures.append(f"{description}: {why}")
        else:
            done.append(description)
    return done, failures


def _open_claims(run: str, record_folder: str) -> Claims:
    claims = Claims()
    claims.configure(run, 0.0, record_folder)
    return claims


def _remove_routing_rules(run: str, pids: list[int], record_folder: str) -> tuple[list[str], list[str]]:
    """Remove the routing rules that block links where nft is unavailable, from our network namespace and those of the nodes."""
    done: list[str] = []
    failures: list[str] = []
    blocked_by_others = {pair for each in {record_folder, "", HOST} for pair in OtherHarnesses(_open_claims(run, each)).blocked}
    namespaces = {namespace(pid, "net"): f"/proc/{pid}/ns/net" for pid in pids}
    for netns in ("", *(path for namespace_id, path in namespaces.items() if namespace_id not in ("", namespace(os.getpid(), "net")))):
        try:
            done += [f"the rule blocking {source}" for source in remove_leftover_rules(netns, blocked_by_others)]
        except OSError as error:
            failures.append(f"rules blocking other nodes in {netns or 'the local network namespace'}: {error}")
    return done, failures


def _undo_unclaimed(process: Process, all_claims: list[Claims]) -> list[str]:
    """Resume a process and unpatch its clock unless another run claims that state. This covers entries that the record has lost."""
    done = []
    key = process_key(process)
    is_traced = "t" in read_thread_states(process.pid).values()
    is_paused = is_stop_in_effect(process.pid) or is_halted(process.pid)
    if is_paused and not is_traced and not any(claims.other_claimants("stop", key) for claims in all_claims):
        with contextlib.suppress(ProcessLookupError):  # a process that has just exited also counts as halted
            os.kill(process.pid, signal.SIGCONT)
            done.append(f"process {process.pid} was paused")
    with contextlib.suppress(OSError, vdso.Unpatchable):  # we may not read the process, or it has exited
        if not any(claims.other_claimants("clock", key) for claims in all_claims) and vdso.remove_patch(process.pid):
            done.append(f"the clock of process {process.pid} was skewed")
    return done
