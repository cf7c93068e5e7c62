"""Helpers for tests that run on an ssh cluster."""

import docker

from tests.harness.runs import splitbrain

ALL = "n1,n2,n3"


def check_docker():
    """Return why Docker is unavailable, or "" if it is available."""
    try:
        docker.from_env(timeout=5).close()
    except Exception as error:
        return f"no Docker Engine: {error}"
    return ""


def run_doctor(hosts, *arguments, **env):
    """Run `doctor` on the hosts. Return (its output on one line, its exit code)."""
    done = splitbrain("doctor", *arguments, env={**hosts.env, "COLUMNS": "1000", **env})
    return " ".join((done.stdout + done.stderr).split()), done.returncode


KILL_ALL = """
import os
for pid in filter(str.isdigit, os.listdir("/proc")):
    words = open(f"/proc/{pid}/cmdline", "rb").read()
    if b"keeper.py" in words or b"agent.zip" in words:
        os.kill(int(pid), 9)
"""
