"""Manages a run's disk faults: power loss, failed, full and slow disks, and file damage.

They share one manager because they interact. For example, the file that fills a disk must be closed before the disk is remounted, and the
disk must be filled again afterwards.

Only the cluster can kill and start nodes, so a power loss takes three steps: the `disk` command freezes the nodes and shuts down their
disks, the fault backend kills the nodes, and `disk_revive` remounts the disks and reports what was lost.
"""

from __future__ import annotations

import contextlib
import errno
import math
import time
from functools import partial
from typing import Any

from ..processes.pauses import Pauses
from ..undo.ledger import Ledger
from . import damage, slow, volumes
from .damageable import DamageableFiles
from .dropped import drop_dirty_pages
from .files import FileSnapshot, compare_snapshots, opened_folder, snapshot_files
from .full import BLOCK_SIZE, DiskFiller
from .ownership import NotPermitted, open_damageable_files
from .several import Places, get_node, merge_by_node, split_by_disk
from .shutdown import Finish, remount_disk, require_own_device, shut_down
from .slow import DiskThrottler
from .tails import Tail, restore_tails
from .uncovered import explain_uncovered_data, has_used_disks
from .unsynced import CachedFile, Choice, restore_part
from .write_back import WriteBack

SCAN_TIMEOUT_S = 4.0  # time limit for scanning the files of all nodes; a lease lasts 8 s
NO_VOLUMES_REASON = "the nodes have no dedicated file systems, because no fault that needs them was requested at the start of the run"


