"""Varied SQL: no variant causes a false alarm, and which published anomalies the variants find.

    ./dev bench sql [CASE ...] [--runs=N] [--seconds=N] [--seed=N] [--again]

A control runs the transaction workloads on one system at each isolation level, each run with the variants of another seed, and is held to
the system's own promise. It passes if no run is invalid. A published case repeats one test and counts the runs that show each anomaly. It
passes if it got a verdict, whether or not the anomalies came. Runs that are not valid stay in store/sql. `./dev bench page` writes the
totals of the controls in bench/RESULTS.md.
"""

from __future__ import annotations

import itertools
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from sweep import run_and_check
from sweep_cluster import with_cluster
from sweep_systems import System, start_as_usual, use_conda, use_debian_13
from validation import TOP, Validation, read_int_option, select_cases

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.plan import Plan

STORE = TOP / "store" / "sql"
LEVELS = [{"isolation": level} for level in ("read-committed", "repeatable-read", "serializable")]
MARIADB_LEVELS = [
    LEVELS[0],
    *({**LEVELS[1], "innodb_snapshot_isolation": setting} for setting in ("off", "on")),
    LEVELS[2],
]
LOADS = [  # (workload, its options, the target's options); the number of these is coprime to that of the levels
    ("list-append", {}, {}),
    ("rw-register", {}, {}),
    ("list-append", {}, {"appends": "computed"}),
    ("write-skew", {}, {}),
    ("list-append", {"interactive": True}, {}),
    ("bank", {}, {}),
    ("list-append", {}, {"reads": "any"}),
    ("long-fork", {}, {}),
    ("rw-register", {"interactive": True}, {"reads": "any"}),
    ("predicate-g2", {}, {}),
    ("bank", {"interactive": True}, {}),
]


def allow_reordered_commits(target: Target) -> None:
    """Let MySQL's replicas apply transactions in parallel, and commit them in another order than the source."""
    usual = target.service
    flags = ["--replica-preserve-commit-order=OFF", "--binlog-transaction-dependency-tracking=WRITESET"]
    target.service = lambda node, site: (service := usual(node, site))._replace(argv=[*service.argv, *flags])


POSTGRES_18_4 = System("postgres", adapt=use_conda("postgresql=18.4", start_as_usual))
MYSQL_8_0 = System("mysql", options={"version": "8.0.33"})
GALERA = System("mariadb", options={"topology": "galera"})


class Control(NamedTuple):
    """A system, and the settings that its runs take in turn."""

    system: System
    levels: Sequence[Mapping[str, Any]]
    nodes: int = 1


class Published(NamedTuple):
    """A test for published anomalies: the plan's settings, and the anomaly types to count. `checker` replaces the run's own."""

    system: System
    about: str
    finds: Sequence[str]
    options: Mapping[str, Any] = {}
    plan: Mapping[str, Any] = {}
    checker: str = ""


CONTROLS = {
    "postgres-15": Control(System("postgres"), LEVELS),
    "postgres-15-standby": Control(System("postgres"), LEVELS, 2),
    "postgres-18": Control(System("postgres", adapt=use_conda("postgresql", start_as_usual)), LEVELS),
    "mariadb-10": Control(System("mariadb"), MARIADB_LEVELS),
    "mariadb-10-replica": Control(System("mariadb"), MARIADB_LEVELS, 2),
    "mariadb-11": Control(System("mariadb", "docker", adapt=use_debian_13()), MARIADB_LEVELS),
    "galera-10": Control(GALERA, MARIADB_LEVELS, 3),
    "mysql-8": Control(MYSQL_8_0, LEVELS),
    "mysql-9": Control(System("mysql"), LEVELS),
    "mysql-9-group": Control(System("mysql", options={"topology": "multi-primary"}), LEVELS[:2], 3),
}
BUSY = {"rate": 2000.0, "concurrency": "10"}
PUBLISHED = {
    "postgres-on-conflict": Published(
        POSTGRES_18_4,
        "PostgreSQL 18.4, SERIALIZABLE: write skew with `INSERT … ON CONFLICT`",
        ["G2-item"],
        {"isolation": "serializable", "sql": "several-tables,zipf-keys"},
        BUSY,
    ),
    "postgres-any-variant": Published(
        POSTGRES_18_4, "the same with random variants", ["G2-item"], {"isolation": "serializable", "sql": "random"}, BUSY
    ),
    "mysql-repeatable-read": Published(
        MYSQL_8_0,
        "MySQL 8.0.34, REPEATABLE READ: write skew, read skew, lost updates, non-repeatable reads",
        ["G2-item", "G-single-item", "lost-update", "internal"],
        plan={"consistency": "serializable", "concurrency": "8"},
    ),
    "mysql-monotonic-atomic-view": Published(
        MYSQL_8_0,
        "MySQL 8.0.34, REPEATABLE READ: no monotonic atomic view",
        ["non-monotonic-read"],
        {"sql": "select,for-update"},
        {**BUSY, "workload": "rw-register", "workload_options": {"max_txn_length": 8}, "consistency": "serializable"},
        checker="weak-isolation",
    ),
    "mysql-replicas": Published(
        MYSQL_8_0._replace(adapt=allow_reordered_commits),
        "MySQL 8.0.34 on RDS, SERIALIZABLE: replicas show states that no serial order has",
        ["G-single-item", "G2-item"],
        {"isolation": "serializable", "reads": "any"},
        {**BUSY, "nodes": 2, "consistency": "serializable"},
    ),
    "galera-lost-update": Published(
        GALERA, "Galera 12.1.2: lost updates", ["lost-update"], plan={"nodes": 3, "consistency": "snapshot-isolation"}
    ),
    "galera-stale-read": Published(
        GALERA,
        "Galera 12.1.2: stale reads",
        ["G-single-item-realtime"],
        {"wsrep_sync_wait": 0, "innodb_snapshot_isolation": "on"},
        {"nodes": 3, "consistency": "strong-snapshot-isolation"},
    ),
}


