"""`splitbrain pacelc TARGET`: measures each consistency level and classifies it by PACELC.

Choosing a level needs measurements of this system on this machine. All levels run with the same link delays and the same partition. The
target defines the levels, which differ only in options.
"""

from __future__ import annotations

import random
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.cli.options import check_seed, parse_key_values
from splitbrain.harness.cli.plan_options import validate_plan
from splitbrain.harness.core.errors import EXIT_UNKNOWN, SetupError, UsageError
from splitbrain.harness.core.util.private_folders import create_in_store
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided
from splitbrain.harness.store.plan import Plan

GIVEN = "given"  # the level defined by -o alone
WORKLOAD = "visibility"
RATE, CONCURRENCY, HEALTHY_S = 200.0, "4n", 1.0  # writes each key about every 60 ms, while three clients on each node read it
CLUSTERS = ("local", "docker")
MIN_NODES = 3  # with fewer there is no minority


class PacelcOptions(NamedTuple):
    """The arguments of `pacelc`."""

    target: str
    levels: str
    options: Sequence[str]
    cluster: str
    nodes: int
    time_limit: float
    delay_ms: float
    seed: int
    store: str


def pacelc_command(arguments: PacelcOptions, as_json: bool) -> int:
    """Measure the levels in order. Return 0 if all were classified, and 2 if something is unknown."""
    from rich.console import Console

    from splitbrain.harness.experiments.pacelc.level import LevelResult, measure_level
    from splitbrain.harness.experiments.pacelc.page import write_pacelc_page

    console = Console(stderr=as_json)
    plans, folder = _prepare_plans(arguments)
    seed = next(iter(plans.values())).seed
    levels: list[LevelResult] = []
    conditions = (
        f"{arguments.nodes} nodes ({arguments.cluster}), one-way link delay {arguments.delay_ms:g} ms ± a third, {RATE:g} ops/s, "
        f"{arguments.time_limit:g} s per level, a minority partitioned in the second half, seed {seed}."
    )
    for level, plan in plans.items():
        console.print(f"{level} …", style="dim", highlight=False)
        levels.append(measure_level(level, plan))
        console.print(f"  {levels[-1].letters}", highlight=False)
        page_path = write_pacelc_page(
            folder, arguments.target, conditions, levels
        )  # after each level, so that an interruption loses nothing
    unknown = [(level, level.partition if level.partition.letter == "?" else level.otherwise) for level in levels if not level.known]
    undecided = describe_undecided([Undecided(letter.why, level.run) for level, letter in unknown], len(levels), "level")
    if as_json:
        header = {"schema": 1, "target": arguments.target, "conditions": conditions, "page": str(page_path), "undecided": undecided}
        sys.stdout.buffer.write(msgspec.json.encode({**header, "levels": [_level_to_json(level) for level in levels]}) + b"\n")
    else:
        _print_table(console, levels)
        if undecided:
            console.print(f"\n{undecided}", highlight=False, markup=False, soft_wrap=True)
        console.print(f"\nreport: {page_path}", highlight=False, soft_wrap=True)
    return 0 if all(level.known for level in levels) else EXIT_UNKNOWN


def _level_to_json(level: Any) -> dict[str, Any]:
    return {"class": level.letters, **msgspec.to_builtins(level)}


def _prepare_plans(arguments: PacelcOptions) -> tuple[dict[str, Plan], Path]:
    """Build and validate the plans of all levels before any runs. Return them with the folder for the page and the schedule."""
    from splitbrain.harness.core.decisions.target_loading import load_target_class
    from splitbrain.harness.core.protocols.target import get_failover_time
    from splitbrain.harness.experiments.pacelc.level import DEADLINE_S, check_time, format_pacelc_schedule
    from splitbrain.harness.store.resolve import check_fit, load_workload_class, make_target

    target_class = load_target_class(arguments.target)
    if arguments.cluster not in CLUSTERS:
        raise UsageError(f"--cluster {arguments.cluster} is not supported here", way_out=f"--cluster {' or '.join(CLUSTERS)}")
    check_seed(arguments.seed)
    if not 1 <= arguments.delay_ms <= 50:
        raise UsageError(f"--delay {arguments.delay_ms:g} is out of range", way_out="give milliseconds from 1 to 50")
    if arguments.nodes < MIN_NODES:
        raise UsageError(f"--nodes {arguments.nodes} is too few to partition a minority", way_out=f"give at least --nodes {MIN_NODES}")
    folder = Path(arguments.store) / f"{time.strftime('%Y%m%dT%H%M%S', time.gmtime())}-pacelc-{target_class.name}"
    common = Plan(
        target=arguments.target,
        cluster=arguments.cluster,
        nodes=arguments.nodes,
        workload=WORKLOAD,
        rate=RATE,
        concurrency=CONCURRENCY,
        time_limit=arguments.time_limit,
        healthy=HEALTHY_S,
        op_timeout=DEADLINE_S,
        seed=arguments.seed or random.SystemRandom().randrange(1, 1 << 31),
        store=arguments.store,
    )
    validate_plan(common)
    plans = {}
    for level, options in select_levels(target_class.levels, arguments.levels).items():
        plan = msgspec.structs.replace(common, target_options={**parse_key_values(list(arguments.options), "-o"), **options})
        target = make_target(plan)
        check_fit(target, load_workload_class(plan, target), {})
        check_time(plan, get_failover_time(target))
        plans[level] = plan
    try:
        create_in_store(folder)
        (folder / "schedule.toml").write_text(format_pacelc_schedule(arguments.time_limit, arguments.delay_ms))
    except OSError as error:
        raise SetupError(f"{folder} cannot be written: {error.strerror}", "nothing was run", "name another folder: --store DIR") from error
    for plan in plans.values():
        plan.schedule = str(folder / "schedule.toml")
    return plans, folder


def select_levels(levels: Mapping[str, Mapping[str, Any]], wanted: str) -> dict[str, Mapping[str, Any]]:
    """Return the options of the levels in a comma-separated list, in that order.

    An empty list means all levels of the target. If the target has none, it means the one level that -o defines.
    """
    available: dict[str, Mapping[str, Any]] = {**levels, GIVEN: {}}
    names = [name.strip() for name in wanted.split(",") if name.strip()] or list(levels) or [GIVEN]
    for name in names:
        if name not in available:
            raise UsageError(f"unknown level {name!r}", way_out=f"--levels {','.join(available)} ({GIVEN} uses only the -o options)")
    return {name: available[name] for name in names}


def _print_table(console: Any, levels: Sequence[Any]) -> None:
    from rich.table import Table

    from splitbrain.harness.experiments.pacelc.page import HEADERS, LEGEND, describe_level, format_level_row

    table = Table(box=None, pad_edge=False, header_style="dim")
    for head in HEADERS:
        table.add_column(head, no_wrap=True)
    for level in levels:
        table.add_row(*format_level_row(level))
    console.print(table)
    console.print(f"\n{LEGEND.replace('`', '')}", style="dim", highlight=False)
    for level in levels:
        console.print(f"\n{describe_level(level)}", highlight=False)
