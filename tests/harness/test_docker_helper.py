"""Tests the settings with which the helper container is created."""

from types import SimpleNamespace

import pytest
from docker.api.client import APIClient

from splitbrain.harness.clusters.docker import helper as docker_helper
from splitbrain.harness.clusters.docker.engine import Engine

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
