"""Declares `splitbrain maelstrom test`, which accepts the options of Maelstrom's own command and a few more.

Users with nodes written for Maelstrom can keep their command lines. The body is in `maelstrom_command.py`, imported on use.
"""

# ruff: noqa: B006
from __future__ import annotations

from typing import Annotated

import typer

from splitbrain.harness.cli.command_classes import Command, Group
from splitbrain.harness.cli.shared_options import ADVANCED, OUTPUT, Details, Json, Junit, Quiet, Store, flag, seconds, value
from splitbrain.harness.cli.store_app import serve
from splitbrain.harness.core.settings import defaults

NETWORK, WORKLOADS, LIMITS, EXPLORING = "Network and faults", "Workload settings", "Checks and limits", "Exploring message orders"

app = typer.Typer(cls=Group, no_args_is_help=True)
app.command(cls=Command)(serve)


@app.callback()
def maelstrom() -> None:
    """Test nodes written for Maelstrom, unchanged.

    A node is a program in any language that exchanges JSON lines on stdin and stdout.

    Examples:
        splitbrain maelstrom test -w broadcast --bin ./node --time-limit 20
    """


@app.command("test", cls=Command)
def run_nodes(
    arguments: Annotated[list[str], typer.Argument(help="Arguments of the program; put them after -- if they begin with a dash.")] = [],
    workload: Annotated[str, value("NAME", "Workload that the nodes implement, such as broadcast.", "-w", "--workload")] = "lin-kv",
    bin: Annotated[str, value("PROGRAM", "Program that each node runs.", "--bin")] = "",
    node_count: Annotated[int, value("N", "Number of nodes, named n0, n1, ...; overrides --nodes (default: five, n1 to n5).")] = 0,
    time_limit: Annotated[float, seconds("Duration of the test.")] = 60.0,
    rate: Annotated[float, value("N", "Requests per second, across all clients; 0 sends none.")] = 5.0,
    concurrency: Annotated[str, value("N", "Number of clients; 4n means four per node (default: 1n, or 2n if needed).")] = "",
    seed: Annotated[int, value("N", "Random seed, also of the message order (default: 0, which picks a new one).")] = 0,
    store: Store = defaults.STORE,
    nemesis: Annotated[list[str], value("FAULTS", "Faults to inject, such as partition, kill, pause or clock.", group=NETWORK)] = [],
    nemesis_interval: Annotated[float, seconds("Mean duration of a partition, and mean time between faults.", group=NETWORK)] = 10.0,
    latency: Annotated[float, value("MS", "Mean latency between nodes (default: 0).", group=NETWORK)] = 0.0,
    latency_dist: Annotated[str, value("NAME", "Latency distribution: constant, uniform or exponential.", group=NETWORK)] = "constant",
    loss: Annotated[float, value("FRACTION", "Message loss between nodes (default: 0, or 0.05 with --explore).", group=NETWORK)] = -1.0,
    settle: Annotated[float, seconds("Recovery time after the last fault, for sets, counters and kafka.", group=NETWORK)] = 10.0,
    topology: Annotated[str, value("NAME", "For broadcast: grid, line, tree, tree2, tree3, tree4 or total.", group=WORKLOADS)] = "grid",
    key_count: Annotated[int, value("N", "For transactions and kafka: keys in use at a time.", group=WORKLOADS)] = 0,
    max_txn_length: Annotated[int, value("N", "Maximum operations per transaction.", group=WORKLOADS)] = 4,
    max_writes_per_key: Annotated[int, value("N", "For transactions and kafka: writes before a key is replaced.", group=WORKLOADS)] = 16,
    consistency_models: Annotated[str, value("MODEL", "For transactions: the consistency model to check.", group=LIMITS)] = "",
    availability: Annotated[str, value("FRACTION", "Minimum fraction of successful requests: 0 to 1, or total.", group=LIMITS)] = "",
    max_msgs_per_op: Annotated[float, value("N", "Maximum messages between nodes per operation.", group=LIMITS)] = 0.0,
    max_median_latency: Annotated[
        float, value("MS", "Maximum median latency; for sets, until all nodes have an element.", group=LIMITS)
    ] = 0.0,
    max_latency: Annotated[float, value("MS", "Maximum latency, measured in the same way.", group=LIMITS)] = 0.0,
    explore: Annotated[int, value("N", "Instead of one test, try N message orders and losses in simulated time.", group=EXPLORING)] = 0,
    operations: Annotated[int, value("N", "Operations per explored order.", group=EXPLORING)] = 20,
    log_stderr: Annotated[bool, flag("--log-stderr", "Print what the nodes write to stderr.", OUTPUT)] = False,
    log_net_send: Annotated[bool, flag("--log-net-send", "Print each message when it is sent.", OUTPUT)] = False,
    log_net_recv: Annotated[bool, flag("--log-net-recv", "Print each message when it is delivered.", OUTPUT)] = False,
    quiet: Quiet = False,
    details: Details = False,
    json: Json = False,
    junit: Junit = None,
    nodes: Annotated[list[str], value("A,B", "Node names, such as n1,n2,n3.", "--nodes", "--node", "-n", group=ADVANCED)] = [],
    nodes_file: Annotated[str, value("FILE", "File with one node name per line.", group=ADVANCED)] = "",
    test_count: Annotated[int, value("N", "Repeat the test N times, or until it is not valid.", group=ADVANCED)] = 1,
) -> int:
    """Run and check nodes, with Maelstrom's options.

    If there is an anomaly, it shows the messages that led to the first one.

    Exit codes: 0 valid, 1 invalid, 2 unknown.

    Examples:
        splitbrain maelstrom test -w broadcast --bin ./node --nemesis partition
        splitbrain maelstrom test -w lin-kv --bin ./node --explore 1000
    """
    given = dict(locals())
    from splitbrain.harness.cli.commands.maelstrom_command import test_command

    return test_command(given)