class Disks:
    """Handles the disk commands. Full and slow disks are the only effects that it has to undo (see `EffectManager` in `effects.py`)."""

    def __init__(self, ledger: Ledger, pauses: Pauses) -> None:
        self._ledger, self._pauses = ledger, pauses
        self._copy_id = ""  # set if the disks are those of a Compose copy, which is older than the run
        self._started = time.time()
        self._synced_at = -math.inf  # when `flush` last ended, on the monotonic clock
        self._write_back: WriteBack | None = None
        self._groups = slow.io_groups(ledger)
        self._full: dict[str, dict[str, DiskFiller]] = {}  # fault id -> node -> the file that fills its disk
        self._slow: dict[str, dict[str, DiskThrottler]] = {}  # fault id -> node -> the throttle on its disk
        self._open_files: dict[str, dict[str, DamageableFiles]] = {}  # fault id -> node -> its files, kept open while the node is killed
        # fault id -> node -> (the actions chosen in advance, the earlier content of their chunks)
        self._saved_chunks: dict[str, dict[str, tuple[list[Any], dict[int, bytes]]]] = {}
        self._finishes: dict[str, Finish] = {}  # node -> what completes its power loss once its disk is mounted again
        self.commands = {
            "disk": self.inject,
            "disk_open": lambda ask: self.open(ask["token"], ask["nodes"], ask["what"]),
            "disk_close": lambda ask: self.close(ask["token"]),
            "disk_revive": lambda ask: self.remount(ask["token"], ask["nodes"]),
            "disk_flush": lambda ask: self.flush(ask["nodes"]),
            "disk_uncovered": lambda ask: self.find_uncovered(ask["nodes"]),
            "disk_drop": lambda ask: self.drop(ask["token"], ask["nodes"], ask["path"]),
        }

    @property
    def _owner(self) -> str:
        """The id in the names of the only devices that may be shut down or filled."""
        return self._copy_id or self._ledger.run

    def mechanisms(self, volume_report: dict[str, Any] | None) -> dict[str, dict[str, Any]]:
        """Return the mechanism for each disk effect. `volume_report` is the result of creating the run's volumes, or None without any."""
        if volume_report is None:
            why, hint = volumes.unavailable_reason()
            volume_report = {"works": False, "why": why or NO_VOLUMES_REASON, "mend": hint}
        self._copy_id = volume_report.get("owner", "")
        fs = f"{volume_report.get('fs', volumes.FS)} on a loop device"
        failure: dict[str, Any] = {
            key: volume_report[key] for key in ("works", "why", "mend") if key in volume_report and not volume_report["works"]
        }
        mechanisms: dict[str, dict[str, Any]] = {
            "disk:power": {"name": f"FS_IOC_SHUTDOWN, {fs}", "works": True, **failure},
            "disk:eio": {"name": f"FS_IOC_SHUTDOWN, {fs}", "works": True, **failure},
            "disk:full": {"name": f"fallocate, {fs}", "works": True, **failure},
            "disk:damage": {"name": "writes to the node's files", "works": True},
        }
        throttle = slow.throttle_mechanism(self._groups)
        # A slow disk needs a volume, except on an attached cluster, where the node's existing disk is throttled. If
        # throttling itself does not work, report that instead.
        usable = volume_report["works"] or not throttle["works"] or volume_report.get("attached")
        mechanisms["disk:slow"] = throttle if usable else {"name": throttle["name"], **failure}
        return mechanisms

    def start_write_back(self, volume_report: dict[str, Any] | None) -> None:
        """Begin to write old data out to the run's volumes, if it has any. Call this after `mechanisms`."""
        if volume_report and volume_report.get("devices") and self._write_back is None:
            self._write_back = WriteBack(self._owner, volume_report["devices"].values())

    def inject(self, ask: dict[str, Any]) -> dict[str, Any]:
        """Inject one disk effect and return the evidence. The request is {"token", "nodes", "what": {effect name: parameters}}."""
        ((name, parameters),) = ask["what"].items()
        start = time.monotonic()
        handler = {"power": self._cut_power, "eio": self._fail_disks, "full": self._fill, "slow": self._throttle, "damage": self._damage}[
            name
        ]
        results = merge_by_node(handler(ask["token"], ask["nodes"], parameters))
        reasons = [each["why"] for each in results.values() if each.get("why") and not each["in_place"]]
        in_place = bool(results) and all(each["in_place"] for each in results.values())
        evidence = {"in_place": in_place, "nodes": results, "took_ms": round((time.monotonic() - start) * 1e3, 2)}
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    def find_uncovered(self, places: Places) -> dict[str, Any]:
        """Return {"why": why a fault of these nodes' disks would miss the data of one of them, or "", "unused": none uses its disks}."""
        is_used = False
        for node, place in places.items():
            self._ledger.send_heartbeat()
            if why := explain_uncovered_data(node, place, self._started, SCAN_TIMEOUT_S):
                return {"why": why}
            self._ledger.send_heartbeat()
            is_used = is_used or has_used_disks(place, self._started, SCAN_TIMEOUT_S)
        return {"why": "", "unused": not is_used}

    def _cut_power(self, token: str, places: Places, parameters: dict[str, Any]) -> dict[str, Any]:
        """Freeze all nodes, then shut down all disks. The fault backend kills the frozen processes, so they never see an I/O error."""
        frozen = self._pauses.pause(token, places)["nodes"]
        unsynced = parameters.get("unsynced", "lost")
        in_call = self._pauses.wait_for_calls(token)
        # Until ext4's timer can have fired, as in a sweep, zeros at the end of a file result from the program's own syncs. They stay.
        is_commit_due = time.monotonic() - self._synced_at >= volumes.COMMIT_INTERVAL_S
        for node in in_call:
            # A call in progress can acknowledge nothing, but it may still change the data of which a part is to survive.
            if unsynced != "lost" and frozen[node]["in_place"]:
                frozen[node].update(in_place=False, why=f"{node} is still waiting for its disk, so its unsynced data cannot be saved")
        results = shut_down(self._owner, split_by_disk(places), parameters["journal"], seen=True, unsynced=unsynced)
        for node, place in places.items():
            if place.get("disks") == {}:  # without a disk, a node loses only its processes
                results[node] = {"in_place": True, "returned": 0}
        for disk, each in results.items():
            node = get_node(disk)
            state = {"unsynced": unsynced, volumes.NO_AUTO_FLUSH: each.pop(volumes.NO_AUTO_FLUSH, False)}
            before, saved = each.pop("before", {}), each.pop("saved", {})
            tails = each.pop("tails", {})
            if not is_commit_due or node in in_call or not frozen[node]["in_place"]:
                tails = {}
            if each.get("returned") == 0:
                # What was saved from a node that still ran may be older than what it has synced since.
                saved = saved if frozen[node]["in_place"] else {}
                writes = parameters.get("writes", {}).get(node, ())
                choice = Choice(f"{parameters.get('seed')} {node}", parameters.get("part", ""), writes, parameters.get("focus", ""))
                self._finishes[disk] = partial(_finish_power_loss, before, saved, tails, state, choice)
            each["pids"] = frozen[node]["pids"]
            if not frozen[node]["in_place"]:
                each.update(in_place=False, why=frozen[node].get("why", f"{node} was not frozen"))
        if not all(each["in_place"] for each in results.values()):
            self._pauses.undo(token)
        return results

    def _fail_disks(self, token: str, places: Places, parameters: dict[str, Any]) -> dict[str, Any]:
        places = split_by_disk(places)
        results = shut_down(self._owner, places, parameters["journal"], seen=False)
        return {node: {**each, "pids": places[node]["pids"]} for node, each in results.items()}

    def remount(self, token: str, places: Places) -> dict[str, Any]:
        """Remount disks that were shut down, once the nodes' processes are gone. Return {"nodes": {node: {"replayed", "lost"?, ...}}}."""
        if token in self._pauses.fault_ids:
            self._pauses.undo(token)
        results: dict[str, Any] = {node: {"in_place": True} for node, place in places.items() if place.get("disks") == {}}
        for node, place in split_by_disk(places).items():
            self._ledger.send_heartbeat()
            # An open filler would keep the disk from being unmounted. `reapply` fills it again after the restart.
            for fillers in self._full.values():
                if node in fillers:
                    fillers[node].close()
            try:
                results[node] = remount_disk(self._owner, node, place, self._finishes.get(node))
                self._finishes.pop(node, None)
            except OSError as error:
                results[node] = {"in_place": False, "why": str(error), "busy": error.errno == errno.EBUSY}
                if results[node]["busy"]:
                    break  # the fault backend retries, for the remaining nodes too
                self._finishes.pop(node, None)  # saved data must never be written over that of a later start
        return {"nodes": merge_by_node(results)}

    def flush(self, places: Places) -> dict[str, Any]:
        """Sync all nodes' volumes, so that a later power loss does not lose their current content."""
        began_ns = time.time_ns()
        for place in split_by_disk(places).values():
            self._ledger.send_heartbeat()
            if place.get("device"):
                with contextlib.suppress(FileNotFoundError), opened_folder(place, "disk") as fd:
                    volumes.flush([f"/proc/self/fd/{fd}"])
        self._synced_at = time.monotonic()
        if self._write_back is not None:
            self._write_back.note_sync(began_ns)
        return {}

    def drop(self, token: str, places: Places, path: str) -> dict[str, Any]:
        """Drop the unsynced data of one node's file, as a failed sync does. Return {"dropped_bytes"}, or {"in_place": False, "why"}."""
        ((node, place),) = places.items()
        try:
            if not (frozen := self._pauses.pause(token, places))["in_place"]:
                return {"in_place": False, "why": frozen["why"]}
            if self._pauses.wait_for_calls(token):
                return {"in_place": False, "why": f"{node} is still waiting for its disk, so its unsynced data cannot be dropped"}
            with opened_folder(place) as fd:
                return {"dropped_bytes": drop_dirty_pages(fd, path, require_own_device(self._owner, place, fd))}
        except OSError as error:
            return {"in_place": False, "why": f"{node}: the unsynced data of {path} could not be dropped: {error.strerror}"}
        finally:
            self._pauses.undo(token)

    def _fill(self, token: str, places: Places, parameters: dict[str, Any]) -> dict[str, Any]:
        fillers = self._full.setdefault(token, {})
        results: dict[str, Any] = {}
        for node, place in split_by_disk(places).items():
            try:
                filler = fillers[node] = DiskFiller(self._owner, place, int(parameters["left"]))
                full = filler.is_full()
                results[node] = {"in_place": full, "free_bytes": filler.free_at_first, "pids": place["pids"]}
                if not full:
                    results[node]["why"] = f"{node}: its disk still has room for {filler.free_bytes()} bytes"
            except OSError as error:
                results[node] = {"in_place": False, "why": f"{node}: {error}", "pids": place["pids"]}
        return results

    def _throttle(self, token: str, places: Places, parameters: dict[str, Any]) -> dict[str, Any]:
        """Slow the nodes' disks, and verify it by timing writes of our own. Return the evidence for each node."""
        by_node = self._slow.setdefault(token, {})
        results: dict[str, Any] = {}
        for node, place in split_by_disk(places).items():
            try:
                assert self._groups is not None, "a slow disk was requested without an I/O controller"
                throttle = by_node[node] = DiskThrottler(
                    self._groups, self._ledger.claims, node, place, int(parameters["bytes_per_s"]), int(parameters["per_s"])
                )
                self._ledger.send_heartbeat()  # the probes of many nodes may take longer than a lease
                throttle.enter()
                unthrottled_s, _ = throttle.measure()
                throttle.apply(self._throttles_of(node))
                throttled_s, min_duration = throttle.measure()
                results[node] = {
                    "in_place": throttled_s >= min_duration,
                    "before_ms": round(unthrottled_s * 1e3, 1),
                    "write_ms": round(throttled_s * 1e3, 1),
                }
                results[node].update(pids=place["pids"], device=throttle.device)
                if throttled_s < min_duration:
                    results[node]["why"] = (
                        f"{node}: a write took {throttled_s * 1000.0:.0f} ms, but should take {min_duration * 2000.0:.0f} ms at this rate"
                    )
                throttle.update_sector_count()
                throttle.sectors = 0  # our own writes do not count
            except OSError as error:
                results[node] = {"in_place": False, "why": f"{node}: {error.strerror or error}", "pids": place["pids"]}
        return results

    def open(self, token: str, places: Places, spec: dict[str, Any]) -> dict[str, Any]:
        """Prepare to damage files before the nodes are killed: open the folders, and save the chunks that will be reverted.

        Besides the keys that `choose_actions` uses, `spec` has "files" (a pattern), "service" ("down" if the node will be killed first),
        "exact" (node -> actions to replay), "seed" and "slots" (node -> its index in the helix layout).

        Return {"nodes": {node: {"in_place", "shared": who else uses the files, "why"?, "refused"?: why they may not be damaged}}}.
        """
        self._close_files(token)
        by_node, saved_by_node = self._open_files.setdefault(token, {}), self._saved_chunks.setdefault(token, {})
        results: dict[str, Any] = {}
        deadline = time.monotonic() + SCAN_TIMEOUT_S
        for node, place in places.items():
            try:
                damageable, shared = open_damageable_files(place, spec["files"], spec["service"] == "down")
                by_node[node], damageable.deadline = damageable, deadline
                # Reverting a chunk needs its earlier content, so those actions are chosen now. The others are chosen later,
                # when the files are damaged.
                actions = spec["exact"].get(node) or (self._choose_actions(damageable, node, spec) if spec["kind"] == "restore" else [])
                saved_by_node[node] = actions, damage.save_chunks(damageable, actions)
                if not (actions or damageable.files()):
                    raise OSError(0, f"no file matches {spec['files']}")
                results[node] = {"in_place": True, "shared": shared}
            except NotPermitted as refusal:
                results[node] = {"in_place": False, "refused": str(refusal)}
            except OSError as error:
                results[node] = {"in_place": False, "why": f"{node}: {error.strerror or error}"}
        if not all(each["in_place"] for each in results.values()):
            self._close_files(token)
        return {"nodes": results}

    def close(self, token: str) -> dict[str, Any]:
        """Close what `open` prepared, without damaging anything."""
        self._close_files(token)
        return {}

    def _damage(self, token: str, places: Places, spec: dict[str, Any]) -> dict[str, Any]:
        """Damage the files that `open` prepared, close them, and return the evidence for each node."""
        results: dict[str, Any] = {}
        deadline = time.monotonic() + SCAN_TIMEOUT_S
        try:
            for node, damageable in self._open_files.get(token, {}).items():
                actions, saved_chunks = self._saved_chunks[token][node]
                damageable.deadline = deadline
                try:
                    outcomes = damage.apply_damage(
                        damageable, actions or self._choose_actions(damageable, node, spec), saved_chunks, deadline
                    )
                except OSError as error:
                    outcomes = [{"act": [], "changed": 0, "why": str(error)}]
                changed = [each for each in outcomes if each["changed"]]
                damaged = sorted({damageable.full_name(each["act"][1], places[node]["data"]) for each in changed})
                results[node] = {"in_place": bool(changed), "damage": outcomes, "damaged": damaged, "pids": places[node]["pids"]}
                if not changed:
                    reasons = {each["why"] for each in outcomes if each.get("why")} or {
                        "no matching file is long enough, or the damage changed no bytes"
                    }
                    results[node]["why"] = f"{node}: {'; '.join(sorted(reasons))}"
        finally:
            self._close_files(token)
        return results

    def _choose_actions(self, damageable: DamageableFiles, node: str, spec: dict[str, Any]) -> list[Any]:
        return damage.choose_actions(damageable, spec, f"{spec['seed']} {node}", int(spec["slots"].get(node, 0)))

    def _close_files(self, token: str) -> None:
        for damageable in self._open_files.pop(token, {}).values():
            damageable.close()
        self._saved_chunks.pop(token, None)

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the active faults that fill or slow a disk."""
        return list(dict.fromkeys([*self._full, *self._slow]))

    def undo(self, token: str) -> dict[str, Any]:
        """Free the space or lift the throttle of the fault with id `token`, and return the evidence.

        A full disk counts as exercised if the node used up the remaining space, and a slow disk if the node read or wrote.
        """
        results: dict[str, Any] = {}
        for node, filler in self._full.pop(token, {}).items():
            is_freed = filler.release_space()
            filler.close()
            for other in (fillers[node] for fillers in self._full.values() if node in fillers):
                other.refill()
                is_freed = True  # the disk is meant to stay full, until the other fault ends
            exercised = filler.min_free < BLOCK_SIZE <= filler.free_at_first  # the node took the last blocks
            results[node] = {
                "in_place": is_freed,
                "exercised": exercised,
                "free_at_first": filler.free_at_first,
                "free_at_least": filler.min_free,
            }
        for node, throttle in self._slow.pop(token, {}).items():
            results[node] = self._unthrottle(throttle)
        for by_node in self._slow.values():  # other faults may slow the same node
            for throttle in by_node.values():
                with contextlib.suppress(OSError):
                    throttle.reapply(throttle.place, self._throttles_of(throttle.node))
        results = merge_by_node(results)
        reasons = [each["why"] for each in results.values() if each.get("why")]
        exercised = any(each["exercised"] for each in results.values())
        evidence = {"exercised": exercised, "in_place": all(each["in_place"] for each in results.values()), "nodes": results}
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    def _throttles_of(self, node: str) -> list[DiskThrottler]:
        return [by_node[node] for by_node in self._slow.values() if node in by_node]

    def _unthrottle(self, throttle: DiskThrottler) -> dict[str, Any]:
        throttle.update_sector_count()
        sectors = throttle.sectors
        failures, notes = throttle.undo()
        results: dict[str, Any] = {"in_place": not failures, "exercised": sectors > 0, "sectors": sectors}
        return {**results, **({"why": "; ".join(failures)} if failures else {}), **({"note": "; ".join(notes)} if notes else {})}

    def reapply(self, places: Places) -> None:
        """Fill or throttle the disks of restarted nodes again."""
        places = split_by_disk(places)
        for fillers in self._full.values():
            for node in fillers.keys() & places.keys():
                # The filler was closed for a remount, and the node is running again.
                if fillers[node].folder < 0 and places[node]["pids"]:
                    with contextlib.suppress(OSError):
                        fillers[node] = DiskFiller(self._owner, places[node], fillers[node].bytes_to_leave)
        for by_node in self._slow.values():
            for node in by_node.keys() & places.keys():
                if places[node]["pids"]:
                    with contextlib.suppress(OSError):
                        by_node[node].reapply(places[node], self._throttles_of(node))

    def describe_active(self) -> list[str]:
        """Return a description of each disk that this run has filled or slowed."""
        full = [f"the disk of {node} is full" for fillers in self._full.values() for node in fillers]
        return full + [f"the disk of {node} is slow" for by_node in self._slow.values() for node in by_node]

    def tick(self) -> None:
        """Record the minimum free space of full disks and the traffic on slow disks. Called every second."""
        for by_node in self._slow.values():
            for throttle in by_node.values():
                throttle.update_sector_count()
        for fillers in self._full.values():
            for filler in fillers.values():
                filler.sample_free_space()


def _finish_power_loss(
    before: dict[str, FileSnapshot],
    saved: dict[str, CachedFile],
    tails: dict[str, Tail],
    state: dict[str, Any],
    choice: Choice,
    folder: int,
) -> dict[str, Any]:
    """Write back the unsynced data that survives, and return {"state", "lost"}. The state's "loss" counts the files that differ."""
    if state["unsynced"] != "lost":
        state = {**state, **restore_part(folder, saved, state["unsynced"], choice)}
    restore_tails(folder, tails)
    after = snapshot_files(folder)
    lost, changed = compare_snapshots(before, after), sum(before.get(path) != after.get(path) for path in {*before, *after})
    loss = f"{lost['files_lost']} missing, {len(after.keys() - before.keys())} back, {changed} changed"
    return {"state": {**state, "loss": loss if changed or state.get("partial") else ""}, "lost": lost}
