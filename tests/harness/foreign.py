"""Helpers that write run folders as another machine or an earlier release would, and run commands on them as another user."""

import asyncio
import json
import os
import subprocess
import sys

from splitbrain.harness.cli.web.app import create_app

MARKER_CODE = "import os, pathlib\npathlib.Path(os.environ['MARKER']).write_text(__file__)\n"
TARGET = f"""{MARKER_CODE}
import splitbrain as sb

class Shelf(sb.Target):
    name, workloads = "shelf", ["register"]

    def ready(self, access): ...
"""
STRICT = """
    @classmethod
    def judges(cls, options):
        return [sb.CheckerSpec("log-file-pattern", {"pattern": "corrupt"})]
"""
WORKLOAD = f"""{MARKER_CODE}
from splitbrain.harness.core.settings.registry import find

class Mine(find("workloads", "register")):
    name = "mine"
"""


def write_history(folder, stale=True, key="k", node="n1", error=None):
    """Write a history with two writes and a read. The read returns the first value if `stale`."""
    ops = []
    for process, f, asked, answer in ((0, "write", 1, 1), (0, "write", 2, 2), (1, "read", None, 1 if stale else 2)):
        for type_, value in (("invoke", asked), ("ok", answer)):
            ops.append({"process": process, "type": type_, "f": f, "value": {"key": key, "value": value}, "node": node})
    if error:
        read = {"process": 2, "f": "read", "value": {"key": key, "value": None}}
        ops += [{**read, "type": "invoke", "node": node}, {**read, "type": "fail", "error": error, "node": node}]
    lines = [{"splitbrain": 1, "run": "x-abc123"}, *({"index": i, "time": 1000 * (i + 1), **op} for i, op in enumerate(ops))]
    (folder / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    events = [{"event": "start", "wall_ns": 0}, {"event": "nodes", "nodes": ["n1"]}, {"event": "phase", "phase": "healthy"}]
    (folder / "events.jsonl").write_text("".join(json.dumps({"time": 0, **event}) + "\n" for event in events))


def write_run(folder, plan='target = "etcd"\nworkload = "register"\n', **history):
    folder.mkdir(parents=True)
    (folder / "plan.toml").write_text(f"seed = 4\n{plan}")
    write_history(folder, **history)
    return folder


def write_verdict(folder, checkers=("linearizable-register", "stats")):
    anomaly = {"type": "nonlinearizable", "message": "the stored witness", "ops": [2, 3, 4, 5]}
    results = {"schema": 1, "path": "there", "valid": False, "anomalies": [anomaly], "counts": {"nonlinearizable": 1}}
    (folder / "results.json").write_text(json.dumps({**results, "checkers": {name: {"valid": False} for name in checkers}}))


def run_cli_process(cwd, *words, **env):
    """Run splitbrain in a subprocess, and return its exit code and all its output."""
    clean = {name: value for name, value in os.environ.items() if name not in ("DISPLAY", "WAYLAND_DISPLAY", "GITHUB_ACTIONS")}
    line = [sys.executable, "-P", "-m", "splitbrain", *map(str, words)]
    done = subprocess.run(line, cwd=cwd, env={**clean, **env}, capture_output=True, text=True, timeout=170, check=False)
    return done.returncode, done.stdout + done.stderr


def get(store, url):
    """Request a URL from the `serve` application, without a socket, and return the body."""
    path, _, query = url.partition("?")
    scope = {"type": "http", "asgi": {"spec_version": "2.4"}, "method": "GET", "path": f"/token{path}", "query_string": query.encode()}
    sent = []

    async def send(message):
        sent.append(message)

    asyncio.run(create_app(store, ["localhost"], "token")({**scope, "headers": [(b"host", b"localhost")]}, asyncio.Event().wait, send))
    assert sent[0]["status"] == 200
    return b"".join(message.get("body", b"") for message in sent)
