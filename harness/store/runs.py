"""The store: one folder per run, written while the run goes on.

A run that is killed at any moment can still be checked and cleaned up, because its data is on disk. The files are plan.toml, history.jsonl,
events.jsonl, schedule.toml, results.json, report.md, logs/<node>/ and harness.log; checks.json for a user's target; and error.txt if the
run was aborted.
"""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path

from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.util.private_folders import create_in_store
from splitbrain.harness.store.kinds import SWEEP_PREFIX, is_stored_run
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.provenance import store_plan

LATEST = "latest"
RUN_TIME = re.compile(r"\d{8}T\d{6}-")  # in the name of a run
MAX_LABEL_CHARS = 60
EMPTY_STORE_HINT = "it has no runs yet: create some with `splitbrain demo`, or choose another store with --store DIR"


def choose_run_label(plan: Plan, target: object = None) -> str:
    """Return what a run is named after: the target's name, or its file's if the class in the file only inherits a name.

    A file called target.py says nothing, so there an inherited name is used too.
    """
    file = Path(plan.target.split(":")[0])
    is_named = file.suffix == ".py" and ("name" in vars(type(target)) or file.stem == "target")
    name = str(getattr(target, "name", "")) if is_named else ""
    return re.sub(r"[^\w.-]+", "_", name)[:MAX_LABEL_CHARS] or file.stem


def create_run_folder(store: Path, plan: Plan, run_id: str, target: object = None, is_latest: bool = True) -> Path:
    """Create the folder `<time>-<target>-<run id>` with the plan in it, point `latest` to it if `is_latest`, and return it."""
    from splitbrain.harness.store.stored_checkers import store_checkers

    name = f"{time.strftime('%Y%m%dT%H%M%S', time.gmtime())}-{choose_run_label(plan, target)}-{run_id}"
    folder = store / name
    with report_write_errors(store, "nothing was started"):
        create_in_store(folder)
        (folder / "logs").mkdir()
        store_plan(plan, folder / "plan.toml")
        store_checkers(folder, plan)
        if is_latest:
            mark_latest(folder)
    return folder


def mark_latest(folder: Path) -> None:
    """Point the store's `latest` to this folder, unless the user has something of that name there. Raise OSError if that fails."""
    latest = folder.with_name(LATEST)
    is_ours = latest.is_symlink() and (RUN_TIME.search(os.readlink(latest)) or is_stored_run(latest))
    if latest.exists() and not is_ours:
        return
    link = folder.with_name(f".{LATEST}-{os.urandom(3).hex()}")  # renaming it replaces `latest` atomically
    link.symlink_to(folder.name)
    os.replace(link, latest)


@contextlib.contextmanager
def report_write_errors(store: Path, left: str) -> Iterator[None]:
    """Turn an OSError in the body into a SetupError about the store. `left` describes the state that things are left in."""
    try:
        yield
    except OSError as error:
        message = f"the store {store} cannot be written: {error.strerror or error}"
        raise SetupError(message, left, "free some space, or name another folder: --store DIR") from error


def find_stored_run(store: Path, name: str) -> Path:
    """Return the folder of a run, given its path, a unique part of its name, or `latest`. Raise UsageError if there is none."""
    for folder in (Path(name), store / name):
        if is_stored_run(folder):
            return folder.parent / os.readlink(folder) if folder.is_symlink() else folder
    run_names = [path.name for path in list_stored_runs(store)]
    if name and (matching := [run for run in run_names if name in run]) and len(matching) == 1:
        return store / matching[0]
    latest = f"the latest runs are: {', '.join(run_names[-5:])}; see `splitbrain list runs`"
    raise UsageError(f"no run {name!r} is stored in {store}", way_out=latest if run_names else EMPTY_STORE_HINT)


def list_stored_runs(store: Path) -> list[Path]:
    """Return the folders of the stored runs, oldest first."""
    if not store.is_dir():
        return []
    folders = (path for path in store.iterdir() if not path.is_symlink() and is_stored_run(path))
    return sorted(folders, key=lambda folder: folder.name.removeprefix(SWEEP_PREFIX))
