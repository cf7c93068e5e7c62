"""The limit on open files of created nodes, on an Engine that is made to look like version 29."""

import os
import resource

import docker
import pytest
from docker.types import Ulimit

from testkit.harness.docker_clusters import docker_unavailable_reason, images, make_cluster  # noqa: F401  (pytest finds it by name)

pytestmark = [pytest.mark.docker, pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker")]


async def test_a_low_soft_limit_is_raised_within_the_engines_hard_limit(tmp_path, monkeypatch):
    create = docker.APIClient.create_host_config

    def create_with_low_default(api, ulimits=None, **settings):
        return create(api, ulimits=ulimits or [Ulimit(name="nofile", soft=1024, hard=4000)], **settings)

    monkeypatch.setattr(docker.APIClient, "create_host_config", create_with_low_default)
    cluster = make_cluster(tmp_path, f"files{os.getpid()}")
    try:
        await cluster.up()
        await cluster.start(["n1"])
        assert resource.prlimit((await cluster.place("n1")).pids[0], resource.RLIMIT_NOFILE) == (4000, 4000)
    finally:
        await cluster.down()
