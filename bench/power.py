"""Measures how many of the seeded bugs in testkit/consensus are found without tuning, and how soon.

    ./dev bench power [NAME]... [--methods default,realistic,unsafe,periodic,search] [--seeds 3] [--set-aside] [--commit REV]

A NAME is a server, SERVER/BUG, or a case of `unsafe`. These are the methods:

default    one run with `--nemesis default --time-limit 30`
realistic  one run with `--nemesis default` and no time limit, on servers with the realistic switches (testkit/consensus/switches.py)
unsafe     the same run on systems that are unsafe by their settings: quorum_store, which has no leader, and a copy of Redis with Sentinel
periodic   the baseline: one run of 30 s with a random partition, kill or pause every 10 s (bench/schedules/periodic.toml)
search     `splitbrain search` with one job, until the first anomaly or for five minutes

A bug counts as found only if the verdict is INVALID with a safety anomaly, or because a server's own assertion crashed it. The bugs that
were set aside are neither run nor named without --set-aside, so that nobody tunes the schedules to them. With --commit, the servers are
still those of the working tree. The same command resumes an interrupted measurement.
"""

from __future__ import annotations

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

from admission import AdmittedSeries, add_admission_options
from evidence_blocks import Row
from power_pages import METHODS, UNSAFE, format_bug_table, format_share_table, format_unsafe_table
from untuned import (
    ERROR,
    FOUND,
    OTHER,
    RUN_TIMEOUT_S,
    UNKNOWN,
    VALID,
    Series,
    build_parser,
    classify_verdict,
    describe_cost,
    describe_error,
    select_names,
)
from validation import TOP

sys.path.insert(0, str(TOP))

from testkit.consensus.catalog import Bug, list_bugs
from testkit.consensus.core import ASSERTION_FAILED
from testkit.consensus.switches import REALISTIC

SERVERS = TOP / "testkit" / "consensus"
REALISTIC_OPTIONS = " ".join(f"-o {name}={json.dumps(value)}" for name, value in REALISTIC._asdict().items())
RUN_METHODS = {
    "default": "--nemesis default --time-limit 30",
    "realistic": f"--nemesis default {REALISTIC_OPTIONS}",
    "periodic": "--schedule bench/schedules/periodic.toml --time-limit 30",
}
UNSAFE_CASES = {
    "redis-sentinel": "--compose bench/projects/redis/docker-compose.yml --nemesis default",
    "no-fsync": "quorum_store -o fsync=never --nemesis default",
    "small-quorums": "quorum_store -o mode=lww -o read_repair=blocking -o r=1 -o w=1 --nemesis default",
    "sloppy-quorums": "quorum_store --nodes 5 -o mode=lww -o read_repair=blocking -o n=3 -o hints=true -o sloppy=true --nemesis default",
}
SEARCH_S = 300
JOBS = 7  # at most; a run mostly waits, and the load average decides


def copy_servers(scratch: str) -> Path:
    """Copy the servers, so that edits do not reach a measurement that has begun. Return the folder that stands for the checkout."""
    shutil.copytree(SERVERS, Path(scratch) / SERVERS.relative_to(TOP))
    shutil.copy(SERVERS.parent / "__init__.py", Path(scratch) / "testkit")
    return Path(scratch)


def describe_servers() -> str:
    """Return the newest commit that changed the servers, followed by "+" if the working tree has changed them since."""
    run_git = partial(subprocess.check_output, cwd=TOP, text=True)
    newest = run_git(["git", "log", "-1", "--format=%h", "--", SERVERS]).strip()
    return newest + ("+" if run_git(["git", "status", "--porcelain", "--", SERVERS]) else "")


def measure_search(series: Series, arguments: list[str], seed: int, folder: Path) -> Row:
    """Search until the first anomaly or the time limit, and return the figures. `first_s` is the time until the end of the finding run."""
    limits = ("--for", f"{SEARCH_S}s", "--stop-on-anomaly", "--no-shrink")
    output = ("--store", str(folder), "--name", "bug")
    finished = series.build.run("search", *arguments, *limits, "--seed", str(seed), *output, timeout_s=SEARCH_S + RUN_TIMEOUT_S)
    corpus = folder / "search-bug" / "runs.jsonl"
    if finished.code not in (0, 1, 2) or not corpus.is_file():
        return describe_error(finished)
    runs = [json.loads(line) for line in corpus.read_text().splitlines()]
    outcomes = [classify_verdict(run["valid"], run["broken"]) for run in runs]
    outcome = next(each for each in (FOUND, OTHER, VALID, UNKNOWN, ERROR) if each in outcomes)
    deciding = runs[outcomes.index(outcome)]
    figures = {"outcome": outcome, "broken": deciding["broken"], **describe_cost(finished)}
    figures |= {"runs": len(runs), "undecided": outcomes.count(UNKNOWN) + outcomes.count(ERROR)}
    if deciding["run"]:
        figures["run"] = str(corpus.parent / "runs" / deciding["run"])
    if outcome == FOUND:
        figures["first_s"] = deciding["at_s"]
    if outcome in (UNKNOWN, ERROR):
        figures["reason"] = deciding["reason"]
    return figures


