"""Lists what replaying someone else's run would execute, and refuses to replay it without consent.

`run`, `shrink` and `search` accept a stored plan, which may name any code, program, host or container. A plan is *recorded* if the user's
trust record (`trust.py`) has it, and otherwise it may be *foreign*. `read_plan` decides which code is the user's own, and marks other names
as `Untrusted`. No such code is imported here, so the schedule is read as plain data.
"""

from __future__ import annotations

import os
import sys
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.cli.default_faults import adopt_round_length
from splitbrain.harness.core.decisions.behind import may_be_application
from splitbrain.harness.core.decisions.system_files import has_toml_suffix
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.compose_option import split_compose_files
from splitbrain.harness.core.settings.registry import ALLOW_CODE, Untrusted, describe_code, split_file
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.store.plan import (
    PROGRAM_OPTIONS,
    find_run_folder,
    is_recorded,
    list_code_names,
    locate_files,
    map_file_names,
    read_plan,
)
from splitbrain.harness.store.schedule_commands import read_command_lines
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.harness.store.trust import find_project, is_in_store_of, is_own_file


class Replay:
    """A plan file that is about to be run. The caller may override parts of `plan`, and then calls `confirm`."""

    def __init__(self, path: Path, of_run: bool = False) -> None:
        self.plan = read_plan(path, of_run=of_run)
        self._run = path.parent if of_run else find_run_folder(path)
        if self._run is not None:
            adopt_round_length(self.plan, self._run)
        self.names_nemesis = "nemesis" in load_toml(path)  # a stored plan has every key
        self._recorded = is_recorded(path)
        # Keep the values from before the caller's overrides: whatever the user overrides needs no consent.
        self._raw_plan = read_plan(path, locate=False)
        self._options_as_read = dict(self.plan.target_options)
        self._target_as_read = self.plan.target
        locate_files(self.plan, path.parent)
        self._schedule_as_read = self.plan.schedule
        self._source_as_read = self.plan.copy_source
        self._resolved_options = dict(self.plan.target_options)
        if self._run is not None and not self._recorded and Path(os.path.realpath(self.plan.store)) != self._run.resolve().parent:
            self.plan.store = defaults.STORE  # a foreign plan does not choose where files are written

    def confirm(self, allow_code: bool, allow_commands: bool = False, lines_from: str = "") -> None:
        """Print everything untrusted that the plan would execute or touch. Raise UsageError unless the flags allow it.

        `lines_from` is a schedule whose lines the caller will use instead of the plan's.
        """
        lines = [
            *self._list_code(),
            *self._list_system_file(),
            *self._list_options(),
            *self._list_copy(),
            *self._list_machines(),
            *self._list_images(lines_from or self.plan.schedule),
        ]
        if lines:
            commands = list(map(_describe_command, read_command_lines(self.plan.schedule)))
            listing = ["this run is not known to be yours; repeating it would", *(f"  {line}" for line in (*lines, *commands))]
            print(*map(escape_line, listing), sep="\n", file=sys.stderr, flush=True)
            if not allow_code or (commands and not allow_commands):
                flags = f"{ALLOW_CODE} --allow-commands" if commands else ALLOW_CODE
                raise UsageError(
                    "someone else's run is not repeated without your consent", "nothing was started", f"if you trust it, add {flags}"
                )
        map_file_names(self.plan, str)  # turns Untrusted names into plain strings

    def _list_images(self, schedule: str) -> Iterator[str]:
        """Yield a line for each image that a foreign run's schedule would start, unless the user has given another schedule."""
        if self._run is None or self._recorded or not schedule:
            return
        is_in_run = Path(schedule).absolute().is_relative_to(self._run.absolute())
        if is_in_run or schedule == self._schedule_as_read:
            yield from (f"execute the Docker image {image} (upgrade)" for image in _find_images(Path(schedule), set()))

    def _list_code(self) -> Iterator[str]:
        foreign = (name for name in list_code_names(self.plan) if isinstance(name, Untrusted))
        return (f"execute {describe_code(name)}" for name in dict.fromkeys(foreign))

    def _list_system_file(self) -> Iterator[str]:
        """Yield a line for a system file that is not the user's own. Even its requests can carry off variables of the environment."""
        name = self._target_as_read
        if self._run is None or not has_toml_suffix(name):
            return
        # A recorded run has an absolute path, unless the file has moved. Then the run's folder could supply another.
        is_own = os.path.isabs(name) if self._recorded else is_own_file(name, self._run, self._raw_plan.store)
        if not is_own:
            yield f"execute the commands and requests in {self.plan.target}"

    def _list_options(self) -> Iterator[str]:
        """Yield a line for each option that names an untrusted program, image or Python file, unless the user has overridden it."""
        for name, value in self.plan.target_options.items():
            if not isinstance(value, str) or value != self._resolved_options.get(name):
                continue
            if name == "args" and may_be_application(self.plan.target):
                if value and self._run is not None and not self._recorded:  # the client may be an interpreter
                    yield f"execute the client program with the arguments {value} (-o args)"
            elif self._is_foreign_program(name, self._options_as_read[name]):
                arguments = f" {self.plan.target_options.get('args', '')}".rstrip() if name == "bin" else ""
                yield f"execute {value}{arguments} (-o {name})"
            elif name == "image" and value and self._run is not None and not self._recorded:
                yield f"execute the Docker image {value} (-o image)"
            elif name == "endpoint" and value and self.plan.urls and self._run is not None and not self._recorded:
                yield f"connect to {value} (-o endpoint)"  # it also applies to a URL that the user gives
        for name, value in self.plan.workload_options.items():
            if isinstance(value, str) and value == self._raw_plan.workload_options.get(name) and self._is_foreign_program("", value):
                yield f"execute {value} (-w {name})"

    def _is_foreign_program(self, name: str, value: str) -> bool:
        """Return whether an option names a program or Python file that is not the user's own. `name` is "" for a workload option."""
        if self._run is None or not value:
            return False
        file = split_file(value)
        if not (name in PROGRAM_OPTIONS or file or ("/" in value and os.path.isfile(value) and os.access(value, os.X_OK))):
            return False
        if self._recorded:  # a run recorded on this machine has absolute paths, unless the file has moved
            return bool(name) and value.startswith(("./", "../"))
        return not is_own_file(file[0] if file else value, self._run, self._raw_plan.store)

    def _list_copy(self) -> Iterator[str]:
        """Yield a line for each of a copy's paths, and the set-up command, that a foreign plan has chosen. All amount to code."""
        plan = self.plan
        if self._run is None or self._recorded:
            return
        if plan.compose_files and not plan.compose:  # otherwise the user has given --compose
            yield f"build and start the services of {', '.join(plan.compose_files)}"
        if not plan.compose or split_compose_files(plan.compose):  # these also decide what the user's own file runs
            if plan.apply and plan.apply == self._source_as_read.change:
                yield f"build and start the services of {plan.apply}, and run its steps in them (--apply)"
            yield from (f"give the services the variables in {file}" for file in plan.env_file if file in self._source_as_read.env_files)
            if plan.project_directory and plan.project_directory == self._source_as_read.project_directory:
                yield f"build and mount what is in {plan.project_directory} (--project-directory)"
        if plan.set_up and plan.set_up == self._raw_plan.set_up:
            yield f"run on this machine: {plan.set_up}"

    def _list_machines(self) -> Iterator[str]:
        """Yield a line for the hosts and containers that the plan names: faults there need root or can damage data."""
        plan, stored = self.plan, self._raw_plan
        if self._run is None or self._recorded:
            return
        same_jump = plan.ssh_jump and plan.ssh_jump == stored.ssh_jump
        if plan.ssh_hosts and (same_jump or {*plan.ssh_hosts} & {*stored.ssh_hosts}) and not self._names_own_file(self._run):
            through = f" through {plan.ssh_jump}" if plan.ssh_jump else ""
            password = f", with the password in {plan.ssh_password}" if plan.ssh_password else ""
            yield f"log in to {', '.join(plan.ssh_hosts)}{through}{password}, and run commands there as root"
        if plan.namespace:
            yield from self._list_pods()
        if not plan.is_borrowed or plan.namespace or plan.attach != stored.attach:
            return
        if plan.urls:  # no earlier release had URLs, so a run by URL without a record is foreign wherever it is
            yield f"write to {', '.join(plan.attach.urls)}"
        elif not self._names_own_file(self._run) and not self._is_in_own_store(self._run):
            labels = [plan.label] if isinstance(plan.label, str) else plan.label
            containers = ", ".join(filter(None, (plan.compose, *labels, *plan.containers)))
            yield f"write to and inject faults into the containers of {containers}"

    def _list_pods(self) -> Iterator[str]:
        """Yield a line for each of a foreign plan's choices in a Kubernetes cluster, unless the user has made it."""
        plan, stored = self.plan, self._raw_plan
        if (plan.context, plan.namespace, plan.namespace_uid) == (stored.context, stored.namespace, stored.namespace_uid):
            yield f"write to and inject faults into the pods of the namespace {plan.namespace} in the context {plan.context}"
        if plan.agent_image and plan.agent_image == stored.agent_image:
            yield f"execute the image {plan.agent_image} as root on the cluster's nodes (--agent-image)"
        if plan.agent_namespace and plan.agent_namespace == stored.agent_namespace:
            yield f"create pods in the namespace {plan.agent_namespace} (--agent-namespace)"

    def _names_own_file(self, run: Path) -> bool:
        files = filter(None, map(split_file, list_code_names(self._raw_plan)))
        return any(is_own_file(file, run, self._raw_plan.store) for file, _ in files)

    def _is_in_own_store(self, run: Path) -> bool:
        project = find_project(run, self._raw_plan.store)
        return project is not None and is_in_store_of(project, run, defaults.STORE)


def _find_images(path: Path, seen: set[Path]) -> Iterator[str]:
    """Yield the images in a schedule, and in the files that it names, such as those of its episodes."""
    if not os.path.isfile(path) or path.resolve() in seen:
        return
    seen.add(path.resolve())
    try:
        pending: list[Any] = [load_toml(path)]
    except (OSError, tomllib.TOMLDecodeError):  # the run reports the error
        return
    while pending:
        value = pending.pop()
        if isinstance(value, Mapping):
            if value.get("image"):
                yield str(value["image"])
            pending += value.values()
        elif isinstance(value, list):
            pending += value
        elif isinstance(value, str):
            yield from _find_images(path.parent / value, seen)


def _describe_command(line: Mapping[str, Any]) -> str:
    return f"run {'on this machine' if line.get('where') == 'beside' else 'in a node'}: {line.get('run')}"
