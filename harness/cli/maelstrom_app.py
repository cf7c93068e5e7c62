"""Declares `splitbrain maelstrom test`, which accepts the options of Maelstrom's own command and a few more.

Users with nodes written for Maelstrom can keep their command lines. The body is in `maelstrom_command.py`, imported on use.
"""

from __future__ import annotations

from typing import Annotated

import typer

from splitbrain.harness.cli.shared_options import Details, Json, Junit, Store
from splitbrain.harness.cli.store_app import serve

app = typer.Typer(no_args_is_help=True, help="Test nodes that were written for Maelstrom, unchanged: JSON lines on stdin and stdout.")
app.command()(serve)


@app.callback()
def maelstrom() -> None:
    """Overridden by the app's own help."""


@app.command("test")
def run_nodes(
    arguments: Annotated[list[str], typer.Argument(help="Arguments of the program; after -- if they begin with a dash.")] = [],  # noqa: B006
    workload: Annotated[str, typer.Option("-w", "--workload", help="What the nodes are written for, such as broadcast.")] = "lin-kv",
    bin: Annotated[str, typer.Option("--bin", help="The program that each node runs.")] = "",
    node_count: Annotated[int, typer.Option(help="How many nodes: n0, n1, ..; overrides --nodes. Default: five, from n1 on.")] = 0,
    nodes: Annotated[list[str], typer.Option("--nodes", "--node", "-n", help="The nodes' names: n1,n2,n3.")] = [],  # noqa: B006
    nodes_file: Annotated[str, typer.Option(help="A file with one node's name on each line.")] = "",
    test_count: Annotated[int, typer.Option(help="Run the test so many times, until one is not valid.")] = 1,
    time_limit: Annotated[float, typer.Option(help="Seconds of the test, with faults if there are any.")] = 60.0,
    rate: Annotated[float, typer.Option(help="Requests a second, in all; 0: none.")] = 5.0,
    concurrency: Annotated[str, typer.Option(help="Clients; 4n means four times the nodes. Default: 1n, or 2n if needed.")] = "",
    latency: Annotated[float, typer.Option(help="Mean latency between nodes, in ms.")] = 0.0,
    latency_dist: Annotated[str, typer.Option(help="constant, uniform or exponential.")] = "constant",
    loss: Annotated[
        float, typer.Option(help="Share of the messages between nodes that get lost; with --explore 0.05 unless given.")
    ] = -1.0,
    nemesis: Annotated[list[str], typer.Option(help="Faults: partition; also kill, pause, clock, .. (`list faults`).")] = [],  # noqa: B006
    nemesis_interval: Annotated[float, typer.Option(help="Seconds that a partition lasts, and between faults, on average.")] = 10.0,
    settle: Annotated[float, typer.Option(help="Seconds to catch up after the last fault, for sets, counters and kafka.")] = 10.0,
    topology: Annotated[str, typer.Option(help="For broadcast: grid, line, tree, tree2, tree3, tree4 or total.")] = "grid",
    availability: Annotated[str, typer.Option(help="The least share of requests that must succeed: total, or 0 to 1.")] = "",
    consistency_models: Annotated[str, typer.Option(help="For transactions: the models that are promised.")] = "",
    key_count: Annotated[int, typer.Option(help="For transactions and kafka: keys at a time.")] = 0,
    max_txn_length: Annotated[int, typer.Option(help="For transactions: the most operations in one.")] = 4,
    max_writes_per_key: Annotated[int, typer.Option(help="For transactions and kafka: writes to a key before a new one.")] = 16,
    max_msgs_per_op: Annotated[float, typer.Option(help="Limit: messages between nodes for each operation.")] = 0.0,
    max_median_latency: Annotated[float, typer.Option(help="Limit in ms; for sets: until all nodes have an element.")] = 0.0,
    max_latency: Annotated[float, typer.Option(help="The same for the longest time.")] = 0.0,
    log_stderr: Annotated[bool, typer.Option("--log-stderr", help="Show what the nodes write to stderr.")] = False,
    log_net_send: Annotated[bool, typer.Option("--log-net-send", help="Show each message when it is sent.")] = False,
    log_net_recv: Annotated[bool, typer.Option("--log-net-recv", help="Show each message when it is delivered.")] = False,
    explore: Annotated[int, typer.Option(help="Instead of one test: so many orders and losses of messages, in simulated time.")] = 0,
    operations: Annotated[int, typer.Option(help="With --explore: operations in each order.")] = 20,
    seed: Annotated[int, typer.Option(help="Seed of everything random, the order of messages too; 0: a new one.")] = 0,
    store: Store = "store",
    quiet: Annotated[bool, typer.Option("--quiet", help="No live view; only the verdict.")] = False,
    details: Details = False,
    junit: Junit = None,
    json: Json = False,
) -> int:
    """Run nodes in any language, judge what they promise, and show who said what to whom at the first anomaly.

    [bold]splitbrain maelstrom test -w broadcast --bin ./node --node-count 5 --time-limit 20 --rate 10 --nemesis partition[/]
    """
    given = dict(locals())
    from splitbrain.harness.cli.commands.maelstrom_command import test_command

    return test_command(given)
