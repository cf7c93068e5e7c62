"""Looks for anomalies that are not in the track record: published findings not yet reproduced here, and searches under safe settings.

    ./dev bench hunt [NAME]... [--runs=3] [--for=600] [--jobs=1]
    ./dev bench hunt --untuned [NAME]... [--seeds 3] [--jobs 1] [--commit REV]

`--runs` is the number of runs per published finding, `--for` the seconds per search, and `--jobs` the number of cases at once. A case
passes if it gets any verdict. The runs stay in store/, and docs/evidence/index.md has the totals.

Some cases need programs on PATH: `nats-server-2.10.20` (built from source), `etcd-3.5.16` (Debian 13, which fixes 18089 but not 19179) and
`postgres-18.4` (conda-forge). `ferry` is bench/projects/patroni, running, after `patronictl edit-config -s synchronous_mode=true`; it uses
etcd, whereas the report is about Kubernetes.

`--untuned` tries PySyncObj, and the published findings that their tuned runs missed, with `--nemesis default` and the default load. Its
rows are in bench/figures/hunt_untuned.jsonl. It starts Patroni itself, and needs only `postgres-18.4` on PATH and, in PIP_FIND_LINKS, the
wheel that examples/raft_library/target.py describes.
"""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from attached_systems import AttachedSystem
from untuned import Series, build_parser, select_names
from validation import ALLOW_FAULTS, TOP, Validation, read_int_option, run_splitbrain, select_cases

from splitbrain.harness.experiments.search.corpus import Corpus

