"""Writes the first step of an override, which makes it a part of the project: any `up` without it would take the fix away again.

The step only ever creates a file. Where that is not enough, it ends the steps and says what to add to which file. Either way, Compose
decides: the steps go on only once the owner's usual command resolves to the same project as it does with the override.
"""

from __future__ import annotations

import os
import shlex
from pathlib import Path

import msgspec

from splitbrain.harness.clusters.docker.compose.model import escape_dollars, unescape_dollars
from splitbrain.harness.core.settings.compose_option import DEFAULT_FILES, find_override_file, is_in_env_files
from splitbrain.harness.run.overrides.documents import read_documents
from splitbrain.harness.run.overrides.project import Project

HABIT_KEY = "x-splitbrain-habit"  # in the override, for a further one that is meant to follow it
MERGES_DOCUMENTS = (2, 22)  # the first Compose that has https://github.com/compose-spec/compose-go/pull/451
# Of the comments, only the names of the fixes are of use in the project. Splitbrain's own keys end the file.
PRINT_SETTINGS = "sed -n '/^# Fix: /p; /^#/d; /^x-splitbrain-/q; p'"
# Compose 2 prints the files' `x-` keys last. Compose 1 sorts some lists only if it gets a second file.
RESOLVE = """resolve() { "$1" config | sed '/^x-/,$d' | sort; }"""
HAS_FIX = 'has_fix() { wanted=$(resolve with_fix) && [ -n "$wanted" ] && [ "$wanted" = "$(resolve compose)" ]; }'


class Habit(msgspec.Struct, frozen=True):
    """How the owner starts the project.

    files           the owner's, relative to the current folder
    finds_override  Compose finds the only file by its name, and so would read a new override file beside it
    """

    files: tuple[str, ...]
    finds_override: bool

    @property
    def home(self) -> str:
        """The file that is to have the fixes."""
        stem, suffix = os.path.splitext(self.files[-1])
        return f"{stem}.override{suffix}" if self.finds_override else self.files[-1]

    def list_words(self, project: Project) -> list[str]:
        """Return the words with which the usual Compose command begins, in the current folder."""
        if not self.finds_override:
            return project.list_words(self.files)
        folder = os.path.dirname(self.home)
        return [*project.list_words(()), *(("--project-directory", folder) if folder else ())]

    def format(self) -> str:
        """Return its line in an override."""
        return f"{HABIT_KEY}: {escape_dollars(msgspec.json.encode(self).decode())}\n"


def find_habit(project: Project) -> Habit:
    """Return the owner's habit. An earlier override among the project's files is no part of that, and has noted it."""
    source = project.source
    for document in read_documents(Path(source.files[-1])):
        if HABIT_KEY in document:
            noted = msgspec.convert(document[HABIT_KEY], Habit, strict=False)
            return Habit(tuple(map(unescape_dollars, noted.files)), noted.finds_override)
    return Habit(tuple(map(os.path.relpath, source.files)), _would_find_override(project))


def _would_find_override(project: Project) -> bool:
    source = project.source
    first = source.files[0]
    if project.has_listed_files or source.project_directory or len(source.files) > 1 or find_override_file(first):
        return False
    # The owner's shell is asked by the step. Here, a copy that is still up has put its own COMPOSE_FILE into the environment.
    is_selected = any(is_in_env_files("COMPOSE_FILE", folder, source.env_files) for folder in (os.curdir, source.folder))
    return os.path.basename(first) in DEFAULT_FILES and not is_selected


def list_adoption_commands(project: Project, habit: Habit, override: Path) -> list[str]:
    """Return the step as shell commands, each of which must succeed. They need the function `compose`, which is the usual command."""
    named = () if habit.finds_override else habit.files
    others = [word for file in map(os.path.relpath, project.source.files) if file not in named for word in ("-f", file)]
    home = shlex.quote(habit.home)
    attempts = ["has_fix"]
    if habit.finds_override:
        # Compose reads only one override file, so a new one would hide one that has been added since the run.
        folder = shlex.quote(os.path.dirname(habit.home) or os.curdir)
        is_first = f"! ls {folder}/*compose.override.y*ml > /dev/null 2>&1"
        attempts.append(f'{{ {is_first} && (set -C; {PRINT_SETTINGS} "$fix" > {home}) && {{ has_fix || {{ rm {home}; false; }}; }}; }}')
    heading = f"First, the fix must be in {habit.home}, so that `{shlex.join(habit.list_words(project))} up` keeps it."
    return [
        f"fix={shlex.quote(os.path.relpath(override))}",
        f'with_fix() {{ {shlex.join(["compose", *others])} -f "$fix" "$@"; }}',
        RESOLVE,
        HAS_FIX,
        f"echo {shlex.quote(heading)}",
        f"{{ {' || '.join(attempts)} || {{ {_format_refusal(project, habit)}; false; }}; }}",
    ]


def _format_refusal(project: Project, habit: Habit) -> str:
    """Return the command that tells the owner why the steps end, and how to go on."""
    advice = f"if [ -e {shlex.quote(habit.home)} ]; then {_format_advice(project, habit.home)}; fi"
    if habit.finds_override:
        advice = f'if [ -n "$COMPOSE_FILE" ]; then {_format_advice(project, habit.files[-1])}; el{advice}'
    lines = [
        "echo 'Nothing was changed, since that command lacks the fix, and the steps change none of your files.'",
        advice,
        "echo 'If your files have changed in other ways since the run, run Splitbrain again.'",
        "echo 'If you start the project with another command, put that into the first line of the steps.'",
    ]
    return "; ".join(lines)


def _format_advice(project: Project, file: str) -> str:
    """Return the command that tells the owner how to get the fix into a file that exists."""
    if project.compose.is_legacy or () < project.compose.version < MERGES_DOCUMENTS:  # a build without a version is a recent one
        return _format_line(f"Merge its `services`, `volumes` and `configs` into {file}, and repeat the steps. They are in ", "")
    command = _format_line(f"  {{ echo; echo ---; {PRINT_SETTINGS} '", f"'; }} >> {shlex.quote(file)}")
    return f"echo {shlex.quote(f'Add it to the end of {file} with this command, and repeat the steps:')}; {command}"


def _format_line(before: str, after: str) -> str:
    """Return the command that prints the override's path between two texts."""
    return f'echo {shlex.quote(before)}"$fix"{shlex.quote(after) if after else ""}'
