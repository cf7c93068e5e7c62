"""Puts CI's slow tests into a queue: smoke tests, the rotation, and the tests of what recent commits changed.

Recorded times cannot keep CI within its limit, since machines differ and the steps before take as long as they take. So the times only
order the queue, and the clock decides how far CI gets (tests/ci/plugin.py).
"""

from __future__ import annotations

import random
import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from tests.ci.durations import PARTS
from tests.ci.executed import get_folder

TOP = Path(__file__).resolve().parents[2]
PERIOD_S = 3 * 3600  # commits up to this much older than the newest one count as recent
SMOKE, ROTATION, EXECUTES, RELATED = "smoke", "rotation", "execute a changed file", "related to a change"
CHEAP, LAB, LATER_TURN, UNSETTLED = "cheap", "on the lab", "of the part's other turns", "quick, with the packages"
TURN_S = 240.0  # this much of a part, in each lane, comes early in the queue
CHEAP_S, CHEAP_ROUNDS = 3.0, 3  # a slow test that is shorter than this is also queued once in so many rounds
CHEAP_STRETCHES = 3  # a round takes its cheap tests from so many places in the suite
SUBJECTS = (  # paths whose group is the name by which tests refer to them
    r"(?:targets|workloads|harness/clusters)/([a-z_]+)(?:/|\.py)",
    r"nemeses/(?:agent/)?([a-z_]+)(?:/|\.py)",
    r"harness/cli/commands/(\w+?)_commands?\.py",
)


class Case(NamedTuple):
    """A test case. Cluster tests and the other tests run in two separate processes, called lanes. A quick test has no part."""

    id: str
    seconds: float
    cluster: bool = False
    smoke: bool = False
    part: int | None = None
    short_on_lab: bool = False  # marked `kubernetes`, but not `long`

    @property
    def file(self) -> str:
        return self.id.partition("::")[0]


class Choice(NamedTuple):
    """Why a case runs. A required one runs even if the time is up."""

    why: str
    required: bool


def choose_cases(
    cases: Sequence[Case], round_number: int, executing: Mapping[str, Sequence[str]], related: Collection[str]
) -> dict[str, Choice]:
    """Return the chosen cases by id, in the order in which they run.

    `executing` has the end-to-end tests of each changed source file, and `related` has test files. Neither adds a required case, so no
    number of changes can make CI longer.
    """
    by_id = {case.id: case for case in cases}
    folders: dict[str, set[str]] = defaultdict(set)
    files: dict[str, set[str]] = defaultdict(set)
    for source, names in executing.items():
        for name in names:
            if name in by_id:
                folders[name].add(get_folder(source))
                files[name].add(source)

    cycle, part = divmod(round_number, PARTS)
    chosen = {case.id: Choice(SMOKE, True) for case in cases if case.smoke}
    chosen |= {case.id: Choice(LAB, True) for case in _select_lab_cases(cases, round_number)}

    def enqueue(why: str, optional: Iterable[Case]) -> None:
        for case in optional:
            chosen.setdefault(case.id, Choice(why, False))

    slow = [case for case in cases if case.part is not None and not case.smoke]
    enqueue(CHEAP, _shuffle_files(_select_cheap_cases(slow, round_number), round_number))
    enqueue(EXECUTES, [by_id[name] for name in _cover(folders, by_id, chosen)])
    in_part = [case for case in slow if case.part == part]
    for cluster in (True, False):
        turns = divide_into_turns([case for case in in_part if case.cluster is cluster])
        enqueue(ROTATION, _shuffle_files(turns[cycle % len(turns)], round_number))
    enqueue(EXECUTES, [by_id[name] for name in _cover(files, by_id, chosen)])
    enqueue(LATER_TURN, _shuffle_files(in_part, round_number))
    enqueue(EXECUTES, sorted((by_id[name] for name in files), key=lambda case: case.seconds))
    enqueue(RELATED, _shuffle_files([case for case in slow if case.file in related], round_number))
    return chosen


def number_sections(choices: Mapping[str, Choice]) -> dict[str, int]:
    """Return the section of each optional case, counted from 1. A section has the consecutive cases that run for the same reason."""
    optional = (name for name, choice in choices.items() if not choice.required)
    sections = groupby(optional, key=lambda name: choices[name].why)
    return {name: number for number, (_, names) in enumerate(sections, 1) for name in names}


def divide_into_turns(cases: Sequence[Case]) -> list[list[Case]]:
    """Divide one lane of a part into turns of at most TURN_S. A longer test has a turn to itself.

    So a part cannot overflow: more tests give it more turns.
    """
    turns: list[list[Case]] = [[]]
    for case in cases:
        for turn in turns:
            if not turn or sum(each.seconds for each in turn) + case.seconds <= TURN_S:
                turn.append(case)
                break
        else:
            turns.append([case])
    return turns


def _select_lab_cases(cases: Sequence[Case], round_number: int) -> list[Case]:
    """Return the short Kubernetes cases of one file. The files take turns."""
    short = [case for case in cases if case.short_on_lab]
    files = sorted({case.file for case in short})
    return [case for case in short if case.file == files[round_number % len(files)]]


