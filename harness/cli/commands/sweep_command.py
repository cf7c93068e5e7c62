"""`splitbrain search TARGET --crash-points`: crashes a node between each two of its system calls on files, and checks its data."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NoReturn

import msgspec

from splitbrain.harness.cli.commands.run_command import report_run, warn_about_node_count
from splitbrain.harness.cli.options import parse_duration_option, parse_key_values, split_list_option
from splitbrain.harness.cli.plan_options import validate_plan
from splitbrain.harness.cli.replay import Replay
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.formatting import print_progress
from splitbrain.harness.experiments.single_run import RunEnd, complete_run
from splitbrain.harness.run.planning.crash_needs import explain_unpromised
from splitbrain.harness.run.progress.live import is_terminal
from splitbrain.harness.store.crashes import FAULTS, SweepSettings
from splitbrain.harness.store.kinds import CRASH_SWEEP
from splitbrain.harness.store.plan import Plan, locate_files
from splitbrain.harness.store.resolve import make_target, supports_workload
from splitbrain.harness.store.results import Results
from splitbrain.harness.sweeps.crashes.coverage import HasSweepLoad
from splitbrain.harness.sweeps.runs import SweepRun

OTHER_OPTIONS = ("jobs", "interval", "random", "shrink", "scheduler")  # of a search for schedules
DEFAULT_LIMIT_S = 4 * 3600.0  # a sweep that is cut short is unknown, and that of PostgreSQL takes two hours
PLAN_OPTIONS = ("cluster", "nodes", "workload", "rate", "concurrency", "consistency", "time_limit")
DEFAULT_WORKLOAD = "set"  # its final read shows every write that was ever acknowledged


def sweep_command(options: Mapping[str, Any], explicit: set[str]) -> int:
    """Sweep and print the result. Return 0 if it is valid, 1 if invalid, 2 if unknown, and 130 if interrupted."""
    if unused := [name for name in OTHER_OPTIONS if name in explicit]:
        raise UsageError(f"--{unused[0]} does not apply to --crash-points", way_out="leave it out")
    if "/" in options["name"]:
        raise UsageError(f"--name {options['name']} is a path, not a name", way_out="use --store DIR to choose the directory")
    limit_s = parse_duration_option(options["for_"]) if "for_" in explicit else DEFAULT_LIMIT_S
    plan, target = _build_plan(options, explicit)
    faults, named, notes = _choose_faults(split_list_option(options["nemesis"]), target)
    settings = SweepSettings(faults, limit_s, "for_" in explicit, "kill" if explain_unpromised("lost", target) else "lost", named)
    quiet, test = options["json"] or not is_terminal(), Plan(plan.target, workload=plan.workload, nemesis=["crash points"])

    def complete() -> RunEnd:
        run = SweepRun(plan, settings, options["name"], notes, quiet, print_progress)
        return complete_run(run, meanwhile=run.confirm_new)

    return report_run(complete, test, options["json"], junit=options["junit"], encode=_encode_sweep)


def _encode_sweep(results: Results) -> bytes:
    """Return sweep.json as one line."""
    return msgspec.json.encode(results.checkers[CRASH_SWEEP.checker]["facts"])


def refuse_sweep_of_copy() -> NoReturn:
    """Raise the UsageError for --crash-points with a Compose file."""
    hint = "leave out --crash-points: a search of a copy cuts the power at random times"
    raise UsageError("crash points need traced system calls, and a copy's containers are not traced", way_out=hint)


def _build_plan(options: Mapping[str, Any], explicit: set[str]) -> tuple[Plan, Target]:
    """Return the plan and its target. Of a plan file, the system and the workload are used, but not the faults or the pace."""
    name = str(options["target"])
    replay = Replay(Path(name)) if name.endswith(".toml") else None
    given = replay.plan if replay is not None else Plan(name, nodes=0)
    if given.compose_files:
        refuse_sweep_of_copy()
    if given.attach or (options["cluster"] if "cluster" in explicit else given.cluster) in ("ssh", "kubernetes") or "://" in name:
        hint = "name the target, so that it starts a copy of its own with --cluster local or docker"
        raise UsageError("a sweep of crash points deletes its nodes' data, so it cannot use a running system", way_out=hint)
    plan = msgspec.structs.replace(given, nemesis=[], schedule="", steps=[], crash={}, keep=False, rate=1000.0, concurrency="1")
    plan.time_limit, plan.seed, plan.store, plan.stop_on_anomaly = 2.0, options["seed"], options["store"], options["stop_on_anomaly"]
    plan.frequent_snapshots = False  # they would multiply the crash points; `maintenance()` reaches that code once
    for field in explicit.intersection(PLAN_OPTIONS):
        setattr(plan, field, options[field])
    plan.target_options = {**plan.target_options, **parse_key_values(options["option"], "-o")}
    plan.workload_options = {**plan.workload_options, **parse_key_values(options["workload_option"], "-w")}
    if replay is not None:
        replay.plan = plan
        replay.confirm(options["allow_code"])
    locate_files(plan)
    target = make_target(plan)
    if replay is None and "nodes" not in explicit:
        plan.nodes = target.min_nodes  # replicas would hide what one node loses
    if not plan.workload and DEFAULT_WORKLOAD in target.workloads and supports_workload(target.client_class(), DEFAULT_WORKLOAD):
        plan.workload = DEFAULT_WORKLOAD
    if isinstance(target, HasSweepLoad):
        target_options, workload_options = target.choose_sweep_load(plan.workload)
        plan.target_options, plan.workload_options = (
            {**target_options, **plan.target_options},
            {**workload_options, **plan.workload_options},
        )
    validate_plan(plan)
    if "nodes" in explicit:
        warn_about_node_count(plan)
    return plan, target


def _choose_faults(names: list[str], target: Target) -> tuple[tuple[str, ...], tuple[str, ...], list[str]]:
    """Return the keys of FAULTS to try, those of them that the user named, and a note for each kind of fault that is left out."""
    known = list(dict.fromkeys([*(fault.kind for fault in FAULTS.values()), *FAULTS]))
    if unknown := [name for name in names if name not in (*known, "default", "all")]:
        raise UsageError(f"a sweep of crash points has no fault {unknown[0]!r}", way_out=f"available: {', '.join(known)}")
    named = [key for key, fault in FAULTS.items() if key in names or fault.kind in names]
    wanted = list(FAULTS) if not names or {"default", "all"} & set(names) else named
    left_out = {key: why for key in wanted if (why := explain_unpromised(key, target))}
    if refused := [key for key in left_out if key in named or len(left_out) == len(wanted)]:
        raise UsageError(f"{FAULTS[refused[0]].kind} cannot be tested: {left_out[refused[0]]}", way_out="leave it out of --nemesis")
    notes = dict.fromkeys(f"{FAULTS[key].kind} was not tried: {why}" for key, why in left_out.items())
    unasked = [key for key in FAULTS if key not in wanted and not explain_unpromised(key, target)]
    kinds = {FAULTS[key].kind for key in wanted}
    if missing := list(dict.fromkeys(key if FAULTS[key].kind in kinds else FAULTS[key].kind for key in unasked)):
        notes[f"--nemesis left out {', '.join(missing)}, which the system also promises to survive"] = None
    return tuple(key for key in wanted if key not in left_out), tuple(named), list(notes)
