"""The pytest plugin: fixtures that start runs against a project's own system, and show the verdict when a test fails.

    def test_no_write_is_lost(splitbrain_run):
        assert splitbrain_run("./mydb.py", workload="set", nemesis="partition,kill", time_limit=20).valid

Every pytest in an environment with Splitbrain loads this file, so it imports nothing of Splitbrain until that is needed.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from splitbrain.harness.testing.calls import Judged

MARKER = "splitbrain"
TITLE, COMPARED_CHARS = (
    "Splitbrain's verdict",
    60,
)  # only a prefix of the verdict is compared, because pytest shortens a long repr in the middle
VERDICTS_ATTRIBUTE = "splitbrain_judged"  # attribute of a test's item; pytest 6 has no stash
RUNS_ATTRIBUTE = "splitbrain_runs"  # attribute of a report: for each run [], or if it has no verdict, its reason and its folder


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option --splitbrain-store."""
    help_ = "directory for the runs of splitbrain_run (default: in pytest's temporary directory)"
    parser.getgroup("splitbrain").addoption("--splitbrain-store", metavar="DIR", help=help_)


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line(
        "markers", f"{MARKER}: starts Splitbrain runs (set automatically): -m {MARKER} selects these, -m 'not {MARKER}' the others"
    )


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the tests that use the fixture."""
    for item in items:
        if {"splitbrain_run", "splitbrain_scenarios"} & set(getattr(item, "fixturenames", ())):
            item.add_marker(MARKER)


@pytest.hookimpl(hookwrapper=True)  # `wrapper=True` needs pluggy 1.1, and would stop every pytest that has an older one
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
    """Show the verdicts of a test that failed, in full: an assertion's own message is cut after a line."""
    outcome = yield
    if outcome.excinfo is not None:  # another plugin failed, which pytest reports
        return
    report = outcome.get_result()
    if report.when == "call" and (verdicts := getattr(item, VERDICTS_ATTRIBUTE, [])):
        setattr(report, RUNS_ATTRIBUTE, [[each.results.reason, str(each.folder)] if each.unknown else [] for each in verdicts])
    if report.when == "call" and report.failed:
        for judged in getattr(item, VERDICTS_ATTRIBUTE, []):
            if not judged.valid:
                _attach_verdict(report, judged, str(call.excinfo.value) if call.excinfo else "")


def _attach_verdict(report: pytest.TestReport, judged: Judged, failure_message: str) -> None:
    """Add a verdict below the traceback, which JUnit XML includes. If it caused the failure, also put it in the summary line."""
    longrepr: Any = report.longrepr
    if not hasattr(longrepr, "addsection"):  # --tb=native and other plugins' forms
        report.sections.append((TITLE, str(judged)))
        return
    longrepr.addsection(TITLE, str(judged))
    verdict_repr = repr(judged)
    if getattr(longrepr, "reprcrash", None) is not None and verdict_repr[:COMPARED_CHARS] in failure_message:
        longrepr.reprcrash.message = verdict_repr.strip("<>")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Count the runs without a verdict, also in tests that passed. On GitHub Actions, annotate each test that failed with a verdict."""
    runs = [run for reports in terminalreporter.stats.values() for report in reports for run in getattr(report, RUNS_ATTRIBUTE, ())]
    if any(runs):
        from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided

        terminalreporter.write_line(describe_undecided([Undecided(*run) for run in runs if run], len(runs), "Splitbrain run"))
    if "GITHUB_ACTIONS" not in os.environ:
        return
    for report in terminalreporter.stats.get("failed", []):
        crash = getattr(report.longrepr, "reprcrash", None)
        if crash is not None and any(section[0] == TITLE for section in getattr(report.longrepr, "sections", ())):
            from splitbrain.harness.report.github import format_annotation

            terminalreporter.write_line(format_annotation("error", crash.message, report.location[0], crash.lineno))


@pytest.fixture
def splitbrain_run(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Callable[..., Judged]:
    """Provide `splitbrain.run` with this project's store. Parallel tests take turns, since faults and time limits need the machine."""
    from splitbrain.harness.testing.calls import run

    folders, call = [request.path.parent, request.config.rootpath], _bind_to_test(run, request, tmp_path_factory)

    def start(target: str | os.PathLike[str] = "", **settings: Any) -> Judged:
        __tracebackhide__ = True
        if settings.get("client"):
            settings["client"] = _resolve_file(settings["client"], folders)
        return call(_resolve_file(target, folders), **settings)

    return start


