"""`splitbrain diff TARGET`: shows the keys that differ between the live replicas of a cluster.

No run is needed, only nodes whose data can be read individually. This module locates the nodes (those of a run, containers, or addresses),
and `compare.py` compares them.
"""

from __future__ import annotations

import asyncio
import math
import sys
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from pathlib import Path
from typing import NamedTuple

import msgspec

from splitbrain.harness.cli.options import key_values, seconds
from splitbrain.harness.cluster import Attach
from splitbrain.harness.clusters.reach import Reached, at_addresses
from splitbrain.harness.clusters.recognised import recognises
from splitbrain.harness.errors import EXIT_INTERRUPTED, UsageError
from splitbrain.harness.registry import Untrusted
from splitbrain.harness.replicas.compare import Comparison, compare, summary, table
from splitbrain.harness.replicas.differences import dumps_replicas
from splitbrain.harness.setup import make_target
from splitbrain.harness.store.plan import Plan, check_attach, locate_files, read_plan
from splitbrain.harness.store.runs import run_folder
from splitbrain.harness.target import Node, Target
from splitbrain.harness.target_loading import target_class

Site = AbstractAsyncContextManager[Reached]
WHERE = "HOST,HOST,..., --run RUN, --compose PROJECT, --label key=value or --containers a,b,c"


class Asked(NamedTuple):
    """The options of `diff` that are not part of a plan. `lasts` is the value of --for."""

    addresses: str
    run: str
    options: Sequence[str]
    prefix: str
    lasts: str
    watch: bool
    as_json: bool


def diff_command(plan: Plan, asked: Asked) -> int:
    """Compare the replicas. Return 0 if all are equal, 1 if something differs, and 2 if a node did not answer."""

    check_attach(plan)
    given = [text for text in (asked.addresses, asked.run, "containers" if plan.attach else "") if text]
    if len(given) != 1:
        raise UsageError("the nodes' location is missing" if not given else "the nodes' location is given twice", way_out=WHERE)
    if asked.lasts and asked.watch:
        raise UsageError("--for and --watch exclude each other", way_out="give one of them")
    lasts_s = seconds(asked.lasts, "to look for") if asked.lasts else math.inf if asked.watch else 0.0
    folder = run_folder(Path(plan.store), asked.run).resolve() if asked.run else None  # resolved because `latest` is a symlink
    if folder is not None:
        plan = _of_run(folder, plan)
    plan.target_options |= key_values(list(asked.options), "-o")
    target = make_target(plan)
    if not dumps_replicas(target):
        message = f"{target.name} cannot show the data of a single node: its client has no dump"
        raise UsageError(message, way_out="quorum_store and etcd have it; for a target of your own: docs/write-a-target.md")
    site = _site(plan, target, asked, folder)
    try:
        compared = asyncio.run(_compare(site, target, asked, lasts_s))
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    _show(compared, asked.as_json)
    return compared.exit_code


async def _compare(site: Site, target: Target, asked: Asked, lasts_s: float) -> Comparison:
    last: list[int] = []

    def print_progress(compared: Comparison) -> None:
        count = len(compared.differences)
        if lasts_s and not compared.equal and last[-1:] != [count]:
            silent = f"; no answer of {', '.join(compared.silent)}" if compared.silent else ""
            print(f"{compared.took_s:6.1f} s  differing keys: {count}{silent}", file=sys.stderr, flush=True)
            last.append(count)

    async with site as reached:
        # A role other than "node" is the name of a compose service and is kept.
        roles = [target.role(node.index) if node.role == "node" else node.role for node in reached.nodes]
        reached.nodes = [msgspec.structs.replace(node, role=role) for node, role in zip(reached.nodes, roles, strict=True)]
        if len(reached.nodes) < 2:
            raise UsageError("a single node cannot be compared", way_out="name each node of the cluster")
        return await compare(target, reached, asked.prefix, lasts_s, print_progress)


def _of_run(folder: Path, plan: Plan) -> Plan:
    """Return the run's stored plan, which holds the target's options. Raise UsageError if the run used another target."""
    stored = read_plan(folder / "plan.toml", of_run=True)
    locate_files(stored, folder)
    if isinstance(stored.target, Untrusted):  # use the target that the user named instead of untrusted code
        stored.target = plan.target
    if target_class(stored.target).name != target_class(plan.target).name:
        raise UsageError(
            f"{folder.name} is a run of {stored.target}, not of {plan.target}",
            way_out=f"splitbrain diff {stored.target} --run {folder.name}",
        )
    return stored


def _site(plan: Plan, target: Target, asked: Asked, folder: Path | None) -> Site:
    """Return a context manager that provides access to the nodes. Raise SplitbrainError if they cannot be located."""
    if asked.addresses:
        return nullcontext(at_addresses([part.strip() for part in asked.addresses.split(",")], target.opt))
    if folder is not None and plan.cluster == "local":
        return nullcontext(_inside(folder, target))
    if folder is not None and plan.cluster != "docker":
        raise UsageError(
            f"nodes of the {plan.cluster} cluster are not kept", way_out=f"name their addresses: splitbrain diff {plan.target} H,H"
        )
    from splitbrain.harness.clusters.docker.engine import RUN
    from splitbrain.harness.clusters.docker.reach import containers

    if plan.attach and recognises(target):
        from splitbrain.harness.clusters.docker.project import recognised

        return recognised(plan.attach, target)
    ours = folder is not None and not plan.attach
    attach = Attach(label=f"{RUN}={folder.name.rpartition('-')[2]}") if folder is not None and ours else plan.attach
    return containers(attach, sorted(set(target.ports.values())), target.opt, ours)


def _inside(folder: Path, target: Target) -> Reached:
    """Join the network namespace of a local run that is still running, and return its nodes."""
    from splitbrain.harness.clusters.local.join import join
    from splitbrain.harness.store.events import read_events

    run_id = folder.name.rpartition("-")[2]
    events = read_events(folder / "events.jsonl")
    addresses = next((event.get("addresses") for event in events if event["event"] == "cluster"), None)
    has_ended = any(event.get("phase") == "end" for event in events)
    why = join(run_id) if addresses or has_ended else "its nodes are not up yet"
    if why or not addresses:
        raise UsageError(f"{folder.name}: {why}", way_out="splitbrain run ... --keep holds them until Ctrl-C")
    nodes = [Node(name, index) for index, name in enumerate(addresses)]
    return Reached(nodes, target.opt, lambda node, port: (addresses[node.name], port), run_id)


def _show(compared: Comparison, as_json: bool) -> None:
    if as_json:
        print(msgspec.json.encode(compared, enc_hook=str).decode(), flush=True)
        return
    if compared.differences:
        from rich.console import Console

        Console().print(table(compared))
    print("\n".join(summary(compared)), flush=True)
