"""TLA+ counterexamples replayed on quorum_store: the model's anomaly appears without the fix, and not with it."""

import asyncio

import pytest

from splitbrain.harness.experiments import specs
from splitbrain.harness.experiments.counterexample import convert, plan_of, read_replay
from splitbrain.harness.experiments.spec_replay import play
from splitbrain.harness.judge.case import Question
from splitbrain.harness.judge.judging import judge_path
from splitbrain.harness.run.directing import Directing
from splitbrain.harness.run.steps import read_steps
from splitbrain.harness.setup import make_workload
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import write_plan
from tests.harness import counterexamples as found
from tests.harness.counterexamples import behaviour
from tests.targets.nodes_in_memory import Nodes

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


def parts(name, at, actions):
    """Return a spec's replay table, the constants of a broken position and of the fixed one, and the steps."""
    [spec] = specs.read_specs(name)
    replay, constants = read_replay(spec), specs.constants_of(spec, spec.positions[at])
    cure = next(position for position in spec.positions if not position.broken)
    steps = convert(replay, constants, behaviour(spec, *actions, nodes=specs.elements(constants[replay.nodes])))
    return replay, constants, specs.constants_of(spec, cure), steps


async def in_memory(replay, constants, steps, folder):
    """Replay steps on in-memory nodes. Return the verdict, the anomalies, and the steps that could not be performed."""
    plan = plan_of(replay, constants, steps, "")
    folder.mkdir()
    write_plan(plan, folder / "plan.toml")
    names, events = [f"n{i + 1}" for i in range(plan.nodes)], EventLog(folder / "events.jsonl")
    nodes = Nodes(folder, plan.nodes, plan.target_options)
    workload = make_workload(plan, names, "test")
    directing = Directing(read_steps(steps, names), names, workload, nodes.client, events, folder, lambda op: None)
    await directing.run(asyncio.Event())
    events.phase("end")
    results = judge_path(folder, Question())
    undone = [f"{event['action']}: {event['says']}" for event in events.seen if event["event"] == "step" and not event["done"]]
    return results.valid, list(results.counts), undone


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
async def test_the_store_has_the_anomaly_of_the_model_and_its_cure(name, at, actions, anomaly, stopped, tmp_path):
    replay, constants, cured, steps = parts(name, at, actions)
    assert await in_memory(replay, constants, steps, tmp_path / "bare") == (False, [anomaly], [])
    valid, anomalies, undone = await in_memory(replay, cured, steps, tmp_path / "cured")
    assert (valid, anomalies, undone[0] if undone else None) == (True, [], stopped)


async def test_a_client_that_sends_nothing_holds_nothing_up(tmp_path):
    # at the end each client is asked whether it has the lease: c2 never wanted it, and says no without asking its node
    replay, constants, _, steps = parts("LeaseMargin", 0, ["Acquire({0})"])
    assert await asyncio.wait_for(in_memory(replay, constants, steps, tmp_path / "run"), 5) == (True, [], [])


def test_a_counterexample_happens_to_real_nodes(tmp_path):
    replay, constants, _, steps = parts("QuorumRegister", 0, found.STALE_READ)
    played = play(replay, constants, steps, str(tmp_path))
    assert (played.valid, list(played.anomalies), played.undone) == (False, ["nonlinearizable"], []), played.says
