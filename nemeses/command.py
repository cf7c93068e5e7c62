"""Command: an operator's own step, such as "promote the standby": a shell command, run in a node or beside the nodes.

Breaks        whatever the command does: operational procedures, performed under load and during other faults.
Kinds         where = node: in the node, as its usual user; beside: on this machine, where the clients are; `leaves`: the author's
              description of the state that the command leaves behind.
Mechanism     /bin/sh -c, once for each selected node, with the nodes' names and addresses in its environment. If a command beside
              attached containers replaces, adds or removes some, the run follows that.
Proof         its exit code is 0; the evidence has the code and the end of its output, without secrets.
Undone by     nothing. A command that is still running at its time limit, or when the run or the harness ends, is killed with its children.
Cannot reach  containers without /bin/sh: run it beside them.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from collections.abc import Mapping, Sequence
from functools import partial
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.clusters.backends.damaged_files import escape_file_name
from splitbrain.harness.clusters.docker.copies.isolation.command_gate import run_user_command
from splitbrain.harness.clusters.install.commands import run_cancellable
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.cluster import Cluster, Completed
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane, NodeEvidence, UndoEvidence
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.node_changes import choose_basis
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.secrets.masking import mask_output
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.command_output import find_last_message
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER
from splitbrain.nemeses.shared.node_by_node import PROMISED

MAX_OUTPUT_CHARS = 4000  # the evidence keeps the last this many characters of stdout and of stderr
MAX_LINE_CHARS = 200
# How runc and crun report that they cannot start the shell.
NO_SHELL = re.compile(r"""(exec:|executable file) \\?["`'](/bin/)?sh\\?["`'].*(no such file|not found)""", re.IGNORECASE)


class Command(Fault):
    """Run a command."""

    name: ClassVar[str] = "command"
    effect: ClassVar[str] = "command"
    consequences: ClassVar = (Consequence.UNKNOWN,)
    impact: ClassVar = Impact(runs_command=True, is_unknown=True)
    title: ClassVar[str] = "your own shell command, run in a node or on this machine; only in schedules"
    options: ClassVar = {
        "run": Option("", "the shell command"),
        "where": Option("node", "run it in the node, or on this machine", ("node", "beside")),
        "limit": Option("10s", "how long it may take", bounds=(0.1, 3600), is_time=True),
        "leaves": Option("", "description of the state that it leaves behind"),
        "promised": PROMISED,
    }
    instant: ClassVar[bool] = True

    @staticmethod
    def nonsense(params: Mapping[str, Any]) -> str:
        """Return an error message if there is no command to run, otherwise ""."""
        return "" if str(params["run"]).strip() else 'the fault "command" needs a command: run = "..."'

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the line's own limit."""
        return float(params["limit"])

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Raise UsageError: a command cannot be chosen at random."""
        hint = 'add a line to a schedule file: at = "5s", fault = "command", target = "n2", run = "..."'
        raise UsageError("a command cannot be used in a random schedule", way_out=hint)

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Run the command for all selected nodes at once, and wait for it to finish."""
        if view.cluster is None:
            return Outcome("skipped", "there is no cluster to run a command in")
        beside = params["where"] == "beside"
        await view.cluster.allow_exits(token, targets)
        running = asyncio.ensure_future(_run_all(view, targets, params, beside))
        # Register the cancellation as this fault's undo, so that the final heal kills a command that is still running.
        plane.owe(token, partial(_cancel, running), leaving=list(view.nodes) if beside else targets)
        view.report_under_way(())
        start = time.monotonic()
        try:
            completions = await running
        except asyncio.CancelledError:
            # Pass the cancellation on if it is meant for this task. Otherwise only the commands were cancelled, by that undo.
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise
            return Outcome("unknown", f"it was killed at the end of the run, after {time.monotonic() - start:.1f} s")
        finally:
            await plane.undo(token)
        nodes = {node: _node_evidence(completed) for node, completed in zip(targets, completions, strict=True)}
        evidence: Evidence = {
            "mechanism": "a shell on this machine" if beside else "a shell in the node",
            "in_place": all(completed.code == 0 for completed in completions),
            "exercised": True,
            "nodes": nodes,
            "took_ms": round((time.monotonic() - start) * 1e3, 1),
            "ran": True,
        }
        if evidence["in_place"]:
            return Outcome("injected", evidence=evidence)
        why = "; ".join(_failure_message(node, node_evidence, beside) for node, node_evidence in nodes.items() if node_evidence["code"])
        return Outcome("failed", why, evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Kill the command if it is still running."""
        return Outcome("healed", evidence=await plane.undo(token))


async def _cancel(running: asyncio.Future[Any]) -> UndoEvidence:
    """Cancel the commands that are still running, and return the evidence."""
    finished = running.done()
    running.cancel()
    await asyncio.wait({running})
    return {"exercised": finished, "in_place": True}


async def _run_all(view: View, targets: Sequence[str], params: Mapping[str, Any], beside: bool) -> list[Completed]:
    """Run the command for each node. Beside the nodes, it may replace, add or remove them."""
    assert view.cluster is not None
    async with view.cluster.follow_changes(choose_basis(params)) if beside else contextlib.nullcontext():
        return await asyncio.gather(*(_run(view, node, params, beside) for node in targets))


async def _run(view: View, name: str, params: Mapping[str, Any], beside: bool) -> Completed:
    cluster = view.cluster
    assert cluster is not None
    argv, env, limit_s = ["/bin/sh", "-c", params["run"]], command_environment(view, cluster, name, beside), params["limit"]
    if beside:
        return await run_cancellable(lambda stop: run_user_command(params["run"], env, limit_s, stop))
    return await cluster.exec(name, argv, limit_s, env)


def _find_local_address(cluster: Cluster, node: Node, port: int, is_port_told: bool) -> str:
    """Return a node's address for a command on this machine. Without its port, a forwarder's address would mean another server."""
    host, reached_port = cluster.endpoint(node, port)
    is_forwarded = bool(cluster.container(node.name)) and host == "127.0.0.1" and reached_port != port
    return f"{node.name}.invalid" if is_forwarded and not (is_port_told and port) else host


def command_environment(view: View, cluster: Cluster, name: str, beside: bool) -> dict[str, str]:
    """Return the command's environment variables: its node, and each node's address as seen from where the command runs."""
    default_port = view.running.target.ports.get("client", 0) if view.running is not None else 0

    def address(node: Node) -> str:
        if beside:
            return _find_local_address(cluster, node, node.port("client", default_port), is_port_told=node.name == name)
        return cluster.listen(node) if node.name == name else cluster.address(node)

    own_node = next(node for node in (*cluster.nodes, *cluster.former_nodes) if node.name == name)
    port = node_port = own_node.port("client", default_port)
    if beside:
        port = cluster.endpoint(own_node, node_port)[1]
    return {
        **(cluster.command_variables if beside else {}),
        "SPLITBRAIN_NODE": name,
        "SPLITBRAIN_NAME": cluster.container(name) or own_node.label or name,
        "SPLITBRAIN_ADDRESS": address(own_node),
        "SPLITBRAIN_PORT": str(port or ""),
        "SPLITBRAIN_NODES": " ".join(node.name for node in cluster.nodes),
        **{f"SPLITBRAIN_ADDRESS_{node.name}": address(node) for node in cluster.nodes},
    }


def _node_evidence(completed: Completed) -> NodeEvidence:
    out, err = mask_output(completed.stdout), mask_output(completed.stderr)
    return {"code": completed.code, "out": out[-MAX_OUTPUT_CHARS:], "err": err[-MAX_OUTPUT_CHARS:], "in_place": completed.code == 0}


def _failure_message(node: str, node_evidence: NodeEvidence, beside: bool = False) -> str:
    """Return an error message with the exit code and the last line of output."""
    if not beside and NO_SHELL.search(node_evidence["out"] + node_evidence["err"]):
        return f'{node} has no /bin/sh; add where = "beside" to the line, to run the command on this machine'
    last = find_last_message(node_evidence["err"]) or find_last_message(node_evidence["out"])
    return f"exit code {node_evidence['code']} in {node}" + (
        f"; {LAST_OUTPUT_MARKER}{escape_file_name(last)[:MAX_LINE_CHARS]}" if last else ""
    )
