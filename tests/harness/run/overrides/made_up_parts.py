"""Rows with a made-up fix, and the writing of their override into the current folder."""

import json
import os
import subprocess
from pathlib import Path
from types import SimpleNamespace

import yaml

from splitbrain.harness.core.verdicts.fix_steps import LOCK_KEY
from splitbrain.harness.core.verdicts.fixes import Change, Fix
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
    files = list(map(os.path.abspath, ["compose.yaml", *more_files]))
    return write_override(Path(part.path), Plan("", compose_files=files, named_path=os.getcwd()), [part])


def read_fix(folder="run"):
    return yaml.safe_load(Path(folder, "fix.yaml").read_text())


def read_changed(folder="run", name="db"):
    """Return what the override changes about a service, apart from the lock."""
    service = read_fix(folder)["services"][name]
    mounts = [mount for mount in service.pop("volumes", ()) if LOCK_KEY not in str(mount)]
    return service | {"volumes": mounts} if mounts else service


def is_locked():
    """Return whether each changed service needs an external volume, which is one that Compose does not create."""
    fix = read_fix()
    external = {key for key, volume in fix.get("volumes", {}).items() if volume.get("external")}
    return all(any(key in str(service.get("volumes")) for key in external) for service in fix["services"].values())


def run_preludes(service, folder):
    """Run what the override has put before a service's entry point, with a folder in place of /tmp. Return the exit code."""
    variables = {name: text.replace("$$", "$").replace("/tmp", str(folder)) for name, text in service["environment"].items()}
    wrapper = [word.replace("$$", "$") for word in service["entrypoint"][:4]]
    return subprocess.run([*wrapper, "true"], env=os.environ | variables, timeout=20).returncode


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
        return {"name": "shop", "services": services}

    monkeypatch.setattr(
        project, "Compose", lambda: SimpleNamespace(program=["docker", "compose"], version=version, is_legacy=version[:1] == (1,))
    )
    monkeypatch.setattr(project, "resolve_model", resolve)
    monkeypatch.setattr(draft, "compare_projects", lambda *_: None)
