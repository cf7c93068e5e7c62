"""Routes the agent's commands to the managers of its effects, and undoes faults across all of them.

Each kind of effect (pauses, clocks, blocked links, ...) has one manager, in a module of its own. All managers implement EffectManager, so
the main loop (`serve.py`) treats them alike. A manager records each change in the ledger before making it, so that the watchdog can undo
it.
"""

from __future__ import annotations

import contextlib
import math
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from .clock.clocks import Clocks
from .clock.machine import RealClock, real_clock_mechanism
from .clock.offsets import measure_offsets
from .clock.preflight import clock_mechanism
from .disks.disks import Disks
from .errors import format_error
from .interference import describe_interference
from .limits.cpu import CpuLimit
from .limits.fds import DescriptorLimit
from .limits.limits import Limits
from .limits.memory import MemoryHeadroom
from .limits.scheduling import Scheduling
from .links.at_receiver import choose_at_receiver, own_ssh_connection
from .links.cuts import Cuts, choose_blocking_mechanism
from .links.dns import Dns
from .links.dns import mechanism as dns_mechanism
from .links.flaps import Flaps
from .links.host_probes import HostProbes
from .links.host_resets import HostResets
from .links.other_harnesses import BLOCKED_TOPIC, OtherHarnesses
from .links.receiver_table import SshConnection
from .links.resets import Resets
from .links.topology import describe_own_identity
from .pods.services import ServiceCuts
from .pods.sockets import PodSockets
from .points.launcher import seccomp_mechanism
from .processes.crashes import kill_process
from .processes.pauses import Pauses, pause_mechanism
from .quality.host_bursts import HostBursts
from .quality.host_shapes import HostLinks, choose_host_links
from .quality.mechanisms import choose_shapes, reset_mechanism
from .quality.shapes import Shapes
from .stalls.stalls import Stalls
from .undo.ledger import Ledger

if TYPE_CHECKING:
    from .links.selection import BlockingMechanism

DOWN_TOPIC = "down"  # the topic under which a harness announces the containers that it has killed or stopped
Command = Callable[[dict[str, Any]], dict[str, Any]]


class EffectManager(Protocol):
    """Manages all active effects of one kind."""

    @property
    def fault_ids(self) -> Sequence[str]:
        """The ids of the active faults."""
        ...

    def undo(self, token: str) -> dict[str, Any]:
        """Undo the effects of the fault with id `token`. This must be idempotent.

        Return the evidence: "exercised", "in_place" (a probe confirmed that the effects are gone), and any measurements.
        """
        ...

    def describe_active(self) -> list[str]:
        """Return a description of each active effect."""
        ...

    def tick(self) -> None:
        """Renew leases and check the effects. Called every second."""
        ...

    def reapply(self, places: dict[str, Any]) -> None:
        """Apply the active effects to restarted nodes, which have new pids, a new namespace and possibly a new address."""
        ...