def has_failed_assertion(figures: Row) -> bool:
    """Return whether the run reported a crash, and a server's log shows that an assertion of its own caused one."""
    if "unexpected-exit" not in figures["broken"]:
        return False
    return any(ASSERTION_FAILED.encode() in log.read_bytes() for log in Path(figures["run"]).rglob("*.log"))


class Benchmark:
    """Tries methods on bugs, with a copy of the servers in the folder `top`."""

    def __init__(self, series: AdmittedSeries, top: Path) -> None:
        self.series, self.top, self.servers = series, top, describe_servers()

    def try_bug(self, method: str, bug: Bug, seed: int) -> None:
        """Try one method on one bug, unless that has been done."""
        self.series.run_when_admitted(f"{method}, {name_bug(bug)}", seed, partial(self._measure, method, bug, seed))

    def try_unsafe(self, name: str, seed: int) -> None:
        """Make one run on a system with unsafe settings, unless that has been done."""

        def measure(folder: Path) -> Row:
            line = UNSAFE_CASES[name]
            return {"method": UNSAFE, "bug": name, "line": line, **self.series.measure_run(line.split(), seed, folder)}

        self.series.run_when_admitted(f"{UNSAFE}, {name}", seed, measure)

    def _measure(self, method: str, bug: Bug, seed: int, folder: Path) -> Row:
        arguments = [str(self.top / bug.target.resolve().relative_to(TOP)), "-o", f"bug={bug.name}"]
        if method in RUN_METHODS:
            figures = self.series.measure_run([*arguments, *RUN_METHODS[method].split()], seed, folder)
        else:
            figures = measure_search(self.series, arguments, seed, folder)
        if method == "realistic" and figures["outcome"] == OTHER and has_failed_assertion(figures):
            figures |= {"outcome": FOUND, "by_assertion": True, "first_s": None}
        return {"method": method, "bug": name_bug(bug), "set_aside": bug.set_aside, **figures, "servers": self.servers}


def name_bug(bug: Bug) -> str:
    """Return a name that differs from those of the other server's bugs."""
    return f"{bug.server}/{bug.name}"


def select_bugs(options: argparse.Namespace) -> list[Bug]:
    """Return the bugs that the command line selects."""
    bugs = [bug for bug in list_bugs() if options.set_aside or not bug.set_aside]
    names = select_names(options.names, dict.fromkeys([*(bug.server for bug in bugs), *map(name_bug, bugs), *UNSAFE_CASES]))
    return [bug for bug in bugs if bug.server in names or name_bug(bug) in names]


def main() -> int:
    """Run the cases that have no row yet, and print the results of all."""
    parser = build_parser(__doc__, "power", seeds=1, jobs=JOBS)
    parser.add_argument("--methods", default="default,periodic", metavar="A,B", help="the methods to try (default: %(default)s)")
    parser.add_argument("--set-aside", action="store_true", help="also try the bugs that were set aside")
    add_admission_options(parser)
    options = parser.parse_intermixed_args()
    methods, bugs = select_names(options.methods.split(","), [*METHODS, UNSAFE]), select_bugs(options)
    seeded_methods = [method for method in methods if method != UNSAFE]
    unsafe_cases = [name for name in options.names or UNSAFE_CASES if name in UNSAFE_CASES] if UNSAFE in methods else []
    if not unsafe_cases and not (seeded_methods and bugs):
        parser.error(f"these methods have none of these cases; --methods {UNSAFE} has {', '.join(UNSAFE_CASES)}, and the others the bugs")
    series = AdmittedSeries("power", options)
    with tempfile.TemporaryDirectory(prefix="splitbrain-servers-") as scratch:
        benchmark = Benchmark(series, copy_servers(scratch))
        # Seed by seed, so that an interrupted measurement has covered all bugs equally.
        tries = [partial(benchmark.try_unsafe, name) for name in unsafe_cases]
        tries += [partial(benchmark.try_bug, method, bug) for method in seeded_methods for bug in bugs]
        series.run_in_parallel(partial(make_try, seed) for seed in series.seeds for make_try in tries)
    if seeded := [row for row in series.rows if row["method"] != UNSAFE]:
        print("", *format_bug_table(seeded), "", *format_share_table(seeded), "", sep="\n")
    if unsafe := [row for row in series.rows if row["method"] == UNSAFE]:
        print("", *format_unsafe_table(unsafe), "", sep="\n")
    if unstarted := len(tries) * len(series.seeds) - len(series.rows):
        print(f"{unstarted} cases were not started; the same command continues with them")
        return 1
    return series.validation.finish()


if __name__ == "__main__":
    sys.exit(main())
