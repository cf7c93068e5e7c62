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

from splitbrain.harness.cli.options import parse_duration_option, parse_key_values
from splitbrain.harness.cli.stored_verdict import require_history
from splitbrain.harness.clusters.replicas.compare import Comparison, build_difference_table, compare_replicas, summarize_comparison
from splitbrain.harness.clusters.replicas.differences import can_dump_replicas
from splitbrain.harness.clusters.survey.client_site import ClientSite, site_at_addresses
from splitbrain.harness.clusters.survey.detection import can_detect
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, UsageError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import Untrusted
from splitbrain.harness.store.assessment import find_leading_part
from splitbrain.harness.store.plan import Plan, check_attach, locate_files, read_plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.harness.store.runs import find_stored_run

Site = AbstractAsyncContextManager[ClientSite]
LOCATION_HINT = (
    "give one of HOST,HOST,..., --run RUN, --compose PROJECT, --context NAME --namespace NAME, --label key=value or --containers a,b,c"
)


class DiffOptions(NamedTuple):
    """The options of `diff` that are not part of a plan. `lasts` is the value of --for."""

    addresses: str
    run: str
    options: Sequence[str]
    prefix: str
    lasts: str
    watch: bool
    as_json: bool


def diff_command(plan: Plan, options: DiffOptions) -> int:
    """Compare the replicas. Return 0 if all are equal, 1 if something differs, and 2 if a node did not answer."""

    check_attach(plan)
    locations = [text for text in (options.addresses, options.run, "containers" if plan.attach else "") if text]
    if len(locations) != 1:
        raise UsageError("no nodes are given" if not locations else "the nodes are given in more than one way", way_out=LOCATION_HINT)
    if options.lasts and options.watch:
        raise UsageError("--for and --watch cannot be combined", way_out="give one of them")
    duration_s = parse_duration_option(options.lasts) if options.lasts else math.inf if options.watch else 0.0
    folder = find_stored_run(Path(plan.store), options.run).resolve() if options.run else None  # resolved because `latest` is a symlink
    if folder is not None:
        folder = find_leading_part(folder)
        require_history(folder, "replicas to compare")
        plan = _read_run_plan(folder, plan)
    plan.target_options |= parse_key_values(list(options.options), "-o")
    target = make_target(plan)
    if not can_dump_replicas(target):
        message = f"{target.name} cannot show the data of a single node: its client has no `dump` method"
        raise UsageError(
            message, way_out="etcd and Redis are among the targets that can; to add it to your own, see docs/guides/write-a-target.md"
        )
    site = _locate_nodes(plan, target, options, folder)
    try:
        comparison = asyncio.run(_compare(site, target, options, duration_s))
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    _print_comparison(comparison, options.as_json)
    return comparison.exit_code


async def _compare(site: Site, target: Target, options: DiffOptions, duration_s: float) -> Comparison:
    printed_counts: list[int] = []

    def print_progress(comparison: Comparison) -> None:
        count = len(comparison.differences)
        if duration_s and not comparison.equal and printed_counts[-1:] != [count]:
            silent = f"; no response from {', '.join(comparison.silent)}" if comparison.silent else ""
            print(f"{comparison.took_s:6.1f} s  differing keys: {count}{silent}", file=sys.stderr, flush=True)
            printed_counts.append(count)

    async with site as opened_site:
        # A role other than "node" is the name of a compose service and is kept.
        roles = [target.role(node.index) if node.role == "node" else node.role for node in opened_site.nodes]
        opened_site.nodes = [msgspec.structs.replace(node, role=role) for node, role in zip(opened_site.nodes, roles, strict=True)]
        if len(opened_site.nodes) < 2:
            raise UsageError("a single node cannot be compared", way_out="list every node of the cluster")
        return await compare_replicas(target, opened_site, options.prefix, duration_s, print_progress)


