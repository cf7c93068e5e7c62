"""Power loss: a node loses power, and what was not synced to its disk is lost, wholly or in part.

Breaks        acknowledgements before fsync, renames and new files whose folder was never synced, logs that end in a torn or zeroed entry,
              votes and terms that were only in memory.
Kinds         unsynced = "lost": only what was synced stays; with journal = "written", directory operations stay too. "data": what was
              overwritten in place stays too. In the other states directory operations always stay, and of each file's unsynced data:
              "torn": the part before a sector or block boundary; "reordered": some sectors or blocks, but not an earlier one; "kept": all;
              "journal": nothing; "metadata": nothing, even if the file was renamed over another. `seed` selects the parts (0: from the
              run's seed). `for`: how long the node stays down. Several nodes are all frozen first, then lose power at the same moment.
              With `hold_syncs`, each thread that begins a sync is held, and the power fails that long after the first (without one, after a
              second). That uses ptrace, and only on nodes that the run starts locally or in Docker. With `host`, all other containers
              of a copy are killed right afterwards. They come back at their addresses, and are judged as after `host_restart`.
Mechanism     the data is on a file system of the node's own (ext4 on a loop device) from the run's start; with
              noauto_da_alloc if the schedule has "metadata". All processes are stopped; FS_IOC_SHUTDOWN on each disk; SIGKILL; the disk is
              mounted again, which replays its journal; the parts that survive are written back; the node starts when the fault ends. The
              host's file systems are never touched: the agent checks which run made the device.
Proof         the ioctl's result; a write after it fails with EIO; the journal had to be replayed; which files lost how many bytes, and
              which file system allows that. Exercised: the node had been running, and stayed down.
Undone by     heal and the run's end start the node. Lost data stays lost.
Cannot reach  what is older than 40 s (5 s for directory operations) or was written with O_DIRECT; a real disk's caches; partly
              written sectors; directory operations out of order; without `hold_syncs`, a write acknowledged during its fsync (a running
              fsync completes). Syncs through io_uring or asynchronous I/O are not held.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from random import Random
from typing import Any, ClassVar

from msgspec.structs import replace

from splitbrain.harness.clusters.backends.crash_states import describe_state
from splitbrain.harness.clusters.install.volumes import NO_AUTO_FLUSH
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.restarts import HOST_RESTART_EFFECT
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.schedule.random_values import alternatives
from splitbrain.nemeses.shared.host_power_cut import HostPowerCut
from splitbrain.nemeses.shared.outcomes import undone, verify_or_skip
from splitbrain.nemeses.shared.reboot import MAX_BOOT_S, MAX_MANUAL_START_S
from splitbrain.nemeses.shared.stalls import STALL_BOUNDS_S, crash_stalled

MAX_SEED = (1 << 31) - 1


class Power(Fault):
    """Simulate a power loss."""

    name: ClassVar[str] = "power"
    effect: ClassVar[str] = "disk:power"
    consequences: ClassVar = (Consequence.DROPS_UNSYNCED, Consequence.ENDS_PROCESS)
    impact: ClassVar = Impact(state="down", crashes=True, disk="unsynced")
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "power loss: unsynced writes are lost; nodes are restarted when the fault ends"
    options: ClassVar = {
        "journal": Option("lost", "whether the file system's journal survives", ("lost", "written")),
        "unsynced": Option("lost", "what becomes of unsynced data", ("lost", "torn", "reordered", "metadata", "journal", "data", "kept")),
        "seed": Option(0, "selects the parts that survive; 0 uses the run's seed", bounds=(0, MAX_SEED)),
        "hold_syncs": Option(None, "how long the nodes' syncs hang before the cut", bounds=STALL_BOUNDS_S, is_time=True),
        "host": Option(False, "on a copy, also kill all other containers, and leave their start to the restart policies"),
        "only": Option("", "with `host`: the names of the containers on that host, separated by commas; by default all"),
    }
    extra_heal_s: ClassVar[float] = MAX_BOOT_S + MAX_MANUAL_START_S

    def __init__(self) -> None:
        self._host_cuts: dict[str, HostPowerCut] = {}  # by fault id

    def needs(self, params: Mapping[str, Any]) -> list[str]:
        """Return what these parameters need from the cluster besides `effect`."""
        return [NO_AUTO_FLUSH] if "metadata" in alternatives(params.get("unsynced")) else []

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, the primary, or all nodes. Choosing all exposes every write that was acknowledged before it was on disk."""
        return rng.choice(["one", "primary-or-one", "all", "all"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Cut the selected nodes' power at the same moment; they stay down."""
        request = {"journal": params["journal"], "unsynced": params.get("unsynced", "lost")}
        if request["unsynced"] not in ("lost", "data"):
            request |= {name: params[name] for name in ("part", "writes", "focus") if name in params}  # a sweep names the state
            request |= {"journal": "written", "seed": params.get("seed") or view.rng.randint(1, MAX_SEED)}
        host_cut = await _prepare_host_cut(plane, token, view, params.get("only", "")) if params.get("host") else None
        cut = partial(plane.disk, token, targets, power=request)
        evidence = await crash_stalled(plane, token, targets, view, "syncs", params.get("hold_syncs") or 0, cut)
        for report in evidence.get("nodes", {}).values():
            if "state" in report:
                report["state"] |= describe_state(report["state"])
        if host_cut is not None and evidence["in_place"]:
            plane.owe(token, host_cut.start_others)
            if survivors := await host_cut.kill_others(evidence["nodes"]):
                evidence = {**evidence, "in_place": False, "why": f"{', '.join(survivors)} still ran after SIGKILL"}
            else:
                self._host_cuts[token] = host_cut
        return await verify_or_skip(plane, token, {**evidence, "replay": {"seed": request["seed"]}} if "seed" in request else evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Start the nodes that no other fault keeps down. If the whole host has lost power, then boot it, and record what stays down."""
        host_cut = self._host_cuts.pop(token, None)
        if host_cut is None:
            return await undone(plane, token)
        plane.owe(token, host_cut.start_prerequisites)
        try:
            outcome = await undone(plane, token)
        finally:
            plane.owe(token, host_cut.start_the_rest, leaving=host_cut.retrying_nodes)
        await host_cut.boot()
        await plane.undo(token)
        return outcome


async def _prepare_host_cut(plane: FaultPlane, token: str, view: View, only: str) -> HostPowerCut | None:
    """Return None unless the nodes are part of a project whose host can be restarted."""
    restarter = view.cluster.restarter if view.cluster is not None else None
    mechanism = (await plane.mechanisms()).get(HOST_RESTART_EFFECT)
    if restarter is None or view.running is None or mechanism is None or not mechanism.works:
        return None
    host = await restarter.describe_host()
    if names := [name.strip() for name in only.split(",") if name.strip()]:
        host = replace(host, containers={name: container for name, container in host.containers.items() if name in names})
    host_cut = HostPowerCut(token, restarter, view.running, host)
    await host_cut.note_state()
    return host_cut