NATS, ETCD = "https://github.com/nats-io/nats-server/issues/", "https://github.com/etcd-io/etcd/issues/"
SET_WORKLOAD, OWN_BUILD = "--workload set --healthy 2", "bench/own_build.py:"
PUBLISHED = {  # name -> description, source, and the arguments of a run that may reproduce it
    "nats-7549": (
        "NATS: flipped bits in the message files of a minority lose writes, even if each is synced",
        f"{NATS}7549",
        f"nats {SET_WORKLOAD} -o version=2.12.1 -o sync=always --schedule bench/schedules/damaged-blocks.toml --time-limit 25",
    ),
    "nats-7545": (
        "NATS: changes of members under kills and partitions lose writes, even if each is synced",
        f"{NATS}7545",
        f"nats {SET_WORKLOAD} -o version=2.12.1 -o sync=always -o admin=true -o replicas=5 --nodes 5 --rate 50 "
        "--schedule bench/schedules/removal-under-faults.toml --time-limit 80",
    ),
    "nats-6888": (
        "NATS 2.10.20 forgets a stream after some kills",
        f"{NATS}6888",
        f"{OWN_BUILD}NatsBuild -o program=nats-server-2.10.20 {SET_WORKLOAD} -o sync=always --rate 50 "
        "--schedule bench/schedules/kill-some.toml --time-limit 90",
    ),
    "nats-6888-control": (
        "its control: 2.10.26, which has the fix",
        f"{NATS}6888",
        f"nats -o version=2.10.26 {SET_WORKLOAD} -o sync=always --rate 50 --schedule bench/schedules/kill-some.toml --time-limit 90",
    ),
    "etcd-19179": (
        "etcd 3.5.16: a watch misses a delete at the revision of a compaction, after a restart",
        f"{ETCD}19179",
        f"{OWN_BUILD}EtcdBuild -o program=etcd-3.5.16 --workload watch -w deletes=0.5 --nodes 1 -o compaction=1 --schedule kill-all-fast "
        "--rate 30 --healthy 2 --time-limit 90",
    ),
    "postgres-18": (
        "PostgreSQL 18.4 allows write skew at SERIALIZABLE, with INSERT ... ON CONFLICT",
        "https://hackorum.dev/topics/139733",
        f"{OWN_BUILD}PostgresBuild -o program=postgres-18.4 --nodes 1 -o isolation=serializable --consistency serializable --rate 3000 "
        "--concurrency 16 --healthy 2 --time-limit 60",
    ),
    "patroni-3194": (
        "Patroni has several primaries under kills and partitions, and readers see what is then lost, even with synchronous_mode",
        "https://github.com/patroni/patroni/issues/3194",
        "--compose ferry --workload list-append --consistency read-committed --nemesis kill,partition --rate 50 --time-limit 120",
    ),
    "etcd-20418": (
        "etcd: linearizable reads are stale after the leader was paused",
        f"{ETCD}20418",
        "etcd --workload register --healthy 2 --schedule zombie-leader --concurrency 8n --op-timeout 8 --time-limit 40",
    ),
    "etcd-14140": (
        "etcd 3.5: a stale read after power cuts, on five members",
        f"{ETCD}14140",
        "etcd --workload register --healthy 2 -o version=3.5.1 --nodes 5 --nemesis power --interval 5 --time-limit 30",
    ),
    "etcd-20221": (
        "etcd: a watch that starts at a revision which its member has not reached yet gets older changes",
        f"{ETCD}19487",
        "etcd --workload watch -w seconds=1 -o snapshot_count=100 --schedule follower-left-behind --rate 3000 --concurrency 16 "
        "--op-timeout 3 --healthy 2 --time-limit 18",
    ),
    "etcd-17780": (
        "etcd: revisions go back after a kill during a compaction",
        f"{ETCD}17780",
        "etcd --workload watch --nodes 1 -o compaction=1 --schedule kill-all-fast --rate 500 --healthy 2 --time-limit 40",
    ),
    "galera-kill-partition": (
        "Galera loses writes under kills and partitions, even if each commit is synced",
        "https://jepsen.io/blog/2026-03-16-mariadb-galera-cluster-12.1.2",
        f"mariadb --cluster docker {SET_WORKLOAD} -o topology=galera --nemesis kill,partition --time-limit 30",
    ),
}
PUBLISHED_CONTROLS = {"nats-6888-control"}  # these have the fix, so a valid run is no miss
OTHER_ANOMALIES = {"etcd-17780": {"watch-resume"}}  # what a run has shown that is not the published finding (here it is etcd/18089)
SEARCHES = {
    "etcd": "etcd --workload register --rate 100",
    "nats": "nats --workload set -o sync=always --rate 100",
    "ovsdb": "examples/ovsdb.py --workload register --rate 100",
    "ovsdb-set": "examples/ovsdb.py --workload set --rate 60",
    "quorum_store": "quorum_store --workload set -w reads=0.05 --rate 60",
    "pysyncobj": "examples/raft_library/target.py --nemesis partition,kill,pause --rate 100 --time-limit 10 -o entries=100",
}
PATRONI = "patroni-3194"
# Only the version, the number of nodes, the settings and the API that a finding concerns.
UNTUNED = {
    "pysyncobj": "examples/raft_library/target.py",
    "nats-7549": "nats -o version=2.12.1 -o sync=always",
    "nats-7545": "nats -o version=2.12.1 -o sync=always -o admin=true -o replicas=5 --nodes 5",
    "etcd-19179": "etcd --cluster docker -o version=3.5.16 -o compaction=1 --nodes 1 --workload watch -w deletes=0.5",
    "postgres-18": f"{OWN_BUILD}PostgresBuild -o program=postgres-18.4 -o isolation=serializable --nodes 1",
    PATRONI: f"--compose {{project}} {ALLOW_FAULTS}",
    "etcd-20418": "etcd",
    "etcd-14140": "etcd -o version=3.5.1 --nodes 5",
    "etcd-20221": "etcd -o snapshot_count=100 --workload watch",
    "etcd-17780": "etcd -o compaction=1 --nodes 1 --workload watch",
    "galera-kill-partition": "mariadb --cluster docker -o topology=galera",
}