def _read_run_plan(folder: Path, plan: Plan) -> Plan:
    """Return the run's stored plan, which holds the target's options. Raise UsageError if the run used another target."""
    stored = read_plan(folder / "plan.toml", of_run=True)
    if stored.urls:  # constructing its target would look up the user's credentials, which may run a credential helper
        raise UsageError(
            f"{folder.name} is a run by URL, whose servers are not compared",
            way_out=f"give their addresses: splitbrain diff {plan.target} H,H",
        )
    if stored.compose_files:
        hint = f"repeat it with --keep, and name the project that it prints: splitbrain diff {plan.target} --compose PROJECT"
        raise UsageError(f"{folder.name} is a run on a disposable copy, whose nodes cannot be found from the run", way_out=hint)
    locate_files(stored, folder)
    if isinstance(stored.target, Untrusted):  # use the target that the user named instead of untrusted code
        stored.target = plan.target
    if load_target_class(stored.target).name != load_target_class(plan.target).name:
        raise UsageError(
            f"{folder.name} is a run of {stored.target}, not of {plan.target}",
            way_out=f"splitbrain diff {stored.target} --run {folder.name}",
        )
    return stored


def _locate_nodes(plan: Plan, target: Target, options: DiffOptions, folder: Path | None) -> Site:
    """Return a context manager that provides access to the nodes. Raise SplitbrainError if they cannot be located."""
    if options.addresses:
        return nullcontext(site_at_addresses([part.strip() for part in options.addresses.split(",")], target.opt))
    if folder is not None and plan.cluster == "local":
        return nullcontext(_join_local_run(folder, target))
    if plan.namespace:
        from splitbrain.harness.clusters.kubernetes.project import open_target_pods

        check_attach(plan)  # it may be a stored one
        return open_target_pods(plan.attach, target)
    if folder is not None and plan.cluster != "docker":
        raise UsageError(
            f"nodes of the {plan.cluster} cluster cannot be found from a run",
            way_out=f"give their addresses: splitbrain diff {plan.target} H,H",
        )
    from splitbrain.harness.clusters.docker.attached.read_only import open_containers
    from splitbrain.harness.clusters.docker.engine.engine import RUN

    if plan.attach and can_detect(target):
        from splitbrain.harness.clusters.docker.attached.project import open_detected_nodes

        return open_detected_nodes(plan.attach, target)
    is_our_cluster = folder is not None and not plan.attach
    attach = Attach(label=f"{RUN}={folder.name.rpartition('-')[2]}") if folder is not None and is_our_cluster else plan.attach
    return open_containers(attach, sorted(set(target.ports.values())), target.opt, is_our_cluster)


def _join_local_run(folder: Path, target: Target) -> ClientSite:
    """Join the network namespace of a local run that is still running, and return its nodes."""
    from splitbrain.harness.clusters.local.join import join_run_network
    from splitbrain.harness.core.events.cluster import ClusterDescribed
    from splitbrain.harness.store.events import read_events

    run_id = folder.name.rpartition("-")[2]
    events = read_events(folder / "events.jsonl")
    addresses = next((cluster.addresses for cluster in events.select(ClusterDescribed)), None)
    has_ended = "end" in events.phase_starts
    why = join_run_network(run_id) if addresses or has_ended else "its nodes are not up yet"
    if why or not addresses:
        raise UsageError(f"{folder.name}: {why}", way_out="start the run with --keep to leave its nodes running")
    nodes = [Node(name, index) for index, name in enumerate(addresses)]
    return ClientSite(nodes, target.opt, lambda node, port: (addresses[node.name], port), run_id)


def _print_comparison(comparison: Comparison, as_json: bool) -> None:
    if as_json:
        print(msgspec.json.encode(comparison, enc_hook=str).decode(), flush=True)
        return
    if comparison.differences:
        from rich.console import Console

        Console().print(build_difference_table(comparison))
    print("\n".join(summarize_comparison(comparison)), flush=True)
