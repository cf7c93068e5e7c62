"""Plays random clients and faults against a simulated cluster."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random

from testkit.consensus.core import Core
from testkit.consensus.simulation import Simulation
from testkit.consensus.switches import Switches

FAULTS = ("partition", "kill", "power", "pause", "clock", "delay", "reset")
OPS_PER_KEY = 30


def play_random(
    core_class: type[Core],
    seed: int,
    faults: Sequence[str] = FAULTS,
    seconds: float = 10.0,
    rate: float = 100.0,
    node_count: int = 3,
    switches: Switches | None = None,
) -> Simulation:
    """Run a load on registers and a set under overlapping faults, end the faults, and read everything back."""
    simulation, rng = Simulation(core_class, seed, node_count, switches), Random(seed)
    simulation.wait_for_primary()
    deadline, fault_at = simulation.now + seconds, simulation.now + 0.5
    repairs: list[tuple[float, Callable[[], None]]] = []
    while simulation.now < deadline:
        _submit_command(simulation, rng)
        simulation.run(rng.expovariate(rate))
        if faults and simulation.now >= fault_at:
            fault_at = simulation.now + rng.expovariate(1 / 0.7)
            duration_s = rng.choice([0.05, 0.3, 1.0, 2.0]) * rng.uniform(0.5, 1.5)
            repairs.append((simulation.now + duration_s, _inject_fault(simulation, rng, rng.choice(faults))))
        for due_at, repair in repairs:
            if due_at <= simulation.now:
                repair()
        repairs = [(due_at, repair) for due_at, repair in repairs if due_at > simulation.now]
    read_everything(simulation)
    return simulation


def read_everything(simulation: Simulation) -> None:
    """End all faults, let the cluster settle, and read every key through every node."""
    simulation.recover()
    simulation.run(3.0)
    reads = {call.command["key"]: "elements" if call.command["op"] in ("add", "elements") else "read" for call in simulation.calls}
    for node in simulation.nodes:
        for key, op in reads.items():
            simulation.submit(node, op, key)
        simulation.run(0.2)


def _submit_command(simulation: Simulation, rng: Random) -> None:
    number = len(simulation.calls)
    node, key = rng.choice(simulation.nodes), f"k{number // OPS_PER_KEY}"
    op = rng.choices(["read", "write", "cas", "add"], [4, 2, 1, 3])[0]
    if op == "read":
        simulation.submit(node, op, key)
    elif op == "cas":
        written = [call.command["value"] for call in simulation.calls[-OPS_PER_KEY:] if call.command["op"] == "write"]
        simulation.submit(node, op, key, old=written[-1] if written else 0, value=number)
    else:
        simulation.submit(node, op, "set" if op == "add" else key, value=number)


def _inject_fault(simulation: Simulation, rng: Random, fault: str) -> Callable[[], None]:
    """Inject a fault, more often than not on a primary, and return the function that ends it."""
    node = rng.choice(rng.choice([simulation.list_primaries() or simulation.nodes, simulation.nodes]))
    other = rng.choice(simulation.list_others(node))
    victims = rng.choice([[node], [node], [node], [node, other], simulation.nodes])
    match fault:
        case "partition":
            cut_off = rng.choice([[other], simulation.list_others(node), simulation.list_others(node)])
            for peer in cut_off:
                simulation.cut(node, peer)
            return lambda: _join_all(simulation, node, cut_off)
        case "kill":
            simulation.kill(*victims)
            return lambda: simulation.start(*victims)
        case "power":
            simulation.cut_power(*victims)
            return lambda: simulation.start(*victims)
        case "pause":
            simulation.pause(node)
            return lambda: simulation.resume(node)
        case "clock":
            simulation.skew_clock(node, rng.uniform(-3, 3), rng.choice([1.0, 1.0, 0.5, 2.0]))
            return lambda: simulation.skew_clock(node)
        case "delay":
            simulation.delay(node, other, rng.uniform(0.02, 0.6))
            return lambda: simulation.delay(node, other, 0.0)
        case "reset":
            simulation.reset(node, other)
            return lambda: None
    raise ValueError(f"the simulation has no fault {fault!r}")


def _join_all(simulation: Simulation, node: str, peers: Sequence[str]) -> None:
    for peer in peers:
        simulation.join(node, peer)
