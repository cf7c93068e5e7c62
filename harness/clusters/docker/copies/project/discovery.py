"""Asks Compose which files a plain `docker compose up` would read, so that a plan can list them.

Compose has no command for that. But it tells the value of COMPOSE_FILE when it resolves a file that refers to it. And where its versions
differ (which default name wins, and which `.env` applies), the right candidate is the one that resolves as a plain `config` does.
"""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Sequence

import yaml
from msgspec.structs import replace

from splitbrain.harness.clusters.docker.compose.limits import check_compose_files
from splitbrain.harness.clusters.docker.compose.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.compose.scratch import choose_scratch_options
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Completed, Say
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.settings.compose_option import DEFAULT_FILES, add_override_file, list_default_files, may_set_variable

NOT_STARTED = "nothing was started"


def discover_source(source: CopySource, named_path: str, say: Say) -> CopySource:
    """Return the source with the files that Compose would choose; without any if a folder has no project.

    `named_path` is the folder or single file that the user has named, or "" if the source's files are an exact list.
    """
    source = _adopt_env_files(source, say)
    if os.path.isdir(named_path):
        return _discover_in_folder(source, named_path, say)
    if os.path.isfile(named_path):
        return _discover_for_file(source, named_path, say)
    return source


def read_variables(names: Sequence[str], folder: str, env_files: Sequence[str] = ()) -> dict[str, str]:
    """Return the values that Compose gives these variables in a project directory; "" for those that are not set."""
    if not any(may_set_variable(name, folder, env_files) for name in names):
        return dict.fromkeys(names, "")
    service = {"image": "none", "labels": {name: f"value=${{{name}:-}}" for name in names}}  # the prefix keeps it a string
    with tempfile.NamedTemporaryFile("w", suffix=".json", **choose_scratch_options()) as question:
        json.dump({"services": {"question": service}}, question)
        question.flush()
        source = CopySource((question.name,), env_files=tuple(env_files), project_directory=folder)
        completed = _run_config(Compose(), source, folder, ["--project-name=question"])
    if completed.code:
        last_line = completed.stderr.strip().rpartition("\n")[2]  # Compose 1 prints a traceback
        files = ", ".join(map(os.path.relpath, source.variable_files))
        problem = f"Compose cannot read {files}: {quote_last_words(Completed(completed.code, '', last_line))}"
        raise UsageError(problem, NOT_STARTED, "save it as UTF-8, and correct it until `docker compose config` accepts it")
    labels = yaml.safe_load(completed.stdout)["services"]["question"]["labels"]
    return {name: labels[name].removeprefix("value=").replace("$$", "$") for name in names}


def _adopt_env_files(source: CopySource, say: Say) -> CopySource:
    """Put the files of COMPOSE_ENV_FILES into the source, for the verdict and for replays. Compose takes it only from the shell."""
    files = [os.path.abspath(os.path.expanduser(name)) for name in os.environ.get("COMPOSE_ENV_FILES", "").split(",") if name]
    if source.env_files or not files:
        return source
    if Compose().is_legacy:
        say("warning: Compose 1 ignores COMPOSE_ENV_FILES, and so does the copy; use --env-file")
        return source
    return replace(source, env_files=tuple(files))


def _discover_in_folder(source: CopySource, folder: str, say: Say) -> CopySource:
    if listed := _read_compose_file_variable(source, folder):
        return _follow_variable(replace(source, files=listed), folder, say)
    files = list_default_files(folder)
    if source.project_directory not in ("", folder) and folder == os.getcwd():
        files += list_default_files(source.project_directory)
    candidates = [replace(source, files=tuple(add_override_file(file))) for file in files]
    return _choose_candidate(candidates, source, folder) if candidates else replace(source, files=())


def _discover_for_file(source: CopySource, file: str, say: Say) -> CopySource:
    """Follow COMPOSE_FILE if it lists this file, and the file has a default name. Otherwise say what a plain `up` would read instead."""
    warning = ""
    for folder in dict.fromkeys([os.getcwd(), os.path.dirname(file)]):  # where its owner may run `up`
        listed = _read_compose_file_variable(source, folder)
        is_listed = os.path.realpath(file) in map(os.path.realpath, listed)
        if is_listed and (os.path.basename(file) in DEFAULT_FILES or len(listed) == 1):
            return _follow_variable(replace(source, files=listed), folder, say)
        if is_listed or (listed and folder == os.path.dirname(file) and not warning):
            warning = f"warning: the copy has only {_join(source.files)}, whereas COMPOSE_FILE gives a plain `up` {_join(listed)}"
    if warning:
        say(warning)
    return source


def _read_compose_file_variable(source: CopySource, folder: str) -> tuple[str, ...]:
    """Return the files that COMPOSE_FILE lists when Compose runs in this folder."""
    values = read_variables(["COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR"], source.project_directory or folder, source.env_files)
    names = values["COMPOSE_FILE"].split(values["COMPOSE_PATH_SEPARATOR"] or os.pathsep)
    return tuple(os.path.normpath(os.path.join(folder, name)) for name in names if name)


def _follow_variable(source: CopySource, folder: str, say: Say) -> CopySource:
    """Return the source, whose files are those of COMPOSE_FILE, with the variables that they get in this folder."""
    for file in source.files:
        if not os.path.isfile(file):
            hint = "correct that variable in your shell or .env, or name the files with -f"
            raise UsageError(f"COMPOSE_FILE lists {os.path.relpath(file)}, which is not a file", NOT_STARTED, hint)
    say(f"note: COMPOSE_FILE selects {_join(source.files)}")
    outer, inner = os.path.join(folder, ".env"), os.path.join(source.folder, ".env")
    if source.env_files or source.project_directory or outer == inner or not os.path.isfile(outer):
        return source
    # The first file is in another folder. Once it is named with --file, Compose no longer reads this folder's `.env` by itself.
    choices: list[tuple[str, ...]] = [(outer,), ()]
    if os.path.isfile(inner) and not Compose().is_legacy:
        choices = [(inner, outer), (outer, inner, outer), *choices]  # the outer one wins, and the inner one may refer to it
    return _choose_candidate([replace(source, env_files=files) for files in choices], source, folder)


def _choose_candidate(candidates: Sequence[CopySource], given: CopySource, folder: str) -> CopySource:
    """Return the first candidate that resolves to the project which Compose finds by itself in this folder."""
    if len(candidates) == 1:
        return candidates[0]
    for candidate in candidates:
        check_compose_files(candidate.files, candidate.folder)
    compose = Compose()
    hint = "name the files with -f, and their variables with --env-file"
    plain = _run_config(compose, replace(given, files=()), folder)
    if plain.code:
        problem = f"Compose rejects the project in {folder}: {quote_last_words(plain)}"
        raise UsageError(problem, NOT_STARTED, f"correct it until `docker compose config` accepts it, or {hint}")
    for candidate in candidates:
        if _run_config(compose, candidate, folder).stdout == plain.stdout:
            return candidate
    raise UsageError(f"it is not clear from which files Compose makes the project in {folder}", NOT_STARTED, hint)


def _run_config(compose: Compose, source: CopySource, folder: str, options: Sequence[str] = ()) -> Completed:
    return compose.read_project([*compose.list_options(source), *options], folder=folder)


def _join(files: Sequence[str]) -> str:
    return " + ".join(map(os.path.relpath, files))
