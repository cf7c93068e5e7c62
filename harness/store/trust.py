"""Decides which runs, files and report pages are the user's own, as opposed to foreign.

A run folder names code and may come from anybody, and nothing inside it can prove who made it. So a per-user trust record is kept outside
every store: in $XDG_STATE_HOME/splitbrain, or in a private temporary folder if that cannot be written. An entry is found by a hash of the
plan, and holds the absolute paths that the run used. A copy of the plan in another folder therefore gets the user's files, never that
folder's. The rule for users is in docs/concepts/safety.md.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util.state_folder import is_private, list_state_folders, prepare_state_folder
from splitbrain.harness.store.files import read_regular_file, replace_file

PROJECT_MARKS = (".git", ".hg", "pyproject.toml")
INSTALLED_FOLDERS = frozenset({"site-packages", "dist-packages", "node_modules"})  # inside a project, but not written by its user
_written: dict[str, bytes] = {}  # this process's entries, in case no folder can be written


def record_run(plan_id: str, plan: Mapping[str, Any], paths: Mapping[str, str]) -> None:
    """Record a stored plan as the user's own. `paths` maps each relative name in it to the absolute one."""
    _write(_run_key(plan_id, plan), json.dumps(paths).encode())


def get_recorded_paths(plan_id: str, plan: Mapping[str, Any]) -> dict[str, str] | None:
    """Return the paths that were recorded with this plan, or None if the user did not make it."""
    try:
        paths = json.loads(_read(_run_key(plan_id, plan)))
    except ValueError:
        return None
    return paths if isinstance(paths, dict) else None


def record_page(page: bytes, lasting: bool) -> None:
    """Record that a page was rendered here. Unless `lasting` is set, only this process remembers it."""
    if lasting:
        _write(_page_key(page), b"1")
    else:
        _written[_page_key(page)] = b"1"


def is_own_page(page: bytes) -> bool:
    """Return whether this page was rendered here. Any other may contain anybody's scripts."""
    return bool(_read(_page_key(page)))


def _page_key(page: bytes) -> str:
    return f"pages/{hashlib.sha256(page).hexdigest()}"


def _run_key(plan_id: str, plan: Mapping[str, Any]) -> str:
    """Return a plan's key in the record. Numbers, switches and the consistency model name no code, so the user may edit them."""
    hashed_fields = {key: value for key, value in plan.items() if not isinstance(value, int | float) and key != "consistency"}
    return "runs/" + hashlib.sha256(json.dumps([plan_id, hashed_fields], sort_keys=True, default=str).encode()).hexdigest()


def _write(key: str, content: bytes) -> None:
    _written[key] = content
    for root in list_state_folders():
        with contextlib.suppress(OSError):
            if prepare_state_folder(root):
                (root / key).parent.mkdir(exist_ok=True)
                replace_file(root / key, content)
                return


def _read(key: str) -> bytes:
    contents = (read_regular_file(root / key) for root in list_state_folders() if is_private(root))
    return _written.get(key) or next(filter(None, contents), b"")


def find_project(run: Path, store: str) -> Path | None:
    """Return the enclosing repository or Python project, else the current folder; None if that is too broad to be trusted.

    `store` is the store as the run's plan names it.
    """
    here, run = Path.cwd(), run.resolve()
    # Inside the store, a run could bring its own project marks. So start the search above the store.
    if _is_store(run.parent, store) and here.is_relative_to(run.parent):
        here = run.parent.parent
    project_folders = (folder for folder in (here, *here.parents) if any(os.path.exists(folder / mark) for mark in PROJECT_MARKS))
    project = next((folder for folder in project_folders if not _is_too_broad(folder)), here)
    if project.stat().st_mode & stat.S_ISVTX or (_is_too_broad(project) and not is_in_store_of(project, run, store)):
        return None
    return project


def _is_too_broad(folder: Path) -> bool:
    """Return whether the folder may contain arbitrary downloads: it is the home folder, above it, or sticky like /tmp."""
    return Path(os.path.realpath(os.path.expanduser("~"))).is_relative_to(folder) or bool(folder.stat().st_mode & stat.S_ISVTX)


def _is_store(folder: Path, store: str) -> bool:
    return folder.name in (defaults.STORE, Path(store).name) or (folder / "latest").is_symlink()


def is_in_store_of(project: Path, run: Path, store: str) -> bool:
    """Return whether a run is in the store that its plan names, relative to this project or to the current folder."""
    stores = (Path(os.path.realpath(base / store)) for base in (project, Path.cwd()))
    return any(store_path == run.resolve().parent and store_path != project and store_path.is_relative_to(project) for store_path in stores)


def is_own_file(path: str, run: Path, store: str) -> bool:
    """Return whether `path` is the real absolute path of a file of the user's, in the project and outside every store and run."""
    try:
        file, project = Path(path), find_project(run, store)
        # No parent folder may be a link (/proc/self/cwd is one). The file itself may be, if its destination also qualifies.
        real = os.path.join(os.path.realpath(file.parent), file.name)
        return (
            project is not None
            and path == real
            and all(_is_project_file(project, candidate, run, store) for candidate in (file, file.resolve()))
        )
    except (OSError, ValueError, RuntimeError):  # a name that is too long, has a zero byte, or is a loop of links
        return False


def _is_project_file(project: Path, file: Path, run: Path, store: str) -> bool:
    """Return whether the file is in the project, belongs to the user or the project's owner, and is in no store, run or environment."""
    if not file.is_file() or not file.is_relative_to(project) or file.is_relative_to(run.resolve()):
        return False
    if file.stat().st_uid not in (os.geteuid(), project.stat().st_uid):
        return False
    folders_between = [folder for folder in file.parents if folder != project and folder.is_relative_to(project)]
    stores = (run.resolve().parent, project / defaults.STORE, Path.cwd() / defaults.STORE, project / store)
    return not any(
        folder in stores or folder.name in INSTALLED_FOLDERS or (folder / "pyvenv.cfg").exists() or is_run_folder(folder)
        for folder in folders_between
    )


def is_run_folder(folder: Path) -> bool:
    """Return whether a folder has a plan, and a history or events."""
    return os.path.lexists(folder / "plan.toml") and any(os.path.lexists(folder / name) for name in ("history.jsonl", "events.jsonl"))
