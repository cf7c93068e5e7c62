"""Declares the commands that execute a series of runs: matrix, pacelc, track, shrink and search."""

# ruff: noqa: B006
from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from splitbrain.harness.cli.command_classes import Command
from splitbrain.harness.cli.option_groups import (
    ContainerOptions,
    LimitOptions,
    ProjectOptions,
    collect_options,
    expand_groups,
)
from splitbrain.harness.cli.repeated_options import RepeatWarningCommand
from splitbrain.harness.cli.shared_options import (
    CHECKING,
    FAULTS,
    LOAD,
    OUTPUT,
    AllowCode,
    AllowFaults,
    Consistency,
    Jobs,
    Json,
    Rate,
    Scheduler,
    Seed,
    SetUp,
    Store,
    TargetOptions,
    Urls,
    Via,
    WorkloadOptions,
    Yes,
    find_explicit_options,
    flag,
    seconds,
    value,
)
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.durations import LIMITS, name_limit_option

app = typer.Typer()
SEARCH_PLAN_OPTIONS = {
    "cluster",
    "nodes",
    "workload",
    "rate",
    "interval",
    "consistency",
    "time_limit",
    "nemesis",
    "option",
    "workload_option",
}
SEARCH_ATTACH_OPTIONS = {*ProjectOptions.__struct_fields__, *ContainerOptions.__struct_fields__, "via"} - {"set_up"}
SearchTarget = Annotated[
    str,
    typer.Argument(
        help="A Compose file or its folder (default: this one), a target name, FILE.py[:Class], a system file, or a run's folder or "
        "plan.toml, which supplies all options."
    ),
]
SearchFaults = Annotated[
    list[str],
    value("FAULTS", "Faults to try, such as partition,kill (default: the usual ones; the summary names the others).", group=FAULTS),
]
Sides = Annotated[
    list[str],
    value("A,B", "Variants to run: off (without the pattern), on (with it), near (with a similar one), broken (with a bug in it)."),
]


@app.command(cls=Command)
def matrix(
    target: Annotated[str, typer.Argument(help="Target with patterns that can be switched off, such as quorum_store.")],
    pattern: Annotated[str, value("NAME", "Only this pattern.")] = "",
    seeds: Annotated[int, value("N", "Number of seeds; stored results are reused, and 0 only shows them.")] = 1,
    first_seed: Annotated[int, value("N", "First seed; each seed gives one fault schedule.")] = 1,
    sides: Sides = ["off,on,near,broken"],
    cluster: Annotated[str, value("KIND", "Where the nodes run.")] = defaults.CLUSTER,
    jobs: Annotated[int, value("N", "Number of parallel runs (default: 0, one per core).")] = 0,
    again: Annotated[bool, flag("--again", "Ignore stored results.")] = False,
    store: Store = defaults.STORE,
    scheduler: Scheduler = "",
) -> int:
    """Compare a system with and without each design pattern.

    Runs both variants under the same faults, and shows the anomaly that the pattern prevents and what it costs.

    Exit codes: 0 every result is as expected, 1 one is not, 2 too few runs have a verdict, or a comparison was not fair.

    Examples:
        splitbrain matrix quorum_store --sides off,on
        splitbrain matrix quorum_store --seeds 0    # show stored results
    """
    from splitbrain.harness.cli.commands.matrix_command import matrix_command
    from splitbrain.harness.experiments.machines import use_scheduler

    with use_scheduler(scheduler, follow=not jobs) as remote_slots:
        return matrix_command(target, pattern, seeds, first_seed, cluster, ",".join(sides), store, again, jobs or remote_slots)


@app.command(cls=Command)
def pacelc(
    target: Annotated[str, typer.Argument(help="Target that supports registers, such as quorum_store, etcd or ./mydb.py.")],
    levels: Annotated[list[str], value("A,B", "Levels to measure; `given` uses only the -o options (default: all of the target's).")] = [],
    option: TargetOptions = [],
    cluster: Annotated[str, value("KIND", "Where the nodes run: local or docker.")] = defaults.CLUSTER,
    nodes: Annotated[int, value("N", "Number of nodes; the partition isolates a minority.")] = defaults.NODES,
    time_limit: Annotated[float, seconds("Duration per level; the second half has the partition.")] = 16.0,
    delay: Annotated[float, value("MS", "One-way link delay, from 1 to 50, with a jitter of one third.")] = 20.0,
    seed: Seed = 0,
    store: Store = defaults.STORE,
    json: Json = False,
) -> int:
    """Measure the PACELC trade-offs of each consistency level.

    Runs each level with the same link delay, partition, load and seed, and classifies it:

        PA  in a partition, both sides stay available
        PC  in a partition, one side rejects requests; reads stay linearizable
        EL  otherwise, replies take less than a round trip and may be stale
        EC  otherwise, replies take a round trip and are not stale
        -   neither of the two
        ?   not determined; the reason is shown

    The stored report has the table, a chart of latency against staleness and, for quorums, the predicted staleness.

    Exit codes: 0 everything measured, 2 something is unknown.

    Examples:
        splitbrain pacelc etcd    # serializable against linearizable reads
        splitbrain pacelc quorum_store --levels one-one,quorum-quorum,abd
    """
    from splitbrain.harness.cli.commands.pacelc_command import PacelcOptions, pacelc_command

    return pacelc_command(PacelcOptions(target, ",".join(levels), option, cluster, nodes, time_limit, delay, seed, store), json)


