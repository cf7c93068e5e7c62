"""`splitbrain.run_scenarios`: application scenarios whose steps are Python functions. They run in the caller's process, as they may use
its state.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from msgspec.structs import replace

from splitbrain.harness.apps.scenarios.campaign import Settings
from splitbrain.harness.apps.scenarios.file import validate_suite
from splitbrain.harness.apps.scenarios.runs import ScenarioRun, confirm_running_application
from splitbrain.harness.apps.scenarios.scenario import DEFAULT_WITHIN_S, Scenario, Step, Suite
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, UsageError
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util.hangup import interrupt_on_hangup
from splitbrain.harness.experiments.single_run import RunEnd, complete_run
from splitbrain.harness.run.preparation.project_files import settle_project_files
from splitbrain.harness.run.preparation.project_selection import read_compose
from splitbrain.harness.store.plan import Plan, check_attach
from splitbrain.harness.testing.calls import Judged, format_compose, print_message
from splitbrain.harness.testing.compose import list_implied_faults


def run_scenarios(
    *scenarios: Scenario,
    compose: str | os.PathLike[str] | Sequence[str | os.PathLike[str]] = "",
    context: str = "",
    namespace: str = "",
    ready: Step = "",
    service: str = "",
    within: float = DEFAULT_WITHIN_S,
    allow: Sequence[str] = (),
    given: Mapping[str, Step] | None = None,
    headers: Mapping[str, str] | None = None,
    trial: str = "",
    time_limit: float | None = None,
    store: str | os.PathLike[str] = defaults.STORE,
    allow_unknown: bool = False,
    ignore: Sequence[str] = (),
    exhaustive: bool = False,
    quiet: bool = False,
    data: Sequence[str] = (),
    profile: Sequence[str] = (),
    without: Sequence[str] = (),
    set_up: str = "",
    env_file: str | os.PathLike[str] | Sequence[str | os.PathLike[str]] = (),
    project_directory: str | os.PathLike[str] = "",
    yes_outside: bool = False,
    allow_faults: str | Sequence[str] = (),
) -> Judged:
    """Test a copy of Compose files, a running compose project, or the pods of a namespace, with these scenarios, and return the verdict.

    `ready`, `service`, `within`, `allow`, `ignore`, `data`, `given` and `headers` are the keys at the top of a scenario file; `trial`,
    `time_limit`, `exhaustive`, `profile`, `without`, `set_up`, `env_file`, `project_directory`, `yes_outside` and `allow_faults` are the
    command's options. Progress goes to stderr unless `quiet`. Raise UsageError or SetupError if nothing was tested.
    """
    __tracebackhide__ = True  # pytest shows the caller's line
    if not all(isinstance(each, Scenario) for each in scenarios):
        raise UsageError(
            "run_scenarios takes splitbrain.Scenario objects", way_out='for a file, call splitbrain.run("market.toml", compose=...)'
        )
    suite = Suite(list(scenarios), service, ready, within, [allow] if isinstance(allow, str) else list(allow), given or {}, headers or {})
    suite.ignore = [ignore] if isinstance(ignore, str) else ignore
    suite.data = [data] if isinstance(data, str) else data
    validate_suite(suite)
    settings = Settings(time_limit, trial, exhaustive)
    project = read_compose(format_compose(compose)) if compose else ""
    plan = Plan("scenarios", compose=project, context=context, namespace=namespace, store=os.fspath(store))
    plan.profile = profile.replace(",", " ").split() if isinstance(profile, str) else list(profile)
    plan.without = without.replace(",", " ").split() if isinstance(without, str) else list(without)
    plan.set_up = set_up
    plan.env_file = [os.fspath(file) for file in ([env_file] if isinstance(env_file, str | os.PathLike) else env_file) if file]
    plan.project_directory = os.fspath(project_directory)
    settle_project_files(plan)
    plan.cluster = plan.attached_cluster
    check_attach(plan)
    copy_hint = "" if namespace else 'test a disposable copy, by giving the Compose file: compose="compose.yaml"'
    allowed = ([allow_faults] if isinstance(allow_faults, str) else allow_faults) or list_implied_faults(compose)
    confirm_running_application(suite, plan, lambda: copy_hint, accepts_real_effects=yes_outside, allow_faults=allowed)
    with interrupt_on_hangup(), _provide_copy(plan) as attached:
        end = _complete_run(ScenarioRun(suite, attached, settings, quiet=quiet), settings)
    if end.exit_code == EXIT_INTERRUPTED or end.results is None:
        raise KeyboardInterrupt
    return Judged(end.results, allow_unknown)


@contextlib.contextmanager
def _provide_copy(plan: Plan) -> Iterator[Plan]:
    if not plan.compose_files:
        yield plan
        return
    from splitbrain.harness.clusters.docker.copies.isolation.user_commands import export_variables
    from splitbrain.harness.clusters.docker.copies.lifecycle import open_copy

    with open_copy(plan.copy_source, print_message) as copy, export_variables(copy.environment):
        yield replace(plan, copy=copy)


def _complete_run(run: ScenarioRun, settings: Settings) -> RunEnd:
    if not _has_running_loop():
        return complete_run(run, in_child=False)
    with ThreadPoolExecutor(1) as pool:  # an async test or a notebook
        try:
            return pool.submit(complete_run, run, in_child=False).result()
        finally:
            settings.time_limit_s = 0  # after Ctrl-C, the thread begins no further case


def _has_running_loop() -> bool:
    try:
        return asyncio.get_running_loop() is not None
    except RuntimeError:
        return False
