"""Manages a run's disk faults: power loss, failed, full and slow disks, and file damage.

They share one manager because they interact. For example, the file that fills a disk must be closed before the disk is remounted, and the
disk must be filled again afterwards.

Only the cluster can kill and start nodes, so a power loss takes three steps: the `disk` command freezes the nodes and shuts down their
disks, the fault backend kills the nodes, and `disk_revive` remounts the disks and reports what was lost.
"""

from __future__ import annotations

import contextlib
import errno
import time
from typing import Any

from ..processes.pauses import Pauses
from ..undo.ledger import Ledger
from . import damage, slow, volumes
from .damageable import DamageableFiles
from .files import Seen, folder
from .full import BLOCK, Filler
from .ownership import NotPermitted, damageable_files
from .shutdown import revive, shut_down
from .slow import Throttle

Places = dict[str, dict[str, Any]]
LOOK_S = 4.0  # time limit for scanning the files of all nodes; a lease lasts 8 s
NOT_ASKED = "the nodes have no file systems of their own: it was not known at the start that this run would need them"


class Disks:
    """Handles the disk commands. Full and slow disks are the only effects that it has to undo (see `Holder` in `effects.py`)."""

    def __init__(self, ledger: Ledger, pauses: Pauses) -> None:
        self._ledger, self._pauses = ledger, pauses
        self._groups = slow.groups(ledger)
        self._full: dict[str, dict[str, Filler]] = {}
        self._slow: dict[str, dict[str, Throttle]] = {}
        self._held: dict[str, dict[str, DamageableFiles]] = {}  # fault id -> node -> its files, kept open while the node is killed
        self._kept: dict[str, dict[str, tuple[list[Any], dict[int, bytes]]]] = {}
        self._before: dict[str, dict[str, Seen]] = {}  # node -> its files just before the power loss
        self.commands = {
            "disk": self.disk,
            "disk_open": lambda ask: self.open(ask["token"], ask["nodes"], ask["what"]),
            "disk_close": lambda ask: self.close(ask["token"]),
            "disk_revive": lambda ask: self.revive(ask["token"], ask["nodes"]),
            "disk_flush": lambda ask: self.flush(ask["nodes"]),
        }

    def mechanisms(self, own: dict[str, Any] | None) -> dict[str, dict[str, Any]]:
        """Return the mechanism for each disk effect. `own` is the cluster's report on the run's volumes, or None without any."""
        if own is None:
            why, mend = volumes.why_not()
            own = {"works": False, "why": why or NOT_ASKED, "mend": mend}
        fs = f"{own.get('fs', volumes.FS)} on a loop device"
        refused: dict[str, Any] = {key: own[key] for key in ("works", "why", "mend") if key in own and not own["works"]}
        found: dict[str, dict[str, Any]] = {
            "disk:power": {"name": f"FS_IOC_SHUTDOWN, {fs}", "works": True, **refused},
            "disk:eio": {"name": f"FS_IOC_SHUTDOWN, {fs}", "works": True, **refused},
            "disk:full": {"name": f"fallocate, {fs}", "works": True, **refused},
            "disk:damage": {"name": "writes to the node's files", "works": True},
        }
        throttle = slow.mechanism(self._groups)
        usable = own["works"] or not throttle["works"] or own.get("attached")
        found["disk:slow"] = throttle if usable else {"name": throttle["name"], **refused}
        return found

    def disk(self, ask: dict[str, Any]) -> dict[str, Any]:
        """Inject one disk effect and return the evidence. The request is {"token", "nodes", "what": {effect name: parameters}}."""
        ((name, how),) = ask["what"].items()
        start = time.monotonic()
        act = {"power": self._power, "eio": self._eio, "full": self._fill, "slow": self._throttle, "damage": self._damage}[name]
        shown = act(ask["token"], ask["nodes"], how)
        whys = [each["why"] for each in shown.values() if each.get("why") and not each["in_place"]]
        in_place = bool(shown) and all(each["in_place"] for each in shown.values())
        evidence = {"in_place": in_place, "nodes": shown, "took_ms": round((time.monotonic() - start) * 1e3, 2)}
        return {**evidence, **({"why": "; ".join(whys)} if whys else {})}

    def _power(self, token: str, places: Places, how: dict[str, Any]) -> dict[str, Any]:
        """Freeze all nodes, then shut down all disks. The fault backend kills the frozen processes, so they never see an I/O error."""
        frozen = self._pauses.pause(token, places)["nodes"]
        shown = shut_down(self._ledger.run, places, how["journal"], seen=True)
        for node, each in shown.items():
            self._before[node] = each.pop("before", {})
            each["pids"] = frozen[node]["pids"]
            if not frozen[node]["in_place"]:
                each.update(in_place=False, why=frozen[node].get("why", f"{node} was not frozen"))
        if not all(each["in_place"] for each in shown.values()):
            self._pauses.undo(token)
        return shown

    def _eio(self, token: str, places: Places, how: dict[str, Any]) -> dict[str, Any]:
        shown = shut_down(self._ledger.run, places, how["journal"], seen=False)
        return {node: {**each, "pids": places[node]["pids"]} for node, each in shown.items()}

    def revive(self, token: str, places: Places) -> dict[str, Any]:
        """Remount disks that were shut down, once the nodes' processes are gone. Return {"nodes": {node: {"replayed", "lost"?, ...}}}."""
        if token in self._pauses.tokens:
            self._pauses.undo(token)
        shown: dict[str, Any] = {}
        for node, place in places.items():
            for fillers in self._full.values():
                if node in fillers:
                    fillers[node].close()
            try:
                shown[node] = revive(self._ledger.run, node, place, self._before.get(node))
                self._before.pop(node, None)
            except OSError as error:
                shown[node] = {"in_place": False, "why": str(error), "busy": error.errno == errno.EBUSY}
                if shown[node]["busy"]:
                    break  # the fault backend retries, for the remaining nodes too
        return {"nodes": shown}

    def flush(self, places: Places) -> dict[str, Any]:
        """Sync the nodes' volumes, so that a later power loss does not lose their current content."""
        for place in places.values():
            if place.get("device"):
                with contextlib.suppress(FileNotFoundError), folder(place, "disk") as fd:
                    volumes.flush([f"/proc/self/fd/{fd}"])
        return {}

    def _fill(self, token: str, places: Places, how: dict[str, Any]) -> dict[str, Any]:
        fillers = self._full.setdefault(token, {})
        shown: dict[str, Any] = {}
        for node, place in places.items():
            try:
                filler = fillers[node] = Filler(self._ledger.run, place, int(how["left"]))
                full = filler.is_full()
                shown[node] = {"in_place": full, "free_bytes": filler.free_at_first, "pids": place["pids"]}
                if not full:
                    shown[node]["why"] = f"{node}: its disk still has room for {filler.free()} bytes"
            except OSError as error:
                shown[node] = {"in_place": False, "why": f"{node}: {error}", "pids": place["pids"]}
        return shown

    def _throttle(self, token: str, places: Places, how: dict[str, Any]) -> dict[str, Any]:
        held = self._slow.setdefault(token, {})
        shown: dict[str, Any] = {}
        for node, place in places.items():
            try:
                assert self._groups is not None, "the plane asks for no slow disk where there is no controller"
                throttle = held[node] = Throttle(self._groups, self._ledger.claims, node, place, int(how["bytes_per_s"]), int(how["per_s"]))
                throttle.enter()
                before, _ = throttle.measure()
                throttle.apply(self._of(node))
                took, least = throttle.measure()
                shown[node] = {"in_place": took >= least, "before_ms": round(before * 1e3, 1), "write_ms": round(took * 1e3, 1)}
                shown[node].update(pids=place["pids"], device=throttle.device)
                if took < least:
                    shown[node]["why"] = f"{node}: a write took {took * 1e3:.0f} ms, at this rate it should take {least * 2e3:.0f} ms"
                throttle.count()
                throttle.sectors = 0  # our own writes do not count
            except OSError as error:
                shown[node] = {"in_place": False, "why": f"{node}: {error.strerror or error}", "pids": place["pids"]}
        return shown

    def open(self, token: str, places: Places, what: dict[str, Any]) -> dict[str, Any]:
        """Prepare to damage files before the nodes are killed: open the folders, and save the chunks that will be reverted.

        Return {"nodes": {node: {"in_place", "shared": who else uses the files, "why"?, "refused"?: why they may not be damaged}}}.
        """
        self._let_go(token)
        held, kept = self._held.setdefault(token, {}), self._kept.setdefault(token, {})
        shown: dict[str, Any] = {}
        until = time.monotonic() + LOOK_S
        for node, place in places.items():
            try:
                damageable, shared = damageable_files(place, what["files"], what["service"] == "down")
                held[node], damageable.until = damageable, until
                acts = what["exact"].get(node) or (self._draw(damageable, node, what) if what["kind"] == "restore" else [])
                kept[node] = acts, damage.keep(damageable, acts)
                if not (acts or damageable.files()):
                    raise OSError(0, f"no file fits {what['files']}")
                shown[node] = {"in_place": True, "shared": shared}
            except NotPermitted as refusal:
                shown[node] = {"in_place": False, "refused": str(refusal)}
            except OSError as error:
                shown[node] = {"in_place": False, "why": f"{node}: {error.strerror or error}"}
        if not all(each["in_place"] for each in shown.values()):
            self._let_go(token)
        return {"nodes": shown}

    def close(self, token: str) -> dict[str, Any]:
        """Close what `open` prepared, without damaging anything."""
        self._let_go(token)
        return {}

    def _damage(self, token: str, places: Places, what: dict[str, Any]) -> dict[str, Any]:
        shown: dict[str, Any] = {}
        until = time.monotonic() + LOOK_S
        try:
            for node, damageable in self._held.get(token, {}).items():
                acts, kept = self._kept[token][node]
                damageable.until = until
                try:
                    done = damage.damage(damageable, acts or self._draw(damageable, node, what), kept, until)
                except OSError as error:
                    done = [{"act": [], "changed": 0, "why": str(error)}]
                changed = [each for each in done if each["changed"]]
                damaged = sorted({damageable.full_name(each["act"][1], places[node]["data"]) for each in changed})
                shown[node] = {"in_place": bool(changed), "damage": done, "damaged": damaged, "pids": places[node]["pids"]}
                if not changed:
                    whys = {each["why"] for each in done if each.get("why")} or {"no file that fits is long enough, or nothing differed"}
                    shown[node]["why"] = f"{node}: {'; '.join(sorted(whys))}"
        finally:
            self._let_go(token)
        return shown

    def _draw(self, damageable: DamageableFiles, node: str, what: dict[str, Any]) -> list[Any]:
        return damage.choose(damageable, what, f"{what['seed']} {node}", int(what["slots"].get(node, 0)))

    def _let_go(self, token: str) -> None:
        for damageable in self._held.pop(token, {}).values():
            damageable.close()
        self._kept.pop(token, None)

    @property
    def tokens(self) -> list[str]:
        """The ids of the active faults that fill or slow a disk."""
        return list(dict.fromkeys([*self._full, *self._slow]))

    def undo(self, token: str) -> dict[str, Any]:
        """Free the space or lift the throttle of the fault with id `token`, and return the evidence.

        A full disk counts as exercised if the node used up the remaining space, and a slow disk if the node read or wrote.
        """
        shown: dict[str, Any] = {}
        for node, filler in self._full.pop(token, {}).items():
            gone = filler.empty()
            filler.close()
            exercised = filler.least < BLOCK <= filler.free_at_first  # the node took the last blocks
            shown[node] = {"in_place": gone, "exercised": exercised, "free_at_first": filler.free_at_first, "free_at_least": filler.least}
        for node, throttle in self._slow.pop(token, {}).items():
            shown[node] = self._unthrottle(throttle)
        for held in self._slow.values():  # other faults may slow the same node
            for throttle in held.values():
                with contextlib.suppress(OSError):
                    throttle.again(throttle.place, self._of(throttle.node))
        whys = [each["why"] for each in shown.values() if each.get("why")]
        exercised = any(each["exercised"] for each in shown.values())
        evidence = {"exercised": exercised, "in_place": all(each["in_place"] for each in shown.values()), "nodes": shown}
        return {**evidence, **({"why": "; ".join(whys)} if whys else {})}

    def _of(self, node: str) -> list[Throttle]:
        return [held[node] for held in self._slow.values() if node in held]

    def _unthrottle(self, throttle: Throttle) -> dict[str, Any]:
        throttle.count()
        sectors = throttle.sectors
        left, notes = throttle.undo()
        shown: dict[str, Any] = {"in_place": not left, "exercised": sectors > 0, "sectors": sectors}
        return {**shown, **({"why": "; ".join(left)} if left else {}), **({"note": "; ".join(notes)} if notes else {})}

    def renew(self, places: Places) -> None:
        """Fill or throttle the disks of restarted nodes again."""
        for fillers in self._full.values():
            for node in fillers.keys() & places.keys():
                if fillers[node].folder < 0 and places[node]["pids"]:
                    with contextlib.suppress(OSError):
                        fillers[node] = Filler(self._ledger.run, places[node], fillers[node].left)
        for held in self._slow.values():
            for node in held.keys() & places.keys():
                if places[node]["pids"]:
                    with contextlib.suppress(OSError):
                        held[node].again(places[node], self._of(node))

    def traces(self) -> list[str]:
        """Return a description of each disk that this run has filled or slowed."""
        full = [f"the disk of {node} is full" for fillers in self._full.values() for node in fillers]
        return full + [f"the disk of {node} is slow" for held in self._slow.values() for node in held]

    def each_second(self) -> None:
        """Record the minimum free space of full disks and the traffic on slow disks. Called every second."""
        for held in self._slow.values():
            for throttle in held.values():
                throttle.count()
        for fillers in self._full.values():
            for filler in fillers.values():
                filler.look()
