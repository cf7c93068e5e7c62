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

from splitbrain.harness.cli.options import check_seed, key_values
from splitbrain.harness.cli.run_command import check_numbers
from splitbrain.harness.errors import EXIT_UNKNOWN, SetupError, UsageError
from splitbrain.harness.store.plan import Plan

GIVEN = "given"  # the level defined by -o alone
WORKLOAD = "visibility"
RATE, CONCURRENCY, HEALTHY_S = 200.0, "4n", 1.0  # writes each key about every 60 ms, while three clients on each node read it
CLUSTERS = ("local", "docker")
LEAST_NODES = 3  # with fewer there is no minority


class Asked(NamedTuple):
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


def pacelc_command(asked: Asked, as_json: bool) -> int:
    """Measure the levels in order. Return 0 if all were classified, and 2 if something is unknown."""
    from rich.console import Console

    from splitbrain.harness.pacelc.level import Measured, measure
    from splitbrain.harness.pacelc.page import store

    console = Console(stderr=as_json)
    plans, folder = _prepared(asked)
    seed = next(iter(plans.values())).seed
    levels: list[Measured] = []
    conditions = (
        f"{asked.nodes} nodes ({asked.cluster}), links late by {asked.delay_ms:g} ms ± a third each way, {RATE:g} ops/s, "
        f"{asked.time_limit:g} s a level, a minority cut off in the second half, seed {seed}."
    )
    for level, plan in plans.items():
        console.print(f"{level} …", style="dim", highlight=False)
        levels.append(measure(level, plan))
        console.print(f"  {levels[-1].letters}", highlight=False)
        page_path = store(folder, asked.target, conditions, levels)  # after each level, so that an interruption loses nothing
    if as_json:
        found = {"schema": 1, "target": asked.target, "conditions": conditions, "page": str(page_path)}
        sys.stdout.buffer.write(msgspec.json.encode({**found, "levels": [_shown(level) for level in levels]}) + b"\n")
    else:
        _print(console, levels)
        console.print(f"\npage and picture: {page_path}", highlight=False, soft_wrap=True)
    return 0 if all(level.known for level in levels) else EXIT_UNKNOWN


def _shown(level: Any) -> dict[str, Any]:
    return {"class": level.letters, **msgspec.to_builtins(level)}


def _prepared(asked: Asked) -> tuple[dict[str, Plan], Path]:
    """Build and validate the plans of all levels before any runs. Return them with the folder for the page and the schedule."""
    from splitbrain.harness.pacelc.level import DEADLINE_S, check_time, schedule
    from splitbrain.harness.setup import check_fit, make_target, workload_class
    from splitbrain.harness.target import failover_time
    from splitbrain.harness.target_loading import target_class

    found = target_class(asked.target)
    if asked.cluster not in CLUSTERS:
        raise UsageError(f"--cluster {asked.cluster} is not supported here", way_out=f"--cluster {' or '.join(CLUSTERS)}")
    check_seed(asked.seed)
    if not 1 <= asked.delay_ms <= 50:
        raise UsageError(f"--delay {asked.delay_ms:g} is out of range", way_out="give milliseconds from 1 to 50")
    if asked.nodes < LEAST_NODES:
        raise UsageError(f"--nodes {asked.nodes} has no minority that could be cut off", way_out=f"give at least --nodes {LEAST_NODES}")
    folder = Path(asked.store) / f"{time.strftime('%Y%m%dT%H%M%S', time.gmtime())}-pacelc-{found.name}"
    common = Plan(
        target=asked.target,
        cluster=asked.cluster,
        nodes=asked.nodes,
        workload=WORKLOAD,
        rate=RATE,
        concurrency=CONCURRENCY,
        time_limit=asked.time_limit,
        healthy=HEALTHY_S,
        op_timeout=DEADLINE_S,
        seed=asked.seed or random.SystemRandom().randrange(1, 1 << 31),
        store=asked.store,
    )
    check_numbers(common)
    plans = {}
    for level, options in chosen(found.levels, asked.levels).items():
        plan = msgspec.structs.replace(common, target_options={**key_values(list(asked.options), "-o"), **options})
        target = make_target(plan)
        check_fit(target, workload_class(plan, target), {})
        check_time(plan, failover_time(target))
        plans[level] = plan
    try:
        folder.mkdir(parents=True)
        (folder / "schedule.toml").write_text(schedule(asked.time_limit, asked.delay_ms))
    except OSError as error:
        raise SetupError(f"{folder} cannot be written: {error.strerror}", "nothing was run", "name another folder: --store DIR") from error
    for plan in plans.values():
        plan.schedule = str(folder / "schedule.toml")
    return plans, folder


def chosen(levels: Mapping[str, Mapping[str, Any]], wanted: str) -> dict[str, Mapping[str, Any]]:
    """Return the options of the named levels, in that order. The default is all levels or, without any, the one that -o defines."""
    available: dict[str, Mapping[str, Any]] = {**levels, GIVEN: {}}
    named = [name.strip() for name in wanted.split(",") if name.strip()] or list(levels) or [GIVEN]
    for name in named:
        if name not in available:
            raise UsageError(f"there is no level {name!r}", way_out=f"--levels {','.join(available)} ({GIVEN}: only what -o says)")
    return {name: available[name] for name in named}


def _print(console: Any, levels: Sequence[Any]) -> None:
    from rich.table import Table

    from splitbrain.harness.pacelc.page import HEADS, LEGEND, row, sentence

    table = Table(box=None, pad_edge=False, header_style="dim")
    for head in HEADS:
        table.add_column(head, no_wrap=True)
    for level in levels:
        table.add_row(*row(level))
    console.print(table)
    console.print(f"\n{LEGEND.replace('`', '')}", style="dim", highlight=False)
    for level in levels:
        console.print(f"\n{sentence(level)}", highlight=False)