@app.command(cls=Command)
def track(
    names: Annotated[
        list[str] | None, typer.Argument(help="Findings, such as redis/valkey, or systems, such as redis (default: all).")
    ] = None,
    repeat: Annotated[int, value("N", "Runs per finding and per control; stored runs count, and 0 only shows them.")] = 1,
    controls: Annotated[int, value("N", "Runs per control, if more than --repeat.", min=0)] = 0,
    cluster: Annotated[str, value("KIND", "Where the nodes run, such as docker (default: as each finding specifies).")] = "",
    jobs: Jobs = 1,
    findings: Annotated[Path | None, value("DIR", "Directory of your own findings (default: the built-in findings).")] = None,
    figures: Annotated[Path | None, value("FILE", "Results file (default: track.jsonl in the store).")] = None,
    store: Store = defaults.STORE,
    scheduler: Scheduler = "",
) -> int:
    """Reproduce known anomalies of real systems.

    Runs each finding and a control that must be valid, and shows how often the anomaly was found.

    Exit codes: 0 all found and all controls valid, 1 a finding was missed or a control is invalid, 2 a run has no verdict.

    Examples:
        splitbrain track redis
        splitbrain track --repeat 0    # show stored results
    """
    from splitbrain.harness.cli.commands.track_command import TrackOptions, track_command
    from splitbrain.harness.core.settings.registry import find
    from splitbrain.harness.experiments.machines import use_scheduler

    folder = findings or find("findings", "shipped")
    with use_scheduler(scheduler):
        return track_command(
            names or [],
            folder,
            TrackOptions(repeat, cluster, jobs, store, figures or Path(store) / "track.jsonl", controls),
        )


@app.command(cls=Command)
def shrink(
    run: Annotated[str, typer.Argument(help="Folder or name of an invalid run.")] = "latest",
    urls: Urls = None,
    anomaly: Annotated[str, value("TYPE", "Anomaly to reproduce (default: the most severe).")] = "",
    for_: Annotated[str, value("DURATION", "Time limit, such as 90s or 2h; the smallest run so far is kept.", "--for")] = "30m",
    jobs: Jobs = 1,
    store: Store = defaults.STORE,
    scheduler: Scheduler = "",
    allow_code: AllowCode = False,
    yes: Yes = False,
    allow_faults: AllowFaults = [],
    set_up: SetUp = "",
) -> int:
    """Reduce a failing run to a minimal reproduction.

    Repeats the run with only the episode around its violation, with fewer and shorter faults, fewer nodes and less load. A run on attached
    containers or by URL is repeated there, one run at a time; give the URLs again if they had credentials. A run on a copy
    gets a fresh copy each time. Repeat the command to resume.

    Exit codes: 0 shrunk, 1 not reproduced, 2 no verdict, out of time before the anomaly showed, or an attached cluster did not recover.

    Examples:
        splitbrain shrink
        splitbrain shrink latest --for 10m --jobs 2
    """
    from splitbrain.harness.cli.commands.shrink_command import ShrinkOptions, shrink_command
    from splitbrain.harness.experiments.machines import use_scheduler

    with use_scheduler(scheduler):
        return shrink_command(run, ShrinkOptions(anomaly, for_, jobs, store, allow_code, urls or (), yes, scheduler, set_up, allow_faults))


