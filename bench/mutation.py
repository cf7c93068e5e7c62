"""Runs mutation tests: changes a copy of the checkers in one place at a time, and runs their tests, which must fail.

    ./dev bench mutate_NAME [PART ...] [MUTANT ...] [--again]

It takes minutes, and exits with 0 if no mutant survives. A surviving mutant shows a gap in the tests, or has no effect.

bench/mutants/NAME.toml lists the mutants, in one or more [[part]] tables; `Part` describes their keys.

Each mutant runs in a forked child in which all libraries are already loaded, so it costs only its tests. The test that killed it last
time runs first, then tests that are short or have killed many. Each result is stored in bench/figures/mutate_NAME.jsonl at once, and a
mutant runs again only if its file or its killing test's file has changed. `--again` runs all mutants; an id as printed by the run, such as
`search.py:6518ce3e`, runs only that one.
"""

from __future__ import annotations

import gc
import hashlib
import json
import os
import resource
import shutil
import signal
import sys
import tempfile
import time
import tomllib
from collections import Counter
from collections.abc import Sequence
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from validation import FIGURES, TOP, describe_commit

EXTRA_CPU_S = 5  # a test may use this much CPU time plus five times its usual time; beyond that it counts as failed
MAX_MEMORY = 4 << 30  # bytes; a mutant that allocates without bound fails instead of exhausting the machine
# top-level modules that are ours, and so must be imported from the copy
OWN_MODULES = {"checkers", "harness", "nemeses", "splitbrain", "targets", "testkit", "tests", "workloads", "__main__"}
KERNEL_CACHE = "harness/compiled/__pycache__/kernels"
MUTANT_LISTS = TOP / "bench" / "mutants"
Mutant = Sequence[str]


class Part(NamedTuple):
    """A group of mutants that share their tests.

    name     the part's name in the stored figures and on the command line
    folder   the folder of the mutated files, relative to the repository
    tests    pytest's arguments
    mutants  [file, text, replacement] each; every occurrence of the text is replaced
    alias    a shorter name for the command line
    jit      compile the kernels, for tests that give them much work; by default they run as plain Python, so no mutant waits for numba
    """

    name: str
    folder: str
    tests: Sequence[str]
    mutants: Sequence[Mutant]
    alias: str = ""
    jit: bool = False


def read_parts(name: str) -> list[Part]:
    """Return the parts of bench/mutants/NAME.toml."""
    return [Part(**part) for part in tomllib.loads((MUTANT_LISTS / f"{name}.toml").read_text())["part"]]


class ResultTable:
    """The stored results of one part. bench/figures/mutate_NAME.jsonl has a row for each mutant, and one with each part's score."""

    def __init__(self, list_name: str, part: str) -> None:
        self.part = part
        self.path = FIGURES / f"mutate_{list_name}.jsonl"
        lines = self.path.read_text().splitlines() if self.path.is_file() else []
        self.rows: list[dict[str, Any]] = [json.loads(line) for line in lines]
        self.by_mutant = {row["mutant"]: row for row in self.rows if row["part"] == part and "mutant" in row}

    def store(self, row: dict[str, Any]) -> None:
        """Store a row, replacing the earlier row of the same mutant or score, and rewrite the file."""
        name = row.get("mutant")
        self.rows = [other for other in self.rows if (other["part"], other.get("mutant")) != (self.part, name)]
        self.rows.append({"part": self.part, **row})
        if name is not None:
            self.by_mutant[name] = row
        self._write()

    def keep_only(self, names: set[str]) -> None:
        """Remove the rows of this part's mutants that are not in `names`."""
        self.rows = [row for row in self.rows if row["part"] != self.part or row.get("mutant", "") in {*names, ""}]
        self.by_mutant = {name: row for name, row in self.by_mutant.items() if name in names}
        self._write()

    def _write(self) -> None:
        self.path.write_text("".join(json.dumps(row) + "\n" for row in self.rows))