class Effects:
    """The effect managers of one agent, and the table of their commands."""

    def __init__(self, ledger: Ledger) -> None:
        self.ledger = ledger
        self.pauses, self.clocks = Pauses(ledger), Clocks(ledger)
        self.cuts: Cuts | None = None
        self.shapes: Shapes | None = None
        self.flaps: Flaps | None = None
        self.host_probes = HostProbes()
        self.protected_connections: list[SshConnection] = []  # on an ssh host: the harness's own connections, which no fault may affect
        self.real_clock = RealClock(ledger)
        self.dns = Dns(ledger)
        self.disks = Disks(ledger, self.pauses)
        stalls = Stalls()
        cpu = CpuLimit(ledger)
        self.limits = Limits(ledger, [cpu, MemoryHeadroom(ledger), DescriptorLimit(ledger), Scheduling(ledger)])
        # A paused process must not be continued by the signals that throttle its CPU.
        self.pauses.exempt = cpu.throttle.exempt
        self._periodic_errors: dict[str, str] = {}  # fault id -> the first error in its periodic work
        self._renewed_at: dict[str, float] = {}  # id of a fault with a lease -> when the last renewal began
        self.managers: list[EffectManager] = [stalls, self.pauses, self.clocks, self.real_clock, self.limits, self.disks, self.dns]
        self.commands: dict[str, Command] = {
            "cut": self._cut,
            "shape": self._shape,
            "waiting": lambda request: {"links": self.shapes.list_waiting() if self.shapes is not None else []},
            "release": self._release,
            "flap": self._flap,
            "dns": lambda request: self.dns.block(request["token"], request["nodes"]),
            "reset": self._reset,
            "pause": lambda request: self.pauses.pause(request["token"], request["nodes"]),
            "crash": lambda request: kill_process(request["pid"]),
            "skew": lambda request: self.clocks.skew(request["token"], request["clocks"], request["nodes"]),
            "limit": lambda request: self.limits.limit(request["token"], request["limits"], request["nodes"]),
            "renew": self._reapply,
            "down": self._announce_down,
            "others": lambda request: {"others": describe_interference(ledger.claims, request["nodes"])},
            "offsets": lambda request: measure_offsets(request["nodes"]),
            **self.disks.commands,
            **stalls.commands,
            "listen": lambda request: self.host_probes.listen(request["addresses"]),
            "speak": lambda request: self.host_probes.send(request["nonce"], request["paths"]),
            "heard": self._collect_probes,
            "identity": lambda request: describe_own_identity(),
            "identities": self._learn_identities,
            "keep": self._protect_connections,
            "shape-proved": lambda request: self.shapes.start_counting(request["token"]) if isinstance(self.shapes, HostLinks) else {},
            **HostBursts().commands,
            **HostResets(self.protected_connections).commands,
            "set-clock": lambda request: self.real_clock.bump(request["token"], request["clocks"]),
        }

    def open(self, run: str, lease_s: float, request: dict[str, Any]) -> dict[str, dict[str, Any]]:
        """Detect which effects work on this machine. Return effect -> {"name" of its mechanism, "works", "why", "mend"}.

        Optional keys of the request:

            links     false if links cannot be affected; "receiver" on an ssh host, where packets are dropped as they arrive
            keep      the harness's own ssh connections, which no fault may affect
            pod       true in the network namespace of a Kubernetes pod, which otherwise is like an ssh host
            volumes   the result of creating the nodes' volumes
        """
        mechanisms: dict[str, dict[str, Any]] = {
            "pause": pause_mechanism(),
            "process": {"name": "signals, sent by the cluster", "works": True},
        }
        mechanisms["maintenance"] = {"name": "the target's own actions, if it declares any", "works": True}
        mechanisms["command"] = {"name": "a shell, started by the cluster", "works": True}
        if request.get("links", True):
            backend: BlockingMechanism | None
            if request.get("links") == "receiver":
                backend, reason = choose_at_receiver(run, lease_s, self.ledger, request.get("keep", ()))
            else:
                backend, reason = choose_blocking_mechanism(run, lease_s, self.ledger)
            if backend is not None:
                self.cuts = Cuts(self.ledger, backend)
                self.flaps = Flaps(self.cuts)
                self.managers[:0] = [self.flaps, self.cuts]  # first, because flapping must stop before its links are unblocked
                self._open_shapes(run, lease_s, request, mechanisms)
                if request.get("pod"):
                    services = ServiceCuts(self.ledger, self.cuts)
                    self.managers.append(services)
                    self.commands.update({**services.commands, **PodSockets().commands})
            mechanisms["flap"] = {
                "name": f"{backend.mechanism}, toggled" if backend else "",
                "works": backend is not None,
                "why": reason,
            }
            mechanisms["links"] = {"name": backend.mechanism if backend else "", "works": backend is not None, "why": reason}
        self.ledger.send_heartbeat()  # on a busy machine these checks may take longer than a lease
        mechanisms["dns"] = dns_mechanism()
        mechanisms["clock"] = clock_mechanism(is_named=bool(request.get("record")))  # only the local cluster has its own record
        mechanisms["disk:call"] = seccomp_mechanism()
        self.ledger.send_heartbeat()
        if request.get("links") == "receiver":  # an ssh host; elsewhere the nodes share the machine's clock
            mechanisms["clock:real"] = real_clock_mechanism()
        mechanisms.update(self.limits.open())
        self.ledger.send_heartbeat()
        mechanisms.update(self.disks.mechanisms(request.get("volumes")))
        self.disks.start_write_back(request.get("volumes"))
        return mechanisms

    def _cut(self, request: dict[str, Any]) -> dict[str, Any]:
        assert self.cuts is not None, "a partition was requested, but links cannot be blocked here"
        return dict(self.cuts.block(request["token"], [(a, b) for a, b in request["pairs"]], request["nodes"]))

    def _announce_down(self, request: dict[str, Any]) -> dict[str, Any]:
        """Announce the containers that this run keeps down, and return those that other runs keep down (name -> run id)."""
        self.ledger.claims.announce(DOWN_TOPIC, request["names"])
        return {"others": {name: run for run, names in self.ledger.claims.announced(DOWN_TOPIC).items() for name in names}}

    def _reset(self, request: dict[str, Any]) -> dict[str, Any]:
        others = OtherHarnesses(self.ledger.claims)
        degraded = others.degraded | (self.shapes.degraded_pairs if self.shapes is not None else set())
        resets = Resets(degraded, lambda pairs: others.runs_affecting(pairs, BLOCKED_TOPIC))
        with self.cuts.unwatched() if self.cuts is not None else contextlib.nullcontext():
            return resets.reset([(a, b) for a, b in request["pairs"]], request["nodes"])

    def _learn_identities(self, request: dict[str, Any]) -> dict[str, Any]:
        for manager in (self.cuts, self.shapes):
            if isinstance(manager, (Cuts, HostLinks)):
                self._run_guarded(manager, partial(manager.learn, request["identities"]))
        return {}

    def _open_shapes(self, run: str, lease_s: float, request: dict[str, Any], all_mechanisms: dict[str, dict[str, Any]]) -> None:
        """Choose a mechanism for degrading links, and let the managers of blocked and degraded links see each other's state."""
        cuts = self.cuts
        assert cuts is not None
        if request.get("links") == "receiver":
            self.dns.own_host = True
            self.protected_connections += [*request.get("keep", ()), *([connection] if (connection := own_ssh_connection()) else [])]
            self.shapes, mechanisms = choose_host_links(run, lease_s, self.ledger, self.protected_connections)
        else:
            self.shapes, mechanisms = choose_shapes(run, lease_s, self.ledger, cuts.on_bridge, lambda: cuts.blocked_pairs)
        all_mechanisms.update(mechanisms, reset=reset_mechanism())
        cuts.watch.protected = self.protected_connections
        if self.shapes is not None:
            shapes = self.shapes
            shapes.watch.protected = self.protected_connections
            cuts.queued = lambda: shapes.queued_pairs
            cuts.degraded = lambda: shapes.degraded_pairs
            if cuts.on_bridge:  # otherwise links are blocked at the receiver, after our forwarder has delivered
                cuts.on_change = shapes.set_blocked
            self.managers.insert(0, shapes)

    def _flap(self, request: dict[str, Any]) -> dict[str, Any]:
        assert self.flaps is not None, "flapping was requested, but links cannot be blocked here"
        return self.flaps.flap(request)

    def _shape(self, request: dict[str, Any]) -> dict[str, Any]:
        assert self.shapes is not None, "link degradation was requested, but links cannot be degraded here"
        return self.shapes.shape(request["token"], [(a, b) for a, b in request["pairs"]], request["quality"], request["nodes"])

    def _release(self, request: dict[str, Any]) -> dict[str, Any]:
        assert self.shapes is not None, "a release was requested, but links cannot be held here"
        self.shapes.release({(source, destination): count for source, destination, count in request["bursts"]})
        return {}

    def _protect_connections(self, request: dict[str, Any]) -> dict[str, Any]:
        self.protected_connections += request["connections"]
        if self.cuts is not None:
            self.cuts.protect(request["connections"])
        return {}

    def _collect_probes(self, request: dict[str, Any]) -> dict[str, Any]:
        if self.cuts is not None:
            self.cuts.note_probes({(source, destination): number for source, destination, number in request["sent"]})
        return self.host_probes.collect(
            request["nonce"], [(source, destination) for source, destination, _ in request["sent"]], request["wait_s"]
        )

    def _reapply(self, request: dict[str, Any]) -> dict[str, Any]:
        for manager in self.managers:
            self._run_guarded(manager, partial(manager.reapply, request["nodes"]))
        return {}

    def _run_guarded(self, manager: EffectManager, action: Callable[[], None]) -> None:
        """Run a manager's periodic work. An error affects neither the agent nor other managers; its faults are then not verified."""
        try:
            action()
        except Exception as error:
            self.note_error(manager.fault_ids, format_error(error))

    def note_error(self, tokens: Sequence[str], message: str) -> None:
        """Record that these faults may have lapsed. It is reported when they end."""
        for token in tokens:
            if token not in self._periodic_errors:
                print(f"fault {token}: {message}", file=sys.stderr, flush=True)
                self._periodic_errors[token] = message

    def _check_leases(self) -> None:
        """Record the faults whose leases have run out because the agent was kept from renewing them."""
        now = time.monotonic()
        late = [token for token, renewed_at in self._renewed_at.items() if now - renewed_at > self.ledger.lease_s]
        self.note_error(late, f"the agent did not renew it within its lease of {self.ledger.lease_s:.3g} s")

    @property
    def needs_sweep(self) -> bool:
        """Whether `sweep` needs to be called."""
        return self.clocks.needs_sweep or self.limits.needs_sweep or bool(self.shapes is not None and self.shapes.fault_ids)

    @property
    def next_due(self) -> float:
        """The time (time.monotonic) at which `run_due` must next be called."""
        return self.flaps.next_due if self.flaps is not None else math.inf

    def run_due(self) -> None:
        """Do the work that is scheduled for an exact time: toggle flapping links."""
        if self.flaps is not None:
            self._run_guarded(self.flaps, self.flaps.run_due)

    def sweep(self) -> None:
        """Do the periodic work that is needed more often than once a second."""
        self._run_guarded(self.clocks, self.clocks.sweep)
        self._run_guarded(self.limits, self.limits.sweep)
        if self.shapes is not None and self.shapes.fault_ids:
            self._run_guarded(self.shapes, self.shapes.sync_foreign_blocks)

    @property
    def fault_ids(self) -> list[str]:
        """The ids of all active faults."""
        return list(dict.fromkeys(token for manager in self.managers for token in manager.fault_ids))

    def undo(self, token: str) -> dict[str, Any]:
        """Undo the fault with id `token` in every manager, and return the merged evidence.

        The fault was exercised if any of its effects was. It is undone ("in_place") only if all of them are. It has "unverified"
        with the reason if it lapsed or was bypassed, and then does not count as exercised.
        """
        self._check_leases()
        self._renewed_at.pop(token, None)
        merged: dict[str, Any] = {"exercised": False, "in_place": True}
        for manager in self.managers:
            if token in manager.fault_ids:
                try:
                    evidence = manager.undo(token)
                except Exception as error:  # the other managers must still undo their part
                    evidence = {"exercised": False, "in_place": False, "why": format_error(error)}
                exercised, in_place = merged["exercised"] or evidence["exercised"], merged["in_place"] and evidence["in_place"]
                merged.update(evidence, exercised=exercised, in_place=in_place)
        if merged.pop("void", False):  # a flapping link that never came up was merely blocked
            merged["exercised"] = False
        if periodic_error := self._periodic_errors.pop(token, ""):
            merged["why"] = "; ".join(filter(None, [merged.get("why"), f"an error interrupted it: {periodic_error}"]))
            merged.setdefault("unverified", f"an error interrupted it: {periodic_error}")
        if merged.get("unverified"):
            merged["exercised"] = False
        return merged

    def describe_active(self) -> list[str]:
        """Return a description of each active effect."""
        return [description for manager in self.managers for description in manager.describe_active()]

    def tick(self) -> None:
        """Let every manager renew its leases and check its effects. Called every second."""
        self._check_leases()
        leased = [token for manager in (self.cuts, self.shapes, self.dns) if manager is not None for token in manager.fault_ids]
        self._renewed_at = dict.fromkeys(leased, time.monotonic())
        for manager in self.managers:
            self._run_guarded(manager, manager.tick)