def _select_cheap_cases(slow: Sequence[Case], round_number: int) -> list[Case]:
    """Return this round's share of the cheap cases. Those on the lab are not cheap, since it must start first."""
    cheap = [case for case in slow if case.seconds < CHEAP_S and not case.short_on_lab]
    # Neighbouring tests are alike, and so are the errors of their recorded times: on a fresh machine, all servers must be downloaded.
    # A round that takes several stretches of the suite gets only a share of each such error.
    count = CHEAP_ROUNDS * CHEAP_STRETCHES
    indexes = range(round_number % CHEAP_ROUNDS + 1, count + 1, CHEAP_ROUNDS)
    due = set().union(*(select_shard(cheap, index, count) for index in indexes))
    return [case for case in cheap if case.id in due]


def _shuffle_files(cases: Sequence[Case], round_number: int) -> list[Case]:
    """Order the files differently in each round, so that a lack of time does not always hit the same tests."""
    return sorted(cases, key=lambda case: random.Random(f"{round_number} {case.file}").random())


def _cover(subjects: Mapping[str, set[str]], by_id: Mapping[str, Case], chosen: Collection[str]) -> list[str]:
    """Return cheap cases that, with the chosen ones, include one for each subject. This is the greedy weighted set cover."""
    missing = set().union(*subjects.values()).difference(*(each for name, each in subjects.items() if name in chosen))
    cover = []
    while missing:
        subjects = {name: uncovered for name, each in subjects.items() if (uncovered := each & missing)}
        cover.append(max(subjects, key=lambda name: len(subjects[name]) / (by_id[name].seconds + 1)))
        missing -= subjects[cover[-1]]
    return cover


def select_shard(cases: Sequence[Case], index: int, count: int) -> set[str]:
    """Return the ids in one of `count` shards of about equal time, counted from 1. Neighbours stay together, since they share fixtures."""
    ids = set()
    for cluster in (True, False):
        lane = [case for case in cases if case.cluster is cluster]
        total_s, before_s = sum(case.seconds for case in lane), 0.0
        for case in lane:
            if min(int(count * (before_s + case.seconds / 2) / total_s), count - 1) == index - 1:
                ids.add(case.id)
            before_s += case.seconds
    return ids


def count_periods(times: Iterable[int]) -> int:
    """Return the number of working periods among commit times. A period begins with the first commit after the previous one's end.

    CI keeps no state, so this number stands in for the number of its runs. Idle time adds nothing to it, and the commits of up to
    PERIOD_S add at most one, so no part of the rotation is passed over.
    """
    periods, end = 0, float("-inf")
    for time in sorted(times):
        if time > end:
            periods, end = periods + 1, time + PERIOD_S
    return periods


def read_history(top: Path = TOP) -> tuple[int | None, set[str]]:
    """Return the number of working periods, or None in a shallow clone, and the files that recent commits changed."""

    def git(*words: str) -> list[str]:
        return subprocess.run(["git", *words], cwd=top, capture_output=True, text=True, check=True).stdout.split()

    times = [int(time) for time in git("log", "--format=%ct")]
    periods = None if git("rev-parse", "--is-shallow-repository") == ["true"] else count_periods(times)
    return periods, set(git("log", f"--since=@{times[0] - PERIOD_S}", "--name-only", "--format="))


def find_related(files: Iterable[str], changed: Collection[str], top: Path = TOP) -> set[str]:
    """Return the test files that changed, import a changed module, or name a changed target, fault, workload, cluster or command."""
    modules = {name.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for name in changed if name.endswith(".py")}
    subjects = {subject for name in changed if (subject := _extract_subject(name))}
    found = set()
    for file in files:
        text = (top / file).read_text()
        imported = _find_imports(file, top)
        named = {word.replace("-", "_") for word in re.findall(r'"([\w-]+)[/"]', text)}
        if file in changed or imported & modules or named & subjects or any(f"_{each}_" in f"{Path(file).stem}_" for each in subjects):
            found.add(file)
    return found


def _find_imports(file: str, top: Path) -> set[str]:
    """Return the modules that a test file imports, directly or through support modules in tests/ and testkit/."""
    imported: set[str] = set()
    unread = [top / file]
    while unread:
        text = unread.pop().read_text()
        for package, names in re.findall(r"^\s*from (?:splitbrain\.)?([\w.]+) import (\([^)]*\)|.*)", text, re.MULTILINE):
            new = {package, *(f"{package}.{name}" for name in re.findall(r"\w+", names))} - imported
            imported |= new
            support = [top / f"{name.replace('.', '/')}.py" for name in new if name.startswith(("tests.", "testkit."))]
            unread += [path for path in support if path.is_file()]
    return imported


def _extract_subject(path: str) -> str:
    """Return the name by which tests refer to a source file, such as `redis` for targets/redis/client.py, or "".

    Tests that run the command line name such a subject without importing it.
    """
    return next((found[1] for pattern in SUBJECTS if (found := re.match(pattern, path))), "")
