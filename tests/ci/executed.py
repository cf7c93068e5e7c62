"""Reads and writes tests/executed.tsv: for each source file, the end-to-end tests that call most of its functions.

Such tests run the command line in a subprocess, so their imports do not show what they test. `./dev test FILE --note-executed` traces them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from functools import cache
from pathlib import Path, PurePosixPath

from tests.ci.durations import strip_parameters
from tests.ci.tracing import PACKAGES, TOP

FILE = TOP / "tests" / "executed.tsv"
TESTS_PER_FILE = 3
AFFORDABLE_S = 60.0  # a longer test is listed only if too few shorter ones execute the file
# A test is end-to-end if it calls one of these: a command, a whole run, the pytest plug-in, or the check of a file.
ENTRY_POINTS = ("harness/cli/commands/", "harness/run/orchestrator.py", "harness/testing/", "harness/check/checking.py")
# These folders and files run only in a container, with its own Python, which is not traced. The file on the right starts them.
STARTED_BY = {
    "harness/clusters/kubernetes/faults/node": "harness/clusters/kubernetes/faults/agent_pod.py",
    "nemeses/agent/pods": "harness/clusters/kubernetes/faults/services.py",
    "nemeses/intercept": "harness/scenarios/trials.py",
    "nemeses/intercept/entrance": "harness/recording/recorder.py",
    "nemeses/intercept/pods.py": "harness/scenarios/pods.py",
    "nemeses/intercept/protocols": "harness/scenarios/trials.py",
}

Table = dict[str, dict[str, int]]  # source file -> test case -> functions called, the best test first


def read_executed(file: Path = FILE) -> Table:
    table: Table = defaultdict(dict)
    for line in file.read_text().splitlines() if file.is_file() else ():
        source, functions, nodeid = line.split("\t")
        table[source][nodeid] = int(functions)
    return dict(table)


def store_executed(called: Mapping[str, Mapping[str, int]], seconds: Mapping[str, float], file: Path = FILE, top: Path = TOP) -> None:
    """Merge what the traced cases called into the table. `seconds` has the time of every case that exists; others are dropped."""
    table: Table = defaultdict(dict)
    for source, tests in read_executed(file).items():
        table[source] = {nodeid: functions for nodeid, functions in tests.items() if nodeid in seconds and nodeid not in called}
    for nodeid, sources in called.items():
        if any(source.startswith(ENTRY_POINTS) for source in sources):
            for source, functions in sources.items():
                table[source][nodeid] = functions
    lines = []
    for source in sorted(source for source in table if (top / source).is_file()):
        best: dict[str, str] = {}  # one case of each function, since the cases of a function are much alike
        for nodeid in sorted(table[source], key=lambda each: (seconds[each] > AFFORDABLE_S, -table[source][each], seconds[each], each)):
            best.setdefault(strip_parameters(nodeid), nodeid)
        lines += [f"{source}\t{table[source][nodeid]}\t{nodeid}\n" for nodeid in list(best.values())[:TESTS_PER_FILE]]
    file.write_text("".join(lines))


def find_tests(source: str, table: Table) -> list[str]:
    """Return the tests that execute a source file, the best first. A file without a row gets those that execute most of its folder."""
    folder = get_folder(source)
    if tests := table.get(source) or table.get(STARTED_BY.get(source) or STARTED_BY.get(folder, "")):
        return list(tests)
    totals: dict[str, int] = defaultdict(int)
    for neighbour in (each for each in table if get_folder(each) == folder):
        for nodeid, functions in table[neighbour].items():
            totals[nodeid] += functions
    return sorted(totals, key=lambda nodeid: -totals[nodeid])[:TESTS_PER_FILE]


@cache  # find_tests asks for every row of the table
def get_folder(source: str) -> str:
    return str(PurePosixPath(source).parent)


def is_source(path: str) -> bool:
    return path.partition("/")[0] in PACKAGES
