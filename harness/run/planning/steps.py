"""The steps of a directed run, which executes single requests and messages in a given order instead of load and faults.

A model checker's counterexample is an order of a few events. It is stored as the [[steps]] tables of a plan, so the stored plan repeats it,
and `step_runner.py` executes it. The key `do` selects the kind of step:

call      a client sends a request to `node`, with `f` and `value` as in the workload
deliver   deliver the messages of type `op` that this client's requests caused; `to` and `value` restrict which
answered  the client's request must have been answered by now
give-up   the client stops waiting; messages of its request may still arrive
hold      from now on, messages of these types wait until they are explicitly delivered
away      isolate these nodes: no message reaches or leaves them
back      end their isolation
round     a node does one round of its background work `what`, reaching only `reach` (default: all); the counter `counts` must not be 0
advance   move the clocks of these nodes (default: all) forward by `seconds`
final     deliver all held messages, reconnect all nodes and end all requests; later reads are final reads

`action` names the model's action that a step belongs to, and is reported if the step is impossible.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, TypeAlias

import msgspec

from splitbrain.harness.core.errors import UsageError


class _Step(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True, tag_field="do", kw_only=True):
    action: str = ""


class Call(_Step, tag="call"):
    client: str
    node: str
    f: str
    value: Any = None


class Deliver(_Step, tag="deliver"):
    client: str
    op: str
    to: str = ""
    value: Any = msgspec.UNSET


class Answered(_Step, tag="answered"):
    client: str


class GiveUp(_Step, tag="give-up"):
    client: str


class Hold(_Step, tag="hold"):
    ops: list[str]


class Away(_Step, tag="away"):
    nodes: list[str]


class Back(_Step, tag="back"):
    nodes: list[str]


class Round(_Step, tag="round"):
    node: str
    what: str
    reach: list[str] | None = None
    counts: str = ""


class Advance(_Step, tag="advance"):
    seconds: float
    nodes: list[str] | None = None


class Final(_Step, tag="final"):
    pass


Step: TypeAlias = Call | Deliver | Answered | GiveUp | Hold | Away | Back | Round | Advance | Final


def get_step_kind(step: Step) -> str:
    """Return the step's value of `do`."""
    return str(type(step).__struct_config__.tag)


def read_steps(tables: Sequence[Mapping[str, Any]], nodes: Sequence[str]) -> list[Step]:
    """Parse a plan's steps. Raise UsageError, naming the step, if one is invalid."""
    steps: list[Step] = []
    for number, table in enumerate(tables, 1):
        try:
            step = msgspec.convert(dict(table), Step)
        except msgspec.ValidationError as error:
            raise UsageError(f"step {number}: {error}", way_out="specs/README.md has a table of the steps and their fields") from error
        named_nodes = [getattr(step, "node", None), getattr(step, "to", None) or None, *(getattr(step, "nodes", None) or [])]
        if unknown := [name for name in named_nodes if name is not None and name not in nodes]:
            raise UsageError(f"step {number} names {unknown[0]}, and the nodes are {', '.join(nodes)}", way_out="give more --nodes")
        steps.append(step)
    return steps
