"""Collects the files that a run needs on a remote worker, and rewrites its command line and plan to name them there.

These are the plan, the schedule with its episodes, the user's code with the Python files beside it, and the files of the target's recipe.
Each keeps its place relative to the code, because that is how the code finds it.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterator, Sequence
from itertools import islice, pairwise
from pathlib import Path
from typing import Any, NoReturn

from msgspec.structs import replace

from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.compose_option import split_compose_files
from splitbrain.harness.core.util.user_code import PACKAGE_FOLDER
from splitbrain.harness.store.plan import Plan, format_plan, locate_files, read_plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.harness.store.schedule_parts import list_schedule_parts

MAX_SIBLING_FILES = 200  # with this many Python files next to a target's file, none of them is sent
OPTION_FLAGS = ("-o", "--option")


def refuse_remote_copy() -> NoReturn:
    """Raise the UsageError for a copy with --scheduler."""
    problem = "copies of a Compose file run only on this machine, because its images, mounted files and secrets are not sent to workers"
    raise UsageError(problem, way_out="leave out --scheduler")


class Parcel:
    """What is sent for one command line of `splitbrain run`. `warn` is told what is not sent, or may not be found.

    files        remote name -> content
    arguments    the command line on the worker
    store        the local store that the run returns to
    local_names  remote name -> local name, for the files that the command line and the plan name
    """

    def __init__(self, arguments: Sequence[str], warn: Callable[[str], None]) -> None:
        self.files: dict[str, bytes] = {}
        self.local_names: dict[str, str] = {}
        self.arguments: list[str] = []
        self.store, self._warn = Path(defaults.STORE), warn
        self._recipe_files: set[str] = set()
        options = dict(word.partition("=")[::2] for flag, word in pairwise(arguments) if flag in OPTION_FLAGS)
        for before, argument in pairwise(["", *arguments]):
            option, _, files = argument.partition("=") if argument.startswith("--") else (before, "", argument)
            if option == "--compose" and split_compose_files(files):
                refuse_remote_copy()
            if before == "--store":
                self.store = Path(argument)
            elif before in OPTION_FLAGS:
                name, equals, value = argument.partition("=")
                self.arguments.append(f"{name}{equals}{self._add_option(value)}")
            elif not before and argument.endswith("plan.toml") and Path(argument).is_file():
                self.arguments.append(self._add_plan(read_plan(Path(argument))))
            elif not before:
                self.arguments.append(self._add_target(Plan(argument, target_options=options)))
            elif argument != "--store":
                self.arguments.append(self._add_code(argument))

    def _add_plan(self, plan: Plan) -> str:
        if plan.compose_files or split_compose_files(plan.compose):
            refuse_remote_copy()
        self.store = Path(plan.store)
        remote = replace(
            plan,
            store=defaults.STORE,
            target=self._add_target(plan),  # first, since it finds the recipe's files, which an option may name
            workload=self._add_code(plan.workload),
            schedule=self._add_code(plan.schedule),
            nemesis=list(map(self._add_code, plan.nemesis)),
            own_faults=list(map(self._add_code, plan.own_faults)),
            target_options={name: self._add_option(value) for name, value in plan.target_options.items()},
        )
        self.files["plan.toml"] = format_plan(remote).encode()
        return "plan.toml"

    def _add_target(self, plan: Plan) -> str:
        """Add the target's code and the files of its recipe, and return its remote name."""
        named = {os.path.abspath(value) for value in plan.target_options.values() if isinstance(value, str)}  # sent as options
        all_files = _list_recipe_files(plan)
        self._recipe_files = set(map(os.path.abspath, all_files))
        recipe_files = [file for file in all_files if os.path.abspath(file) not in named]
        for file in recipe_files:
            if not file.is_absolute() and ".." not in file.parts:  # relative to the current folder, there too
                self.files[str(file)] = _read(file)
        return self._add_code(plan.target, recipe_files)

    def _add_option(self, value: Any) -> Any:
        """If an option's value is FILE.py[:Class] or a file of the recipe, add the file and return its remote name."""
        if not isinstance(value, str):
            return value
        if value.partition(":")[0].endswith(".py") and (remote := self._add_code(value)) != value:
            return f"./{remote}"
        if os.path.abspath(value) in self._recipe_files:
            remote = f"{_name_remote_folder(Path(value).parent)}/{Path(value).name}"
            self.files[remote], self.local_names[remote] = _read(Path(value)), os.path.abspath(value)
            return f"./{remote}"
        if "/" in value and os.path.exists(value):  # it may be a key, or a program that differs between machines
            self._warn(
                f"{value} is not sent to workers, since it is not among the files of the target's recipe; each needs it at that path"
            )
        return value

    def _add_code(self, name: str, recipe_files: Sequence[Path] = ()) -> str:
        """If the name is FILE.py[:Class] or FILE.toml, add the file and those that go with it, and return its remote name."""
        stem, extension, rest = next((parts for extension in (".py", ".toml") if (parts := name.rpartition(extension))[1]), ("", "", ""))
        path = Path(os.path.abspath(stem + extension))
        if not extension or rest[:1] not in ("", ":") or not path.is_file():
            self.local_names[name] = name
            return name
        siblings = list(islice(_find_python_files(path.parent), MAX_SIBLING_FILES)) if extension == ".py" else []
        if len(siblings) == MAX_SIBLING_FILES:
            self._warn(f"{path.parent} has {MAX_SIBLING_FILES} or more Python files, so those next to {path.name} are not sent to workers")
            siblings = []
        files = {path, *siblings, *(Path(os.path.abspath(file)) for file in recipe_files)}
        for file in sorted(file for file in files if not file.is_relative_to(path.parent)):
            self._warn(f"{file} is outside the target's folder: unless it is named relative to __file__, each worker needs it at that path")
        if extension == ".toml":
            files |= {Path(os.path.abspath(part)) for part in list_schedule_parts(path)}
        root = Path(os.path.commonpath([file.parent for file in files]))
        for file in files:
            self.files[f"{_name_remote_folder(root)}/{file.relative_to(root)}"] = _read(file)
        remote = f"{_name_remote_folder(root)}/{path.relative_to(root)}{rest}"
        self.local_names[remote] = name
        return remote


def _list_recipe_files(plan: Plan) -> list[Path]:
    """Return the files of the target's recipe, except those that come with Splitbrain."""
    located = Plan(plan.target, target_options=dict(plan.target_options))
    try:
        locate_files(located)
        recipe = make_target(located).recipe()
    except SplitbrainError:  # the run reports it, unless the worker has what is missing here
        return []
    files = [Path(file) for file in recipe.files.values()] if recipe is not None else []
    return [file for file in files if not os.path.abspath(file).startswith(PACKAGE_FOLDER)]


def _name_remote_folder(folder: Path) -> str:
    """Return a hash of the local folder, so that files of the same name do not collide."""
    return hashlib.sha256(str(folder.resolve()).encode()).hexdigest()[:6]


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError as error:
        raise UsageError(f"{file} cannot be sent to a worker: {error.strerror}", way_out="create the file, or correct its name") from error


def _find_python_files(folder: Path) -> Iterator[Path]:
    """Yield the Python files under a folder, skipping hidden folders and virtual environments."""
    for path in folder.iterdir():
        if path.is_file() and path.suffix == ".py":
            yield path
        elif path.is_dir() and not path.name.startswith((".", "__")) and not (path / "pyvenv.cfg").exists():
            yield from _find_python_files(path)
