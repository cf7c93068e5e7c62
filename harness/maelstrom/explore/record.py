"""Stores one explored order (a simulated execution, see `order.py`) as an ordinary run folder, with simulated timestamps.

`show`, `explain`, `open` and `check` then read it like any other run. The order is encoded in the target's option `replay`, so `run` can
repeat it from the stored plan alone.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import ClusterDescribed, Nodes
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.events.messages import BadMessage, MessagesCounted, NetworkOpened
from splitbrain.harness.core.events.run import PhaseBegan, Started
from splitbrain.harness.core.message import encode
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.write import write_history
from splitbrain.harness.maelstrom.explore.order import Order
from splitbrain.harness.maelstrom.explore.search import OrderPlayer, pin_to_core
from splitbrain.harness.maelstrom.explore.simulation import SIMULATED_RUN_ID, Execution
from splitbrain.harness.maelstrom.network import MessageNetwork
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.messages import MESSAGES_FILE, MessageJournal

LOG_TIMESTAMP, MAX_REPLAYS = "00:00:00.000 ", 5
played_orders: dict[str, Execution] = {}  # executions that were just played, by their encoded order


def record_order(setup: Setup, folder: Path, text: str) -> int:
    """Write the run folder for the order encoded in `text`. Use the cached execution if it was just played, otherwise play it now."""
    execution = played_orders.pop(text, None) or _play(setup, msgspec.json.decode(text, type=Order))
    for name, log in execution.logs.items():
        (folder / "logs" / name).mkdir(parents=True, exist_ok=True)
        (folder / "logs" / name / "service.log").write_text("".join(f"{LOG_TIMESTAMP}{line}\n" for line in log.splitlines()))
    header = {"run": f"{folder.name}-{SIMULATED_RUN_ID}", "workload": setup.workload.name, "target": setup.target.name}
    write_history(History(_add_loss_fault(execution), header), folder / "history.jsonl")
    journal = MessageJournal(folder / MESSAGES_FILE)
    for n, sent, arrived, src, dest, lost, body in execution.messages:
        journal.counts["nodes"] += src in setup.nodes and dest in setup.nodes
        journal.record(n, sent, arrived, src, dest, lost, body)
    journal.close()
    (folder / "events.jsonl").write_bytes(
        b"".join(encode(encode_event(event)) + b"\n" for event in _build_events(setup.nodes, execution, journal.counts))
    )
    return 0


def _play(setup: Setup, order: Order) -> Execution:
    """Play an order. Retry a few times if it shows no anomaly, because the programs may be nondeterministic."""
    player = OrderPlayer(setup, setup.target.settle_s)
    with pin_to_core(0):
        outcomes = (player.play(order) for _ in range(MAX_REPLAYS))
        outcome = next(outcomes)
        while outcome.found is None and (following := next(outcomes, None)) is not None:
            outcome = following
    return outcome.played


def _add_loss_fault(execution: Execution) -> list[Op]:
    """Return the history with the message losses added as one fault.

    The fault lasts from the first lost message until the final reads, since nothing makes up for a loss before then.
    """
    lost = [(sent, arrived, src, dest) for _, sent, arrived, src, dest, why, _ in execution.messages if why]
    if not lost:
        return execution.ops
    pairs = [list(pair) for pair in dict.fromkeys((src, dest) for *_, src, dest in lost)]
    details = {
        "line": 0,
        "target": "",
        "params": {},
        "nodes": [],
        "pairs": pairs,
        "result": "injected",
        "mechanism": MessageNetwork.mechanism,
    }
    evidence = {"in_place": True, "exercised": True}
    begins, ends = min(sent for sent, *_ in lost), max(arrived for _, arrived, *_ in lost)
    # Heal at the first operation of the final phase (phases[1]), or else when the last lost message was due.
    ends = min((op.time for op in execution.ops if op.time > execution.phases[1].start), default=ends)
    fault = Op(-1, begins, "nemesis:0", INVOKE, "loss", {"line": 0, "target": "", "params": {}})
    injected = Op(-1, begins, "nemesis:0", OK, "loss", {**details, "evidence": evidence})
    heal = Op(-1, ends, "nemesis:0", INVOKE, "heal", {})
    healed = Op(-1, ends, "nemesis:0", OK, "heal", {"result": "healed", "evidence": evidence})
    # Insert the fault and its heal into the history by time, then renumber the operations.
    ops_before = [op for op in execution.ops if op.time < begins]
    ops_after = [op for op in execution.ops if op.time > ends]
    ops = [*ops_before, fault, injected, *execution.ops[len(ops_before) : len(execution.ops) - len(ops_after)], heal, healed, *ops_after]
    for index, op in enumerate(ops):
        op.index = index
    heal.value["of"] = healed.value["of"] = fault.index
    return ops


def _build_events(nodes: Sequence[str], execution: Execution, counts: Mapping[str, int]) -> list[Event]:
    """Return the events that a real run would record, in simulated time."""
    says = "each node is a process in simulated time; the harness simulates the network and orders every message"
    fault_phase, final_phase = execution.phases
    events: list[Event] = [
        Started(),
        NetworkOpened(says),
        Nodes(list(nodes), roles=dict.fromkeys(nodes, "node"), serving=list(nodes)),
        ClusterDescribed("local", "simulated", says),
        PhaseBegan("fault", time=fault_phase.start),
        PhaseBegan("final", time=final_phase.start),
    ]
    end = final_phase.end
    for node, kind, sentence in execution.says:
        is_exit = kind == "unexpected-exit"
        events.append(UnexpectedExit(node, says=sentence, time=end) if is_exit else BadMessage(node, kind, sentence, time=end))
    return [*events, MessagesCounted.of(counts, {}, end), PhaseBegan("end", time=end)]
