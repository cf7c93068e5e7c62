"""TLA+ counterexamples replayed on quorum_store: the model's anomaly appears without the fix, and not with it."""

import asyncio

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.experiments import specs
from splitbrain.harness.experiments.counterexample import build_replay_plan, convert_counterexample, read_replay
from splitbrain.harness.experiments.spec_replay import run_replay_steps
from splitbrain.harness.run.planning.steps import read_steps
from splitbrain.harness.run.step_runner import StepRunner
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import write_plan
from splitbrain.harness.store.resolve import make_workload
from tests.harness import counterexamples as found
from tests.harness.counterexamples import parse_actions
from tests.targets.nodes_in_memory import InMemoryNodes

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


def load_replay(name, at, actions):
    """Return a spec's replay table, the constants of a broken position and of the fixed one, and the steps."""
    [spec] = specs.read_specs(name)
    replay, constants = read_replay(spec), specs.resolve_constants(spec, spec.positions[at])
    cure = next(position for position in spec.positions if not position.broken)
    steps = convert_counterexample(replay, constants, parse_actions(spec, *actions, nodes=specs.split_elements(constants[replay.nodes])))
    return replay, constants, specs.resolve_constants(spec, cure), steps


async def replay_in_memory(replay, constants, steps, folder):
    """Replay steps on in-memory nodes. Return the verdict, the anomalies, and the steps that could not be performed."""
    plan = build_replay_plan(replay, constants, steps, "")
    folder.mkdir()
    write_plan(plan, folder / "plan.toml")
    names, events = [f"n{i + 1}" for i in range(plan.nodes)], EventLog(folder / "events.jsonl")
    nodes = InMemoryNodes(folder, plan.nodes, plan.target_options)
    workload = make_workload(plan, names, "test")
    directing = StepRunner(read_steps(steps, names), names, workload, nodes.client, events, folder, lambda op: None)
    await directing.run(asyncio.Event())
    events.phase("end")
    results = check_path(folder, CheckRequest())
    undone = [f"{event['action']}: {event['says']}" for event in events.log.for_users() if event["event"] == "step" and not event["done"]]
    return results.valid, list(results.counts), undone


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "at", "actions", "anomaly", "stopped"),
    [
        ("QuorumRegister", 0, found.STALE_READ, "nonlinearizable", "Written: writer's request is not answered"),
        ("QuorumRegister", 1, found.TWO_READS, "nonlinearizable", "Return(r1): r1's request is not answered"),
        ("AtomicRegister", 0, found.SLOW_CLOCK, "nonlinearizable", "Join(1, n1): client 1 has no open join to n1"),
        ("HintedHandoff", 0, found.MISSED, "lost-write", None),
        ("HintedHandoff", 1, found.EXPIRED, "lost-write", "Expire(n2): n2 counted no hints expired"),
        ("TombstoneGrace", 0, found.BACK_TO_LIFE, "resurrected", "Forget(n2): n2 counted no tombstones forgotten"),
        ("EventAppend", 0, found.OVERWRITTEN, "lost-write", "Append_(n1): n1 has no open join"),
        ("LeaseMargin", 0, found.TWO_HOLDERS, "nonlinearizable", None),
    ],
)
async def test_counterexample_reproduces_anomaly_only_without_fix(name, at, actions, anomaly, stopped, tmp_path):
    replay, constants, cured, steps = load_replay(name, at, actions)
    assert await replay_in_memory(replay, constants, steps, tmp_path / "bare") == (False, [anomaly], [])
    valid, anomalies, undone = await replay_in_memory(replay, cured, steps, tmp_path / "cured")
    assert (valid, anomalies, undone[0] if undone else None) == (True, [], stopped)


async def test_idle_client_does_not_block_replay(tmp_path):
    # at the end each client is asked whether it has the lease: c2 never wanted it, and says no without asking its node
    replay, constants, _, steps = load_replay("LeaseMargin", 0, ["Acquire({0})"])
    assert await asyncio.wait_for(replay_in_memory(replay, constants, steps, tmp_path / "run"), 5) == (True, [], [])


@pytest.mark.slow
def test_counterexample_reproduces_on_real_nodes(tmp_path):
    replay, constants, _, steps = load_replay("QuorumRegister", 0, found.STALE_READ)
    played = run_replay_steps(replay, constants, steps, str(tmp_path))
    assert (played.valid, list(played.anomalies), played.undone) == (False, ["nonlinearizable"], []), played.says
