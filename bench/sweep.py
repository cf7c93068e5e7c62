"""The clean sweep: without faults, no shipped target may look broken.

    ./dev bench sweep [SYSTEM ...] [--nodes=N] [--workloads=a,b] [--seconds=N] [--again]

Each system of sweep_systems.py runs every workload that its client offers, at the default rate and at ten times that, on 1 and on 3 nodes
(or on the fewest that it needs).
A case is one system on one number of nodes; it passes if all its runs are valid. A run that is unknown, usually because it was too short,
is repeated for longer, at most twice, and counted as repeated. An invalid run is never repeated, and stays in store/sweep.
`./dev bench page` writes the totals in bench/RESULTS.md.
"""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import subprocess
import sys
from collections.abc import Sequence
from functools import partial
from typing import Any

import msgspec
from sweep_cluster import RunAll, with_cluster
from sweep_systems import SYSTEMS, System
from validation import TOP, Validation, read_int_option, select_cases

from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.varied_sql import RANDOM, SQL, HasVariedSql
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import list_supported_workloads, make_target

STORE = TOP / "store" / "sweep"
RATES = (Plan("").rate, 10 * Plan("").rate)
LONGER = (4, 16)  # times the first time limit
ONLY = next((word.partition("=")[2].split(",") for word in sys.argv if word.startswith("--workloads=")), None)


def make_plans(system: System, nodes: int) -> list[Plan]:
    """A plan for each workload and rate."""
    base = Plan(system.target, system.cluster, nodes, target_options=dict(system.options), store=str(STORE), op_timeout=10.0)
    if isinstance(make_target(base), HasVariedSql):  # as on the command line
        base.target_options.setdefault(SQL, RANDOM)
    plans = []
    for offered in list_supported_workloads(make_target(base).client_class()):
        workload, _, option = offered.partition(" -w ")
        options = {option.partition("=")[0]: True} if option else {}
        load = {"workload": workload, "workload_options": options, "healthy": 1.0, "time_limit": float(read_int_option("seconds", 2))}
        if (ONLY is None or workload in ONLY) and (workload, nodes) != ("replicas", 1):  # which compares nodes
            plans += [msgspec.structs.replace(base, **load, rate=rate, seed=random.getrandbits(31)) for rate in RATES]
    return sorted(plans, key=lambda plan: plan.rate)


async def run_and_check(run_all: RunAll, plans: Sequence[Plan]) -> list[dict[str, Any]]:
    """The results of `splitbrain check` for a run of each plan. Valid runs are removed."""
    folders = await run_all(plans)
    command = [sys.executable, "-P", "-m", "splitbrain", "check", "--json", *folders]
    checked = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True)
    missing = {"broken": [], "reason": "", "error": "", "versions": {}, "checkers": {}}  # of a run that cannot be checked
    found = [missing | json.loads(line) for line in checked.stdout.splitlines()]
    for folder, results in zip(folders, found, strict=True):
        if results["valid"] is True:
            shutil.rmtree(folder)
    return found


async def run_until_known(plans: Sequence[Plan], run_all: RunAll) -> tuple[list[dict[str, Any]], int]:
    """The last results of each plan, and how many plans were repeated."""
    found = await run_and_check(run_all, plans)
    repeated = sum(results["valid"] == "unknown" for results in found)
    for times in LONGER:
        unknown = [index for index, results in enumerate(found) if results["valid"] == "unknown"]
        longer = [msgspec.structs.replace(plans[index], time_limit=times * plans[index].time_limit) for index in unknown]
        for index, results in zip(unknown, await run_and_check(run_all, longer) if longer else ()):
            print(f"    repeated {plans[index].workload} at {plans[index].rate:g}/s: {found[index]['reason']}", flush=True)
            found[index] = results
    return found, repeated


def sweep(system: System, nodes: int) -> dict[str, Any]:
    """The figures of one case."""
    plans = make_plans(system, nodes)
    try:
        found, repeated = with_cluster(plans[0], system.adapt, partial(run_until_known, plans))
    except SplitbrainError as error:
        return {"passed": False, "runs": len(plans), "valid": 0, "others": [str(error)]}
    others = [
        f"{plan.workload} at {plan.rate:g}/s: {' '.join(results['broken']) or results['reason'] or results['error']} ({results['path']})"
        for plan, results in zip(plans, found)
        if results["valid"] is not True
    ]
    return {
        "passed": not others,
        "versions": sorted({version for results in found for version in results["versions"].values()}),
        "runs": len(found),
        "valid": len(found) - len(others),
        "repeated": repeated,
        "operations": sum(results["checkers"].get("stats", {}).get("facts", {}).get("ops", 0) for results in found),
        "others": others,
    }


def main() -> int:
    """Exit code 0 if every run was valid."""
    proof = Validation("sweep")
    counts = [read_int_option("nodes", 1)] if any(word.startswith("--nodes=") for word in sys.argv) else [1, 3]
    for name in select_cases(SYSTEMS):
        fewest = make_target(Plan(SYSTEMS[name].target)).min_nodes
        for nodes in sorted({max(count, fewest) for count in counts}):
            proof.run_case(f"{name} on {nodes}" + (f", only {','.join(ONLY)}" if ONLY else ""), partial(sweep, SYSTEMS[name], nodes))
    return proof.finish()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
