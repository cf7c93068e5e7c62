"""Converting recorded counterexamples into steps, without TLC or nodes."""

import re

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments import specs
from splitbrain.harness.experiments.counterexample import build_replay_plan, convert_counterexample, read_replay
from splitbrain.harness.run.planning.steps import read_steps
from tests.harness.counterexamples import STALE_READ, parse_actions

NUMBERS = ("v", "clock", "by")  # parameters of actions; the others are nodes or clients
TABLES = [spec for spec in specs.read_specs() if spec.file(".replay.toml").is_file()]


def test_stale_read_counterexample_becomes_the_expected_steps():
    [spec] = specs.read_specs("QuorumRegister")
    replay = read_replay(spec)
    constants = specs.resolve_constants(spec, spec.positions[0], {"Nodes": "{a, b, c}"})
    tables = convert_counterexample(replay, constants, parse_actions(spec, *STALE_READ, nodes="abc"))
    assert tables == [
        {"do": "hold", "ops": ["get", "join"]},
        {"action": "Write", "do": "call", "client": "writer", "node": "n1", "f": "write", "value": {"key": "x", "value": 1}},
        {"action": "Join(writer, 1, n1)", "do": "deliver", "client": "writer", "op": "join", "to": "n1", "value": 1},
        {"action": "Written", "do": "answered", "client": "writer"},
        {"action": "Read(r1)", "do": "call", "client": "r1", "node": "n2", "f": "read", "value": {"key": "x"}},
        {"action": "Get(r1, n2)", "do": "deliver", "client": "r1", "op": "get", "to": "n2"},
        {"action": "Return(r1)", "do": "answered", "client": "r1"},
        {"do": "final"},
    ]
    plan = build_replay_plan(replay, constants, tables, "store")
    assert (plan.nodes, plan.threads(3), plan.target_options["r"], plan.target_options["read_repair"]) == (3, 2, 1, "blocking")


@pytest.mark.parametrize("spec", TABLES, ids=lambda spec: spec.name)
def test_replay_table_covers_exactly_the_actions_of_its_spec(spec):
    replay = read_replay(spec)
    module = spec.file(".tla").read_text()
    actions = specs.find_action_parameters(module)
    assert replay.steps.keys() == actions.keys()
    for position in spec.positions:
        constants = specs.resolve_constants(spec, position)
        size = len(specs.split_elements(constants[replay.nodes]))
        state = dict.fromkeys(re.search(r"vars == <<(.*?)>>", module)[1].split(", "), "1")
        given = {**dict.fromkeys(NUMBERS, "1"), "w": specs.split_elements(constants.get("Writers", "{n1}"))[0]}
        every = [specs.Step(action, state, {name: given.get(name, "n1") for name in names}) for action, names in actions.items()]
        tables = convert_counterexample(replay, constants, [specs.Step("", state), *every])
        assert len(read_steps(tables, [f"n{i + 1}" for i in range(size)])) >= len(actions)


def test_invalid_actions_tables_and_steps_are_usage_errors():
    [spec] = specs.read_specs("QuorumRegister")
    replay, constants = read_replay(spec), specs.resolve_constants(spec, spec.positions[0])
    with pytest.raises(UsageError, match=r"the table has no row for Crash[\s\S]*Written"):
        convert_counterexample(replay, constants, [specs.Step("", {}), specs.Step("Crash", {})])
    with pytest.raises(UsageError, match=r"LeaseMarginal has no table[\s\S]*QuorumRegister"):
        read_replay(specs.Spec("LeaseMarginal", "", {}, [], home=spec.home))
    with pytest.raises(UsageError, match=r"step 1: .*`do`|step 1: .*Invalid"):
        read_steps([{"do": "wait"}], ["n1"])
    with pytest.raises(UsageError, match=r"step 1 names n9[\s\S]*--nodes"):
        read_steps([{"do": "away", "nodes": ["n9"]}], ["n1"])
