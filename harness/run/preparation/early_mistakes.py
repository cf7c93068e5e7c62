"""Finds mistakes in the options before a copy is started, which can take minutes.

Only what would be wrong for any project is refused here. The run checks everything again once it knows the system.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from splitbrain.harness.clusters.survey.detection import can_detect
from splitbrain.harness.clusters.survey.entry_points import parse_via
from splitbrain.harness.core.decisions.aliases import normalize_name
from splitbrain.harness.core.decisions.behind import OPTION_PREFIX, may_be_application
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.decisions.target_loading import list_usable_targets, load_target_class, resolve_target_options
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.target import Target, get_declared_options
from splitbrain.harness.core.settings.options import leave_open, read_options
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.own_clients import RunsPrograms
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target

NOT_STARTED = "nothing was started"


def refuse_early_mistakes(plan: Plan, follows_project: bool) -> None:
    """Raise SplitbrainError if the plan cannot be run on any copy."""
    _check_store(Path(plan.store))
    if plan.target:
        options = leave_open(load_target_class(plan.target).options) if follows_project else {}
        _check_named_target(replace(plan, target_options=options | plan.target_options))
    if not plan.target or may_be_application(plan.target):
        _check_options_of_detected(plan.target_options, OPTION_PREFIX if plan.target else "")
    if plan.workload:
        read_options(find("workloads", plan.workload).options, plan.workload_options, f"workload {plan.workload}")
    elif not plan.target:
        for name, value in plan.workload_options.items():
            declared = [find("workloads", each).options for each in list_registered("workloads")]
            _check_anywhere(f"-w {name}", "workload", [partial(each[name].read, name, value) for each in declared if name in each])


def _check_store(store: Path) -> None:
    existing = next(folder for folder in (store.absolute(), *store.absolute().parents) if os.path.exists(folder))
    if not existing.is_dir() or not os.access(existing, os.W_OK | os.X_OK):
        problem = f"the store {store} cannot be written: {existing} is {'read-only' if existing.is_dir() else 'not a folder'}"
        raise SetupError(problem, NOT_STARTED, "name another folder: --store DIR")


def _check_named_target(plan: Plan) -> None:
    cls = load_target_class(plan.target)
    if not issubclass(cls, RunsPrograms):
        set_up(replace(plan, nemesis=[], schedule="", failure=""))  # the faults depend on the system
        return
    # The program is not started: it may use `docker compose`, which would now lead to the original.
    target = make_target(plan)
    client = target.get_program() if isinstance(target, FileTarget) else target.opt.get("client")
    if client and not plan.set_up and shutil.which(client) is None:  # the set-up may build it
        problem, hint = ("is not executable", f"chmod +x {client}") if os.path.isfile(client) else ("does not exist", "give its path")
        raise UsageError(f"the client {client} {problem}", NOT_STARTED, hint)
    if isinstance(target, FileTarget):
        return
    if target.opt.get("port") == 0:
        raise UsageError("the system's port was not given", NOT_STARTED, "add -o port=PORT, such as -o port=6379")
    if not plan.workload and not cls.workloads:
        hint = "name one that your client's capabilities allow, such as --workload set; `splitbrain list workloads` has all"
        raise UsageError("a client program has no default workload", NOT_STARTED, hint)


def _check_options_of_detected(given: Mapping[str, Any], prefix: str) -> None:
    """Check the options with this prefix against all systems that a survey can detect."""
    options = {name.removeprefix(prefix): value for name, value in given.items() if name.startswith(prefix)}
    targets = [cls for cls in map(load_target_class, list_usable_targets()) if can_detect(cls)] if options else []
    for name, value in options.items():
        declaring = [cls for cls in targets if name in get_declared_options(cls)]
        _check_anywhere(f"-o {prefix}{name}", "target", [partial(_read_target_option, cls, name, value) for cls in declaring])


def _read_target_option(cls: type[Target], name: str, value: Any) -> None:
    get_declared_options(cls)[name].read(name, resolve_target_options(cls, {name: value})[name])


def _check_anywhere(option: str, owner: str, readers: Iterable[Callable[[], object]]) -> None:
    """Raise UsageError unless one of those who declare the option accepts its value."""
    errors = []
    for read in readers:
        try:
            read()
        except UsageError as error:
            errors.append(error)
        else:
            return
    hint = f"`splitbrain list {owner}s` names them, and `splitbrain show NAME` lists the options of each"
    raise errors[0] if errors else UsageError(f"{option} is an option of no {owner} that the run could choose", NOT_STARTED, hint)


def refuse_unknown_services(plan: Plan, model: Mapping[str, Any]) -> None:
    """Raise UsageError if --service or --via cannot name a container of this resolved project."""
    if plan.apply:  # the override may add it
        return
    services = model["services"]
    known = [*services, *(service["container_name"] for service in services.values() if service.get("container_name"))]
    named = [("--service", name) for text in plan.service for name in re.findall(r"[^\s,]+", text)]
    if plan.via and not (via := parse_via(plan.via)).is_address:
        named.append(("--via", via.name))
    for option, name in named:
        if not _may_name(name, known):
            raise UsageError(f"{option} {name} names no service of the project", NOT_STARTED, f"it has {', '.join(sorted(services))}")


def _may_name(name: str, known: Collection[str]) -> bool:
    """A container's name may have the project before that of its service, and a number after it. A node is also called n1."""
    names = "|".join(re.escape(normalize_name(each)) for each in known)
    return re.fullmatch(rf"(.*-)?({names})(-\d+)?|n\d+", normalize_name(name)) is not None
