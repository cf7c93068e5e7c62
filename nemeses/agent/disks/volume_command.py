"""The agent's subcommands for the nodes' volumes: `volume make PLAN`, `volume drop RUN` and `volume try FOLDER`.

A volume lives as long as the run, not as long as a fault, so clusters create and remove volumes with separate commands. PLAN is JSON:
{"run", "nodes": {node: {"image": path, "mount": path or ""}}, "autoclear", "alone", "noauto_da_alloc"}. "alone" says that nobody else sees
the mounts of this namespace. With "whole", each file system is large and empty, to stand in for a volume of a user's container.
A node with "link" also gets a name for its device that a reboot erases (`boot_links.py`).
"""

from __future__ import annotations

import contextlib
import json

from .mount_namespace import try_volume
from .volumes import create_volumes, remove_volumes


def main(arguments: list[str]) -> int:
    """Run a volume subcommand, print its result as one JSON object, and return the exit code."""
    if arguments[:1] == ["make"] and len(arguments) == 2:
        print(json.dumps(create_volumes(json.loads(arguments[1]))))
        return 0
    if arguments[:1] == ["drop"] and len(arguments) == 2 and arguments[1]:
        removed, failures = remove_volumes(arguments[1])
        with contextlib.suppress(BrokenPipeError):
            print(json.dumps({"removed": removed, "left": failures}))
        return 1 if failures else 0
    if arguments[:1] == ["try"] and len(arguments) == 2:
        print(json.dumps(try_volume(arguments[1])))
        return 0
    print("usage: volume make PLAN | volume drop RUN | volume try FOLDER")
    return 2