def try_published(name: str, seed: int) -> dict[str, Any]:
    """Run one attempt to reproduce a published finding, and return its figures."""
    code, output, _ = run_splitbrain("run", *shlex.split(PUBLISHED[name][2]), "--seed", str(seed), "--quiet", "--json", timeout_s=1200)
    results = json.loads(next((line for line in output.splitlines() if line.startswith("{")), "{}"))
    if not results:
        return {"passed": False, "exit": code, "said": output.splitlines()[-3:]}
    figures = {"passed": True, "published": name, "line": PUBLISHED[name][2], "seed": seed, "run": Path(results["path"]).name}
    return {**figures, **{key: results[key] for key in ("valid", "broken", "reason")}}


def run_search(name: str, limit_s: int) -> dict[str, Any]:
    """Start or continue a search, and return the figures of all its runs so far."""
    words = [*shlex.split(SEARCHES[name]), "--for", f"{limit_s}s", "--name", name, "--no-shrink"]
    code, output, _ = run_splitbrain("search", *words, timeout_s=limit_s + 1200)
    print(output, flush=True)
    corpus = Corpus(TOP / "store" / f"search-{name}" / "runs.jsonl")
    if code not in (0, 1) or not corpus.runs:
        return {"passed": False, "said": output.splitlines()[-3:]}
    figures = {"passed": True, "search": name, "line": SEARCHES[name], "runs": len(corpus.runs), "searched_s": corpus.runs[-1].at_s}
    figures |= {"unknown": sum(run.valid not in (True, False) for run in corpus.runs), "behaviours": len(corpus.seen)}
    return {
        **figures,
        "unseen": round(corpus.novelty_rate, 3),
        "anomalies": {kind: len(runs) for kind, runs in corpus.group_by_anomaly().items()},
    }


@contextmanager
def prepare_arguments(name: str, seed: int) -> Iterator[list[str]]:
    """Yield the arguments of an untuned run. Patroni gets a project of its own for that time, with synchronous_mode."""
    if name != PATRONI:
        yield shlex.split(UNTUNED[name])
        return
    system = AttachedSystem("patroni", f"seed{seed}")
    try:
        system.start()
        system.project.shell(system.project.case["control"][0])
        yield shlex.split(UNTUNED[name].format(project=system.project.name))
    finally:
        system.remove()


def try_untuned(series: Series, name: str, seed: int, folder: Path) -> dict[str, Any]:
    """Make one run with the default faults and load, and return its figures."""
    with prepare_arguments(name, seed) as arguments:
        figures = series.measure_run([*arguments, "--nemesis", "default"], seed, folder)
    return {"published": name, "line": UNTUNED[name], **figures}


def hunt_untuned() -> int:
    """Run the untuned cases that the command line names, or all of them."""
    parser = build_parser(__doc__, "hunt_untuned", seeds=3, jobs=1)
    parser.add_argument("--untuned", action="store_true", help="use the default faults and load")
    options = parser.parse_intermixed_args()
    names = select_names(options.names, UNTUNED)
    series = Series("hunt_untuned", options)
    if PATRONI in names:
        AttachedSystem("patroni").build_images()
    series.run_in_parallel(
        partial(series.run_case, name, seed, partial(try_untuned, series, name, seed)) for seed in series.seeds for name in names
    )
    return series.validation.finish()


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    if "--untuned" in sys.argv:
        return hunt_untuned()
    validation, names, jobs, limit_s = (
        Validation("hunt"),
        select_cases([*PUBLISHED, *SEARCHES]),
        read_int_option("jobs", 1),
        read_int_option("for", 600),
    )
    seeds = range(1, read_int_option("runs", 3) + 1)
    cases = {f"search {name}, {limit_s} s": partial(run_search, name, limit_s) for name in names if name in SEARCHES}
    cases |= {f"{name}, seed {seed}": partial(try_published, name, seed) for seed in seeds for name in names if name in PUBLISHED}
    with ThreadPoolExecutor(jobs) as pool:
        list(pool.map(validation.run_case, cases, cases.values()))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
