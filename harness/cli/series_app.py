"""Declares the commands that execute a series of runs: matrix, track, shrink and search. The main app includes them."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from splitbrain.harness.cli.shared_options import AllowCode, Scheduler, Store

app = typer.Typer()


@app.command()
def matrix(
    target: Annotated[str, typer.Argument(help="A target with patterns to switch, such as quorum_store.")],
    pattern: Annotated[str, typer.Option(help="Only this pattern's row.")] = "",
    seeds: Annotated[int, typer.Option(help="How many seeds to run; stored results are not run again. 0: only show them.")] = 1,
    first_seed: Annotated[int, typer.Option(help="The first seed; each names a schedule.")] = 1,
    cluster: Annotated[str, typer.Option(help="Where the nodes are.")] = "local",
    sides: Annotated[
        list[str], typer.Option(help="off: without the pattern; on: with it; near: with a similar one; broken: with one line broken.")
    ] = ["off,on,near,broken"],  # noqa: B006
    jobs: Annotated[int, typer.Option(help="How many runs at once; 0: one for each core.")] = 0,
    scheduler: Scheduler = "",
    again: Annotated[bool, typer.Option("--again", help="Ignore stored results.")] = False,
    store: Store = "store",
) -> int:
    """Run a target with and without each pattern, under the same faults: the anomaly, and the pattern's cost. Exit 0: all as promised."""
    from splitbrain.harness.cli.commands.matrix_command import matrix_command
    from splitbrain.harness.compiled.parallel import count_cores
    from splitbrain.harness.experiments.machines import use_scheduler

    with use_scheduler(scheduler, jobs or count_cores()) as remote_slots:
        return matrix_command(target, pattern, seeds, first_seed, cluster, ",".join(sides), store, again, jobs or remote_slots)


@app.command()
def track(
    names: Annotated[list[str] | None, typer.Argument(help="Findings, redis/valkey, or systems, redis; default: all.")] = None,
    repeat: Annotated[int, typer.Option(help="Runs of each side; stored ones count. 0 shows what is stored.")] = 1,
    controls: Annotated[int, typer.Option(min=0, help="Runs of each control, if these are to be more.")] = 0,
    cluster: Annotated[str, typer.Option(help="Where the nodes are, such as docker; default: as each finding says.")] = "",
    jobs: Annotated[int, typer.Option(help="Runs at once.")] = 1,
    scheduler: Scheduler = "",
    findings: Annotated[Path | None, typer.Option(help="A folder of findings of your own; default: those that are shipped.")] = None,
    figures: Annotated[Path | None, typer.Option(help="The file with what was measured; default: track.jsonl in the store.")] = None,
    store: Store = "store",
) -> int:
    """Repeat known findings about real systems, each with a control that must be valid, and show how often each was found.

    Exit 0: all found, and every control is valid; 1: a finding was missed, or a control is invalid; 2: something has no verdict.
    """
    from splitbrain.harness.cli.commands.track_command import TrackOptions, track_command
    from splitbrain.harness.core.registry import find
    from splitbrain.harness.experiments.machines import use_scheduler

    folder = findings or find("findings", "shipped")
    with use_scheduler(scheduler, jobs) as remote_slots:
        return track_command(
            names or [],
            folder,
            TrackOptions(repeat, cluster, max(jobs, remote_slots), store, figures or Path(store) / "track.jsonl", controls),
        )


@app.command()
def shrink(
    run: Annotated[str, typer.Argument(help="An invalid run's folder or name; default: latest.")] = "latest",
    anomaly: Annotated[str, typer.Option(help="The anomaly that must still show; default: the worst.")] = "",
    for_: Annotated[str, typer.Option("--for", help="Stop after so long with the best result so far: 90s, 30m, 2h.")] = "30m",
    jobs: Annotated[int, typer.Option(help="Runs at once.")] = 1,
    scheduler: Scheduler = "",
    store: Store = "store",
    allow_code: AllowCode = False,
) -> int:
    """Find the fewest and shortest faults, the fewest nodes and the least load that still show a run's anomaly.

    The run is repeated with less and less, each variant as often as it takes to tell luck from cause.
    """
    from splitbrain.harness.cli.commands.shrink_command import ShrinkOptions, shrink_command
    from splitbrain.harness.experiments.machines import use_scheduler

    with use_scheduler(scheduler, jobs) as remote_slots:
        return shrink_command(run, ShrinkOptions(anomaly, for_, max(jobs, remote_slots), store, allow_code=allow_code))


@app.command()
def search(
    target: Annotated[str, typer.Argument(help="A target's name, FILE.py[:Class], or a run's plan.toml, which has all other options.")],
    for_: Annotated[str, typer.Option("--for", help="How long: 30m, 2h. The same command continues a search.")] = "1h",
    jobs: Annotated[int, typer.Option(help="Runs at once.")] = 1,
    scheduler: Scheduler = "",
    cluster: Annotated[str, typer.Option(help="Where the nodes are: local or docker.")] = "local",
    nodes: Annotated[int, typer.Option(help="Number of nodes.")] = 3,
    workload: Annotated[str, typer.Option(help="As for run.")] = "",
    nemesis: Annotated[
        list[str], typer.Option(help="Kinds of fault to search among: partition,kill; default: all that are possible.")
    ] = [],  # noqa: B006
    time_limit: Annotated[float, typer.Option(help="Seconds of faults in each run.")] = 15.0,
    interval: Annotated[float, typer.Option(help="As for run.")] = 5.0,
    rate: Annotated[float, typer.Option(help="As for run.")] = 200.0,
    consistency: Annotated[str, typer.Option(help="As for run.")] = "",
    option: Annotated[list[str], typer.Option("-o", "--option", help="A target's option, key=value.")] = [],  # noqa: B006
    workload_option: Annotated[list[str], typer.Option("-w", help="A workload's option, key=value.")] = [],  # noqa: B006
    seed: Annotated[int, typer.Option(help="Seed of everything random.")] = 1,
    name: Annotated[str, typer.Option(help="The search's name in the store; default: the target's.")] = "",
    random: Annotated[bool, typer.Option("--random", help="Draw every schedule anew, to compare with.")] = False,
    shrink: Annotated[bool, typer.Option(help="Use up to a quarter of the time to find the smallest schedule of each anomaly.")] = True,
    stop_on_anomaly: Annotated[bool, typer.Option("--stop-on-anomaly", help="Search no further after the first anomaly.")] = False,
    store: Store = "store",
    allow_code: AllowCode = False,
) -> int:
    """Look for schedules of faults that make a system behave in new ways: each fault once, then more of what showed most.

    Behaviour is what a run stores anyway: shapes of log lines, primaries, failures of operations, differences of replicas.

    Exit 0: no anomaly was found; 1: some were.
    """
    given = dict(locals())
    from splitbrain.harness.cli.commands.search_command import SearchOptions, search_command
    from splitbrain.harness.experiments.machines import use_scheduler

    with use_scheduler(scheduler, jobs) as remote_slots:
        return search_command(
            given, SearchOptions(for_, max(jobs, remote_slots), name, random, shrink, stop_on_anomaly, allow_code=allow_code)
        )