@pytest.fixture
def splitbrain_scenarios(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Callable[..., Judged]:
    """Provide `splitbrain.run_scenarios`, with the store and the turn-taking of `splitbrain_run`."""
    from splitbrain.harness.testing.scenarios import run_scenarios

    return _bind_to_test(run_scenarios, request, tmp_path_factory)


def _bind_to_test(run: Callable[..., Judged], request: pytest.FixtureRequest, folders: pytest.TempPathFactory) -> Callable[..., Judged]:
    """Return a function that waits for its turn, calls `run` with the project's store, and keeps the verdict for the test's report."""
    store = request.config.getoption("--splitbrain-store") or folders.getbasetemp() / "splitbrain"
    judged: list[Judged] = vars(request.node).setdefault(VERDICTS_ATTRIBUTE, [])

    def start(*arguments: Any, **settings: Any) -> Judged:
        __tracebackhide__ = True
        bases = [request.path.parent, request.config.rootpath]
        if settings.get("compose"):
            settings["compose"] = _resolve_compose(settings["compose"], bases)
        for name in ("file", "env_file", "project_directory"):
            if settings.get(name):
                settings[name] = _resolve_paths(settings[name], bases)
        with _lock_machine():
            judged.append(run(*arguments, **{"store": str(store), **settings}))
        if "GITHUB_ACTIONS" in os.environ:
            from splitbrain.harness.report.github import add_to_summary

            add_to_summary([judged[-1].results])
        return judged[-1]

    return start


@pytest.fixture(scope="session")
def splitbrain_compose(pytestconfig: pytest.Config) -> Iterator[Callable[[str | os.PathLike[str]], str]]:
    """splitbrain_compose("compose.yaml") brings a project up and returns its name; it is taken down after the last test."""
    from splitbrain.harness.testing.private_projects import PrivateProjects

    projects = PrivateProjects()

    def bring_up(file: str | os.PathLike[str]) -> str:
        __tracebackhide__ = True
        return projects.up(_resolve_file(file, [pytestconfig.rootpath]))

    yield bring_up
    projects.down()


def _resolve_compose(compose: Any, folders: Sequence[Path]) -> Any:
    """Resolve a Compose file or folder, or each of several. A project's name stays, even if a file has it too."""
    from splitbrain.harness.core.settings.compose_option import split_compose_files

    if isinstance(compose, list | tuple):
        return [_resolve_compose(each, folders) for each in compose]
    if isinstance(compose, os.PathLike):
        return Path(_resolve_file(compose, folders))
    if isinstance(compose, str) and split_compose_files(compose):
        return ",".join(path and _resolve_paths(path, folders) for path in compose.split(","))
    return compose


def _resolve_paths(paths: Any, folders: Sequence[Path]) -> Any:
    """Resolve a file or folder, or each of several, against the current folder and then the given ones."""
    if isinstance(paths, list | tuple):
        return [_resolve_paths(each, folders) for each in paths]
    return next((str(folder / paths) for folder in (Path.cwd(), *folders) if (folder / paths).exists()), paths)


def _resolve_file(name: str | os.PathLike[str], folders: Sequence[Path]) -> str:
    """Resolve FILE[:Class] against the current folder, then the given folders. Return any other name unchanged."""
    text = os.fspath(name)
    file, colon, cls = text.partition(":")
    if not file or Path(file).exists():
        return text
    return next((f"{folder / file}{colon}{cls}" for folder in folders if (folder / file).is_file()), text)


@contextmanager
def _lock_machine() -> Iterator[None]:
    """Hold a lock that allows this user one run at a time on this machine, across pytest processes."""
    import fcntl
    import tempfile

    with (Path(tempfile.gettempdir()) / f"splitbrain-pytest-{os.getuid()}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
