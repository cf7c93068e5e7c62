"""Helpers for tests that run on an ssh cluster."""

import docker

from tests.harness.runs import splitbrain

ALL = "n1,n2,n3"


def why_not():
    """Why there is no Docker here; "" if there is."""
    try:
        docker.from_env(timeout=5).close()
    except Exception as error:
        return f"no Docker Engine: {error}"
    return ""


def said_by(hosts, *arguments, **env):
    """What `doctor` says of hosts, on one line; its exit code."""
    done = splitbrain("doctor", *arguments, env={**hosts.env, "COLUMNS": "1000", **env})
    return " ".join((done.stdout + done.stderr).split()), done.returncode


KILL_ALL = """
import os
for pid in filter(str.isdigit, os.listdir("/proc")):
    words = open(f"/proc/{pid}/cmdline", "rb").read()
    if b"keeper.py" in words or b"agent.zip" in words:
        os.kill(int(pid), 9)
"""
