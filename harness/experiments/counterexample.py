"""Converts a model checker's counterexample into steps for real nodes.

A counterexample only shows something about the model. The real system has the same problem if the same events in the same order produce a
history in which the ordinary checkers find the anomaly. The table in specs/<Spec>.replay.toml maps each action of the spec to steps on the
nodes, in the format of `read_steps`:

- In a string, `{x}` stands for a constant of the spec, a parameter of the action, or a variable's value after the action.
- The elements of the constant named by `nodes` become the cluster's nodes n1, n2, ...
- A value `{ Constant = { TRUE = .., FALSE = .. } }` is selected by that constant.
- Clients without a node are assigned nodes in turn.
- In `before` and `after`, a step that contains `{node}` is repeated for each node.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments.specs import Spec, Step, split_elements
from splitbrain.harness.store.plan import Plan, plan_from_mapping
from splitbrain.harness.store.toml_file import load_toml

OP_TIMEOUT_S = 30.0  # never reached: the longest replay takes a few seconds

Table = Mapping[str, Any]


class Replay(msgspec.Struct, forbid_unknown_fields=True):
    """How to replay a spec's behaviours on a target.

    nodes   the constant whose elements are the cluster's nodes
    expect  anomalies; one of them must be found if the spec's invariant is violated
    plan    the run's target, workload, options
    steps   action of the spec -> steps on the nodes; before, after: steps at the start and end
    """

    nodes: str
    expect: list[str]
    plan: dict[str, Any]
    steps: dict[str, list[dict[str, Any]]]
    before: list[dict[str, Any]] = []
    after: list[dict[str, Any]] = []


def read_replay(spec: Spec) -> Replay:
    """Read a spec's replay table. Raise UsageError if it is missing or invalid."""
    path = spec.file(".replay.toml")
    if not path.is_file():
        available = ", ".join(sorted(each.name.partition(".")[0] for each in path.parent.glob("*.replay.toml"))) or "none"
        raise UsageError(f"{spec.name} has no table that maps its actions to real nodes", way_out=f"specs that have one: {available}")
    try:
        return msgspec.convert(load_toml(path), Replay)
    except (tomllib.TOMLDecodeError, msgspec.ValidationError) as error:
        raise UsageError(f"{path}: {error}", way_out="specs/README.md describes this table") from error


def build_replay_plan(replay: Replay, constants: Mapping[str, str], steps: Sequence[Table], store: str) -> Plan:
    """Build the plan of a run that executes these steps, with the target's options set from the spec's constants."""
    nodes = _map_nodes(replay, constants)
    filled = _Substitution(constants, nodes).fill(replay.plan)
    clients = {step["client"] for step in steps if "client" in step}
    overrides = {
        "nodes": len(nodes),
        "concurrency": str(len(clients)),
        "seed": 1,
        "store": store,
        "op_timeout": OP_TIMEOUT_S,
        "steps": list(steps),
    }
    return plan_from_mapping({**filled, **overrides}, "the spec's table")


def convert_counterexample(replay: Replay, constants: Mapping[str, str], counterexample: Sequence[Step]) -> list[dict[str, Any]]:
    """Return the steps for the counterexample's actions, in order. Raise UsageError for an action that is not in the table."""
    nodes, steps = _map_nodes(replay, constants), list[dict[str, Any]]()
    steps += _expand_fixed_steps(replay.before, constants, nodes)
    for step, label in zip(counterexample[1:], list_action_labels(replay, constants, counterexample), strict=True):
        if step.action not in replay.steps:
            raise UsageError(f"the table has no row for {step.action}", way_out=f"it has {', '.join(replay.steps)}; add a row")
        substitution = _Substitution({**constants, **step.state, **step.arguments}, nodes)
        steps += [{"action": label, **substitution.fill(table)} for table in replay.steps[step.action]]
    steps += _expand_fixed_steps(replay.after, constants, nodes)
    # Assign nodes in turn to the clients whose calls name none.
    node_of_client: dict[str, str] = {}
    for table in steps:
        if table["do"] == "call":
            table.setdefault("node", node_of_client.setdefault(table["client"], list(nodes.values())[len(node_of_client) % len(nodes)]))
    return steps


def list_action_labels(replay: Replay, constants: Mapping[str, str], counterexample: Sequence[Step]) -> list[str]:
    """Return the counterexample's actions, with model values replaced by the cluster's node names."""
    substitution = _Substitution(constants, _map_nodes(replay, constants))
    return [substitution.rename_nodes(step.label) for step in counterexample[1:]]


def _map_nodes(replay: Replay, constants: Mapping[str, str]) -> dict[str, str]:
    """Map each node of the model to a node of the cluster."""
    return {name: f"n{number}" for number, name in enumerate(split_elements(constants[replay.nodes]), 1)}


def _expand_fixed_steps(tables: Sequence[Table], constants: Mapping[str, str], nodes: Mapping[str, str]) -> list[dict[str, Any]]:
    """Fill in the `before` or `after` steps, repeating those that contain `{node}` for each node."""
    steps = []
    for table in tables:
        node_names = nodes if "{node}" in str(table) else ["n1"]
        steps += [_Substitution({**constants, "node": node}, nodes).fill(table) for node in node_names]
    return steps


class _Substitution:
    """Substitutes the model's values for the placeholders in a replay table."""

    def __init__(self, values: Mapping[str, str], nodes: Mapping[str, str]) -> None:
        self.known, self.nodes = values, nodes

    def fill(self, template: Any) -> Any:
        """Return the value with all placeholders substituted, recursively."""
        if isinstance(template, dict):
            # A table { Constant = { VALUE = .., ... } } selects by the value of that constant.
            if (
                len(template) == 1
                and isinstance(branches := next(iter(template.values())), dict)
                and (constant_name := next(iter(template))) in self.known
            ):
                return self.fill(branches[self.known[constant_name]])
            return {name: self.fill(value) for name, value in template.items()}
        if isinstance(template, list):
            return [self.fill(value) for value in template]
        if not isinstance(template, str):
            return template
        # A placeholder that is the whole string keeps the type of its value, such as a list.
        if whole_match := re.fullmatch(r"\{(\w+)\}", template):
            return self._parse_value(self._look_up(whole_match[1]))
        filled = re.sub(r"\{(\w+)\}", lambda match: str(self._parse_value(self._look_up(match[1]))), template)
        return int(filled) if filled != template and re.fullmatch(r"-?\d+", filled) else filled  # "{ticks}000" gives a number

    def rename_nodes(self, label: str) -> str:
        """Return an action's label with the cluster's node names."""
        return re.sub(r"\w+", lambda match: self.nodes.get(match[0], match[0]), label)

    def _look_up(self, name: str) -> str:
        if name not in self.known:
            raise UsageError(
                f"the spec's table says {{{name}}}, which is not a value of the model", way_out=f"available: {', '.join(self.known)}"
            )
        return self.known[name]

    def _parse_value(self, text: str) -> Any:
        """Convert TLA+ text to a Python value."""
        if text.startswith(("{", "<<")):
            return [self._parse_value(each) for each in split_elements(text)]
        if text in ("TRUE", "FALSE"):
            return text == "TRUE"
        return int(text) if re.fullmatch(r"-?\d+", text) else self.nodes.get(text, text.strip('"'))
