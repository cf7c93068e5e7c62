"""Chooses the slow tests that fit into CI's time: smoke tests, tests affected by recent commits, and a rotating share of the rest."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

TOP = Path(__file__).resolve().parents[2]
RECENT_S = 3 * 3600  # commits up to this much older than the newest one count as recent
TOUCHED_SHARE = 0.8  # affected tests get at most this share of a lane's time, so that the rotation never stops


class Case(NamedTuple):
    """A test case. Cluster tests and the other tests run in two separate processes, called lanes."""

    id: str
    seconds: float
    cluster: bool = False
    smoke: bool = False

    @property
    def file(self) -> str:
        return self.id.partition("::")[0]


def choose_cases(cases: Sequence[Case], touched: Collection[str], commit: str, budget_s: float) -> dict[str, str]:
    """Return the ids of the chosen cases, each with the reason: smoke, touched or rotation. `touched` holds test files."""
    chosen = {case.id: "smoke" for case in cases if case.smoke}
    for cluster in (True, False):
        lane = [case for case in cases if case.cluster is cluster]
        left_s = budget_s - sum(case.seconds for case in lane if case.smoke)
        for why, share, wanted in (("touched", TOUCHED_SHARE, [case for case in lane if case.file in touched]), ("rotation", 1.0, lane)):
            available_s = share * left_s
            for case in _rotate([case for case in wanted if case.id not in chosen], commit):
                if case.seconds <= available_s:
                    chosen[case.id] = why
                    available_s, left_s = available_s - case.seconds, left_s - case.seconds
    return chosen


def _rotate(cases: Sequence[Case], commit: str) -> list[Case]:
    """Rotate the cases to a start that the commit's hash determines. Neighbours stay together, since they share fixtures."""
    start = int(commit, 16) % len(cases) if cases else 0
    return [*cases[start:], *cases[:start]]


def read_recent_changes(top: Path = TOP) -> tuple[str, set[str]]:
    """Return the newest commit's hash, and the files that recent commits changed."""

    def git(*words: str) -> list[str]:
        return subprocess.run(["git", *words], cwd=top, capture_output=True, text=True, check=True).stdout.split()

    commit, committed_at = git("log", "-1", "--format=%H %ct")
    return commit, set(git("log", f"--since=@{int(committed_at) - RECENT_S}", "--name-only", "--format="))


def find_touched(files: Iterable[str], changed: Collection[str], top: Path = TOP) -> set[str]:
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
    found = re.match(
        r"(?:targets|nemeses|nemeses/agent|workloads|harness/clusters)/([a-z_]+)(?:/|\.py)|harness/cli/(\w+)_command\.py", path
    )
    return (found[1] or found[2]) if found else ""
