"""Tests the settings with which the helper container is created."""

import socket
import subprocess
import sys
from types import SimpleNamespace

import pytest
from docker.api.client import APIClient

from splitbrain.harness.clusters.docker.engine import helper as docker_helper
from splitbrain.harness.clusters.docker.engine.engine import Engine

pytestmark = pytest.mark.cluster


def settings(security):
    """Return the host configuration of a helper on an Engine with these security options."""
    asked = []
    api = SimpleNamespace(
        api_version="1.41",
        info=lambda: {"SecurityOptions": security},
        create_host_config=APIClient(base_url="tcp://127.0.0.1:1", version="1.41").create_host_config,
        create_container=lambda *_, **more: asked.append(more["host_config"]) or {"Id": "c1"},
    )
    engine = object.__new__(Engine)
    engine.api = api
    assert docker_helper.create_helper(engine, "sb-x", None, {}) == "c1"
    return asked[0]


@pytest.mark.parametrize(
    ("security", "users"),
    [
        (["name=seccomp,profile=default", "name=userns"], "host"),
        (["name=seccomp,profile=default", "name=cgroupns"], None),
        (None, None),
    ],
    ids=["userns-remap", "plain", "an Engine that has none"],
)
def test_helper_uses_the_host_user_namespace_when_users_are_remapped(security, users):
    made = settings(security)
    assert (made.get("UsernsMode"), made["PidMode"], made["NetworkMode"]) == (users, "host", "host")


def test_helper_is_not_confined_by_apparmor():
    """Docker's profile (contrib/apparmor/template.go in its source) allows signalling and tracing only within that profile."""
    assert settings(["name=apparmor", "name=seccomp,profile=default"])["SecurityOpt"] == ["apparmor=unconfined"]


ATTACH_AND_COLLECT = """
import gc, sys, types, docker
from splitbrain.harness.clusters.docker.engine.helper import attach_stdio
with docker.APIClient(f"unix://{sys.argv[1]}", version="1.41") as api:
    with attach_stdio(types.SimpleNamespace(api=api), "c1") as stream:
        gc.collect()
        stream.sendall(b"input")
    sys.stdin.read()
"""


def test_an_attached_stream_survives_the_sdks_response_which_ends_quietly(tmp_path):
    """The garbage collector finalizes the response at a random moment. `-X dev` shows its errors, as Python 3.13 always does."""
    path = str(tmp_path / "s")
    argv = [sys.executable, "-P", "-X", "dev", "-c", ATTACH_AND_COLLECT, path]
    with (
        socket.create_server(path, family=socket.AF_UNIX) as engine,
        subprocess.Popen(argv, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process,
    ):
        engine.settimeout(60)
        with engine.accept()[0] as container, container.makefile("rb") as received:
            container.settimeout(60)
            while received.readline().strip():
                pass
            container.sendall(b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
            assert received.read() == b"input"  # it ends, so no other descriptor keeps the container's stdin open
        assert "Traceback" not in process.communicate()[1]