def score_part(list_name: str, part: Part) -> int:
    """Run the part's tests on each of its mutants and print the survivors. Return 0 if all are killed."""
    table, mutants = ResultTable(list_name, part.name), part.mutants
    names = [_make_id(mutant) for mutant in mutants]
    assert len(set(names)) == len(names), "a mutant is there twice"
    table.keep_only(set(names))
    only = {argument for argument in sys.argv[1:] if ":" in argument}
    if only and not only & set(names):
        return 0
    with tempfile.TemporaryDirectory() as temporary:
        copy = _copy_tree(Path(temporary))
        mutated = [_apply_mutant(copy / part.folder, mutant) for mutant in mutants]
        wanted = [
            name for name, (path, _) in zip(names, mutated, strict=True) if _should_run(copy, path, table.by_mutant.get(name), name, only)
        ]
        os.environ["NUMBA_DISABLE_JIT"] = "0" if part.jit else "1"
        if wanted:
            runner = MutantRunner(copy, part.tests, Counter(row["killer"] for row in table.by_mutant.values()))
        for name, (path, text) in zip(names, mutated, strict=True):
            if name in wanted:
                cpu_before = _measure_children_cpu_s()
                killer = runner.find_killer(path, text, table.by_mutant.get(name, {}).get("killer", ""))
                sources_hash = _hash_sources(copy, path, killer)
                table.store(
                    {
                        "mutant": name,
                        "of": sources_hash,
                        "killer": killer,
                        "cpu_s": round(_measure_children_cpu_s() - cpu_before, 1),
                        "commit": describe_commit(),
                    }
                )
                print(f"{part.name}: {name} {killer or 'SURVIVED'}", flush=True)
    return _report_score(table, dict(zip(names, mutants, strict=True)))


def _should_run(copy: Path, path: Path, known: dict[str, Any] | None, name: str, only: set[str]) -> bool:
    """Return whether to run a mutant: it was requested, or its killing test is not known to kill it still."""
    if only or "--again" in sys.argv:
        return not only or name in only
    return known is None or not known["killer"] or known["of"] != _hash_sources(copy, path, known["killer"])


def _hash_sources(copy: Path, path: Path, killer: str) -> str:
    """Return a hash that changes when the mutated file or the killing test's file changes."""
    test = copy / killer.partition("::")[0]
    return hashlib.sha1(path.read_bytes() + (test.read_bytes() if test.is_file() else b"")).hexdigest()[:8]


def _report_score(table: ResultTable, mutants: dict[str, Mutant]) -> int:
    """Print and store the score. Return 0 if all mutants were killed."""
    killed = [name for name in mutants if table.by_mutant.get(name, {}).get("killer")]
    survivors = [name for name in mutants if name in table.by_mutant and name not in killed]
    for name in survivors:
        file, text, replacement = mutants[name]
        print(f"survived: {file}: {text!r} -> {replacement!r}")
    untried = len(mutants) - len(killed) - len(survivors)
    table.store({"mutants": len(mutants), "killed": len(killed), "untried": untried, "survived": survivors})
    print(f"{table.part}: {len(killed)} of {len(mutants)} mutants killed" + (f", {untried} not tried" if untried else ""), flush=True)
    return 1 if survivors or untried else 0


def _measure_children_cpu_s() -> float:
    """Return the CPU seconds that ended child processes have used."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def _make_id(mutant: Mutant) -> str:
    """Return a mutant's id: its file, and a hash of its text and replacement."""
    file, *texts = mutant
    return f"{file}:{hashlib.sha1(repr(texts).encode()).hexdigest()[:8]}"


