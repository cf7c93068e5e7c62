"""Rows with a made-up fix, and the writing of their override into the current folder."""

import json
import os
from pathlib import Path
from types import SimpleNamespace

import yaml

from splitbrain.harness.core.fixes import Change, Fix
from splitbrain.harness.run.overrides import documents, draft, project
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


def read_changed(folder="run"):
    return yaml.safe_load(Path(folder, "fix.yaml").read_text())["services"]["db"]


def install(monkeypatch, name, script):
    Path(name).write_text(f"#!/bin/sh\n{script}\n")
    Path(name).chmod(0o755)
    monkeypatch.setenv("PATH", os.getcwd(), prepend=os.pathsep)


def _expand_mount(mount):
    if isinstance(mount, dict):
        return mount
    source, _, target = mount.rpartition(":")
    return {"type": "bind" if "/" in source else "volume", "source": source, "target": target}


def go_without_compose(monkeypatch, version=(5, 0, 0)):
    """Take the first file for the resolved project, and skip the comparison. test_comparison.py has real Compose make it."""

    def resolve(compose, source):
        services = documents.read_documents(Path(source.files[0]))[0].get("services", {})
        services = {name: dict(keys) for name, keys in services.items() if isinstance(keys, dict)}
        for keys in services.values():
            if isinstance(keys.get("environment"), list):
                keys["environment"] = dict(text.split("=", 1) for text in keys["environment"])
            if "volumes" in keys:
                keys["volumes"] = list(map(_expand_mount, keys["volumes"]))
        return {"services": services}

    monkeypatch.setattr(project, "Compose", lambda: SimpleNamespace(program=["docker", "compose"], version=version))
    monkeypatch.setattr(project, "resolve_model", resolve)
    monkeypatch.setattr(draft, "compare_projects", lambda *_: None)