@app.command(cls=RepeatWarningCommand)
@expand_groups
def search(
    *,
    invocation: typer.Context,
    target: SearchTarget = "",
    for_: Annotated[str, value("DURATION", "Time limit, such as 30m (with --crash-points, 4h).", "--for")] = "1h",
    jobs: Annotated[int | None, value("N", "Number of parallel runs (default: 1; on copies, as many as the load allows).")] = None,
    workload: Annotated[str, value("NAME", "What the clients do (default: the target's workloads in turn).")] = "",
    nodes: Annotated[int, value("N", "Number of nodes.")] = defaults.NODES,
    cluster: Annotated[str, value("KIND", "Where the nodes run: local or docker.")] = defaults.CLUSTER,
    option: TargetOptions = [],
    seed: Annotated[int, value("N", "Random seed.")] = 1,
    name: Annotated[str, value("TEXT", "Name of the search in the store (default: the target's name).")] = "",
    store: Store = defaults.STORE,
    nemesis: SearchFaults = [],
    time_limit: Annotated[float, seconds("Fault phase of each run (default: 15; 30 or more with episodes).", group=FAULTS)] = 15.0,
    interval: Annotated[float, seconds("Mean time between faults of one kind.", group=FAULTS)] = 5.0,
    random: Annotated[bool, flag("--random", "Use random schedules only, as a baseline.", FAULTS)] = False,
    crash_points: Annotated[
        bool, flag("--crash-points", "Instead, crash one node at each of its writes, syncs and renames.", FAULTS)
    ] = False,
    rate: Rate = defaults.RATE,
    concurrency: Annotated[str, value("N", "With --crash-points: number of clients.", group=LOAD)] = "1",
    workload_option: WorkloadOptions = [],
    consistency: Consistency = "",
    limits: LimitOptions,
    stop_on_anomaly: Annotated[bool, flag("--stop-on-anomaly", "Stop the search at the first anomaly.", CHECKING)] = False,
    shrink: Annotated[bool, flag("--shrink/--no-shrink", "Spend up to 25% of the time on shrinking (default: on).", CHECKING)] = True,
    json: Annotated[bool, flag("--json", "With --crash-points: print only the result, as JSON.", OUTPUT)] = False,
    junit: Annotated[Path | None, value("FILE", "With --crash-points: also write the verdict as JUnit XML.", group=OUTPUT)] = None,
    project: ProjectOptions,
    selection: ContainerOptions,
    via: Via = "",
    yes: Yes = False,
    allow_faults: AllowFaults = [],
    scheduler: Scheduler = "",
    allow_code: AllowCode = False,
) -> int:
    """Search for fault schedules that trigger anomalies.

    Plays the episodes of `--nemesis default`, places faults at the log lines of elections, and tries single faults. Favours what caused
    new behaviour, such as new log messages or client errors. Repeat the command to resume a search.

    With --crash-points, learns the node's system calls on files in --time-limit seconds of load, and tries kill, power and io_error
    between each two. The defaults are then 1 node, 2 seconds, 1,000 operations a second and the workload set.

    Exit codes: 0 no anomaly found, 1 at least one found, 2 no run had a verdict, or too few crash points were tried.

    Examples:
        splitbrain search etcd --for 30m --jobs 2
        splitbrain search ./mydb.py --nemesis partition,kill --stop-on-anomaly
        splitbrain search compose.yaml --for 10m --max-loss 5s
        splitbrain search embedded -o store=./mystore.py --crash-points
    """
    given = collect_options(locals())
    from splitbrain.harness.run.preparation.project_selection import select_project

    given, explicit = select_project(given, find_explicit_options(invocation, given))
    given["target"] = _expand_run_folder(given["target"])
    _check_search_options(given, explicit)
    if crash_points:
        from splitbrain.harness.cli.commands.sweep_command import sweep_command

        return sweep_command({**given, "jobs": 1 if jobs is None else jobs}, explicit)
    from splitbrain.harness.cli.commands.search_command import SearchOptions, search_command
    from splitbrain.harness.experiments.machines import use_scheduler

    options = SearchOptions(for_, jobs, name, random, shrink, stop_on_anomaly, allow_code, explicit, yes, scheduler, allow_faults)
    with use_scheduler(scheduler):
        return search_command(given, options)


def _expand_run_folder(target: str) -> str:
    """Return the plan of a run's folder, or any other target unchanged."""
    from splitbrain.harness.store.trust import is_run_folder

    return str(Path(target, "plan.toml")) if target and is_run_folder(Path(target)) else target


def _check_search_options(given: dict[str, Any], explicit: set[str]) -> None:
    """Raise UsageError for options of `search` that do not fit together, and warn of those that a plan file overrides."""
    from splitbrain.harness.cli.system_files import is_plan_file
    from splitbrain.harness.core.settings.compose_option import split_compose_files

    if given["crash_points"] and (split_compose_files(given["compose"]) or given["set_up"]):
        from splitbrain.harness.cli.commands.sweep_command import refuse_sweep_of_copy

        refuse_sweep_of_copy()
    target, is_attached = given["target"], any(given[name] for name in SEARCH_ATTACH_OPTIONS)
    if given["crash_points"] and is_attached:
        hint = "name a target without --compose, --service, --label and --containers, so that it starts a copy of its own"
        raise UsageError("a sweep of crash points deletes its nodes' data, so it cannot use a running system", way_out=hint)
    if not target and not is_attached:
        raise UsageError(
            "no target is given", way_out="name one from `splitbrain list targets`, or use --compose FILE or --compose PROJECT"
        )
    if given["crash_points"]:
        if limits := [name for name in LIMITS if given[name]]:
            raise UsageError(f"{name_limit_option(limits[0])} does not apply to --crash-points", way_out="leave it out")
        return
    if unused := sorted(explicit & {"concurrency", "json", "junit"}):
        raise UsageError(f"--{unused[0]} applies only with --crash-points", way_out="leave it out")
    if is_plan_file(target) and is_attached:  # it might otherwise inject faults into other containers than those named
        raise UsageError(f"{target} says where the system runs, so no containers can be selected", way_out="give the target's name instead")
    if is_plan_file(target) and (ignored := sorted(explicit & SEARCH_PLAN_OPTIONS)):
        flags = ", ".join(f"--{name.replace('_', '-')}" for name in ignored)
        print(f"warning: {target} supplies the settings, so these options are ignored: {flags}", file=sys.stderr)