def _copy_tree(copy: Path) -> Path:
    """Copy the source, the tests and the compiled kernels into the folder `copy`, and return it."""
    for folder in (*sorted(OWN_MODULES - {"tests", "__main__"}), "specs", "tests/checkers", "tests/harness"):
        # splitbrain/ holds links to the other folders. Without a copy of it, the tests would import the unmutated checkers.
        shutil.copytree(TOP / folder, copy / folder, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    if (TOP / KERNEL_CACHE).is_dir():
        shutil.copytree(TOP / KERNEL_CACHE, copy / KERNEL_CACHE)  # cached by content, so only mutated kernels are compiled again
    (copy / "tests" / "__init__.py").touch()
    shutil.copy(TOP / "pyproject.toml", copy)
    return copy


def _apply_mutant(folder: Path, mutant: Mutant) -> tuple[Path, str]:
    """Return the mutant's file and its mutated source. Fail if the text is no longer in the file, or the result does not compile."""
    file, text, replacement = mutant
    path = (folder / file).resolve()
    original = path.read_text()
    assert text in original, f"{file} no longer has {text!r}: mend the list"
    result = original.replace(text, replacement)
    compile(result, f"{path}, {text!r}", "exec")
    return path, result


class MutantRunner:
    """Runs the tests of a copy in forked children. Creating it runs them once on the unmutated code, where they must pass.

    kills    how many mutants each test killed
    seconds  the CPU time of each test on the unmutated code
    """

    def __init__(self, copy: Path, tests: Sequence[str], kills: Counter[str]) -> None:
        self.copy, self.tests, self.kills = copy, tests, kills
        self.seconds: dict[str, float] = {}
        failed, logged = self._run("")
        assert not failed, f"the tests must pass on the unbroken checker: {failed}"
        self.seconds = {row["passed"]: row["s"] for row in logged if "passed" in row}
        _preload([name for row in logged for name in row.get("libraries", ())])

    def find_killer(self, path: Path, text: str, first: str) -> str:
        """Return the test that fails or hangs when the file has this text, or "" if none does. The test `first` runs first."""
        original, times = path.read_bytes(), path.stat()
        path.write_text(text)
        try:
            killer = self._run(first)[0]
        finally:
            path.write_bytes(original)
            os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))  # makes the original file's cached bytecode valid again
        self.kills[killer] += 1
        return killer

    def _run(self, first: str) -> tuple[str, list[dict[str, Any]]]:
        """Run the tests in a child until one fails. Return that test's id ("" if all pass) and the rows that the child logged."""
        log = self.copy / "log.jsonl"
        log.unlink(missing_ok=True)
        sys.stdout.flush()
        child = os.fork()
        if child == 0:
            try:
                self._run_in_child(_Monitor(log, first, self.seconds, self.kills))
            finally:
                os._exit(1)
        _, status = os.waitpid(child, 0)
        logged = [json.loads(line) for line in log.read_text().splitlines()] if log.is_file() else []
        if os.WIFEXITED(status) and os.WEXITSTATUS(status) == 0:
            return "", logged
        return next((row["begun"] for row in reversed(logged) if "begun" in row), "import"), logged

    def _run_in_child(self, monitor: _Monitor) -> None:
        devnull = os.open(os.devnull, os.O_RDWR)
        for stream in (0, 1, 2):
            os.dup2(devnull, stream)
        os.chdir(self.copy)
        os.environ["PYTHONPATH"] = str(self.copy)
        sys.path.insert(0, str(self.copy))
        sys.argv = ["pytest"]
        if "numba" in sys.modules:
            sys.modules["numba"].config.reload_config()  # it reads the environment when it is loaded
        sys.dont_write_bytecode = bool(self.seconds)  # only the unmutated run may cache bytecode
        resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY, MAX_MEMORY))
        code = pytest.main(["-x", "-q", "-p", "no:cacheprovider", *self.tests], plugins=[monitor])
        if not self.seconds:
            monitor.write_row(libraries=[name for name, module in list(sys.modules.items()) if _is_library(name, module)])
        os._exit(code)


def _is_library(name: str, module: Any) -> bool:
    return bool(getattr(module, "__file__", None)) and name.partition(".")[0] not in OWN_MODULES


def _preload(libraries: Sequence[str]) -> None:
    """Import the third-party modules that the tests use, so that every forked child inherits them."""
    for name in libraries:
        try:
            import_module(name)
        except Exception:  # a child that needs the module will report the error
            continue
    gc.freeze()


class _Monitor:
    """A pytest plugin that orders the tests, logs the start and end of each, and ends a test that hangs."""

    def __init__(self, log: Path, first: str, seconds: dict[str, float], kills: Counter[str]) -> None:
        self.log, self.first, self.seconds, self.kills = log, first, seconds, kills
        self._started = 0.0

    def write_row(self, **row: Any) -> None:
        with self.log.open("a") as file:
            file.write(json.dumps(row) + "\n")

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        if self.seconds:
            items.sort(key=lambda item: (item.nodeid != self.first, self.seconds.get(item.nodeid, 0.0) / (1 + self.kills[item.nodeid])))

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self.write_row(begun=nodeid)
        self._started = time.process_time()
        if self.seconds:
            signal.setitimer(signal.ITIMER_PROF, EXTRA_CPU_S + 5 * self.seconds.get(nodeid, 0.0))  # SIGPROF kills the child

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        signal.setitimer(signal.ITIMER_PROF, 0)
        self.write_row(passed=nodeid, s=round(time.process_time() - self._started, 3))


def main() -> int:
    """Score the parts that the command line names, or all parts of the list."""
    list_name, *arguments = sys.argv[1:]
    parts = read_parts(list_name)
    words = {word for word in arguments if not word.startswith("-") and ":" not in word}
    if unknown := words - {word for part in parts for word in (part.name, part.alias)}:
        sys.exit(f"there is no part {min(unknown)!r}; there are: {', '.join(repr(part.alias or part.name) for part in parts)}")
    return max(score_part(list_name, part) for part in parts if not words or words & {part.name, part.alias})


if __name__ == "__main__":
    sys.exit(main())
