"""Helpers that start short real runs through the command line, and inspect their output and folders."""

import os
import subprocess
import sys
import time
from pathlib import Path

from splitbrain.harness.store.events import read_events

SHORT_RUN_ARGS = ["--healthy", "1", "--time-limit", "3", "--seed", "11"]


def build_command(*arguments):
    return [sys.executable, "-P", "-m", "splitbrain", *map(str, arguments)]


def splitbrain(*arguments, cwd=None, env=None, timeout=120):
    """Run the command and return the finished process. Assert that it printed no traceback."""
    done = subprocess.run(
        build_command(*arguments), cwd=cwd, capture_output=True, text=True, timeout=timeout, env={**os.environ, **(env or {})}
    )
    assert "Traceback" not in done.stdout + done.stderr, done.stderr
    return done


def start_command(*arguments, env=None):
    """Start the command and leave it running."""
    return subprocess.Popen(
        build_command(*arguments), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env={**os.environ, **(env or {})}
    )


def find_only_run(store):
    """Return the folder of the only run in a store."""
    # The link that becomes `latest` may be renamed after the listing, and is then neither a link nor a folder.
    (found,) = [path for path in Path(store).iterdir() if not path.is_symlink() and path.is_dir()]
    return found


def read_phases(folder):
    return [event["phase"] for event in read_events(folder / "events.jsonl").for_users() if event["event"] == "phase"]


def wait_for_phase(store, phase, limit_s=60.0):
    """Wait until the run in a store has reached a phase, and return its folder."""
    end = time.monotonic() + limit_s
    while time.monotonic() < end:
        if Path(store).is_dir() and any(not path.is_symlink() and path.is_dir() for path in Path(store).iterdir()):
            folder = find_only_run(store)
            if phase in read_phases(folder):
                return folder
        time.sleep(0.05)
    raise AssertionError(f"the run never reached {phase}")


def find_marked_pids(mark):
    """Return the pids whose environment contains this text. Runs mark their nodes that way."""
    found = []
    for path in Path("/proc").glob("[0-9]*/environ"):
        try:
            if mark.encode() in path.read_bytes():
                found.append(int(path.parent.name))
        except OSError:
            continue
    return found


def wait_until_false(condition, seconds):
    """Return True as soon as the condition is false, or False if it still holds after this many seconds."""
    end = time.monotonic() + seconds
    while condition():
        if time.monotonic() > end:
            return False
        time.sleep(0.05)
    return True
