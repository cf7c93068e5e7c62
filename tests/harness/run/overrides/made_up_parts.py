"""Rows with a made-up fix, and the writing of their override into the current folder."""

import json
import os
from pathlib import Path

from splitbrain.harness.core.fixes import Change, Fix
from splitbrain.harness.run.overrides.writing import write_override
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

SYNC = Change("redis", ("appendfsync=always",))
OFFICIAL = {"entrypoint": ["docker-entrypoint.sh"], "command": ["redis-server"]}


def make_part(change=SYNC, launch=OFFICIAL, services=("db", "db"), folder="run", events=()):
    Path(folder).mkdir()
    nodes = {f"n{at}": {"service": name, **launch} for at, name in enumerate(services, 1)}
    lines = [json.dumps({"time": 0, **event}) + "\n" for event in ({"event": "launches", "nodes": nodes}, *events)]
    Path(folder, "events.jsonl").write_text("".join(lines))
    return Results(1, folder, False, fixes=[Fix("it is weak", "Fix it", "power-cut", nodes=list(nodes), change=change)])


def write(part, *more_files):
    return write_override(Path(part.path), Plan("", compose_files=list(map(os.path.abspath, ["compose.yaml", *more_files]))), [part])
