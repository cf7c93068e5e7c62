"""Records the runs by URL that may have data on a server, so that `splitbrain heal URL` can tell a killed run from one in progress.

A record is a file in the user's state folder, named after the run's id. It holds the URLs and options without credentials. The run creates
it before its first write, keeps it locked while it lives, and deletes it once its data is removed. Runs on pods and
`lasting_data.py` keep theirs in other folders.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Any, NamedTuple

from splitbrain.harness.core.util.state_folder import is_private, list_state_folders, prepare_state_folder

FOLDER = "url-runs"
MAX_AGE_S = 30 * 86400  # after that, the server of a killed run is probably gone


class Record(NamedTuple):
    """A recorded run. `arguments` are those that `heal` needs for it, and `places` are its servers, each as `host:port/database`."""

    run_id: str
    arguments: Sequence[str]
    places: Sequence[str]
    is_alive: bool
    details: Mapping[str, Any] = {}
    path: str = ""


def create_record(run_id: str, arguments: Sequence[str], places: Sequence[str], folder: str = FOLDER, **details: Any) -> IO[str] | None:
    """Record a run, which counts as alive until the returned file is closed. Return None if no state folder can be written."""
    for root in list_state_folders():
        with contextlib.suppress(OSError):
            if prepare_state_folder(root):
                (root / folder).mkdir(exist_ok=True)
                file = (root / folder / run_id).open("w")
                fcntl.flock(file, fcntl.LOCK_EX)
                print(json.dumps({"arguments": list(arguments), "places": list(places), **details}), file=file, flush=True)
                return file
    return None


def delete_record(run_id: str, folder: str = FOLDER) -> None:
    """Delete a run's record, if it has one."""
    for each in _list_folders(folder):
        with contextlib.suppress(OSError):
            (each / run_id).unlink()


def list_records(folder: str = FOLDER, max_age_s: float = MAX_AGE_S) -> Iterator[Record]:
    """Yield the records that can be read, except those that have expired."""
    for path in sorted(path for each in _list_folders(folder) for path in each.glob("*")):
        with contextlib.suppress(OSError, ValueError, KeyError, TypeError), path.open() as file:
            fields = json.load(file)
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                yield Record(path.name, fields["arguments"], fields["places"], True, fields, str(path))
                continue
            if time.time() - path.stat().st_mtime < max_age_s:
                yield Record(path.name, fields["arguments"], fields["places"], False, fields, str(path))


def _list_folders(folder: str) -> list[Path]:
    return [root / folder for root in list_state_folders() if is_private(root)]