def make_plan(system: System, seed: int, options: Mapping[str, Any], **settings: Any) -> Plan:
    """A plan without faults, by default on one node and with the SQL variants of its seed."""
    load = {"nodes": 1, "healthy": 1.0, "time_limit": float(read_int_option("seconds", 8)), "op_timeout": 10.0, **settings}
    target_options = {**system.options, "sql": "random", **options}
    return Plan(system.target, system.cluster, target_options=target_options, store=str(STORE), seed=seed, **load)


def list_seeds(default_runs: int) -> range:
    """The seeds of a case."""
    first = read_int_option("seed", 1)
    return range(first, first + read_int_option("runs", default_runs))


def run_plans(system: System, plans: Sequence[Plan]) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    """The results of the plans on one cluster, and the figures that every case has."""
    found = with_cluster(plans[0], system.adapt, lambda run_all: run_and_check(run_all, plans))
    counts = (counts for results in found for counts in results["checkers"].get("stats", {}).get("facts", {}).get("by_f", {}).values())
    versions = sorted({version for results in found for version in results["versions"].values()})
    return found, {"versions": versions, "runs": len(found), "committed": sum(each["ok"] for each in counts)}


def run_control(control: Control) -> dict[str, Any]:
    """The figures of a control."""
    settings = zip(list_seeds(len(LOADS) * len(control.levels)), itertools.cycle(control.levels), itertools.cycle(LOADS))
    plans = [
        make_plan(control.system, seed, {**level, **options}, nodes=control.nodes, concurrency="6", workload=name, workload_options=load)
        for seed, level, (name, load, options) in settings
    ]
    found, figures = run_plans(control.system, plans)
    verdicts = Counter(results["valid"] for results in found)
    others = [
        f"seed {plan.seed}, {plan.workload}: {' '.join(results['broken']) or results['reason'] or results['error']} ({results['path']})"
        for plan, results in zip(plans, found)
        if results["valid"] is not True
    ]
    passed = not verdicts[False] and not verdicts[None]
    return {"passed": passed, **figures, "valid": verdicts[True], "invalid": verdicts[False], "others": others}


def run_published(case: Published) -> dict[str, Any]:
    """The figures of a published case."""
    found, figures = run_plans(case.system, [make_plan(case.system, seed, case.options, **case.plan) for seed in list_seeds(6)])
    for results in found:
        if case.checker and results["valid"] is False:
            history = read_history(Path(results["path"]) / "history.jsonl")
            results["counts"] = find("checkers", case.checker)().check(history, CheckContext()).counts
    shown = {type_: sum(type_ in results.get("counts", ()) for results in found) for type_ in case.finds}
    return {"passed": any(results["valid"] in (True, False) for results in found), **figures, "shown": shown}


def main() -> int:
    """Exit code 0 if every case passed."""
    proof = Validation("sql")
    for name in select_cases([*CONTROLS, *PUBLISHED]):
        proof.run_case(name, partial(run_control, CONTROLS[name]) if name in CONTROLS else partial(run_published, PUBLISHED[name]))
    return proof.finish()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
