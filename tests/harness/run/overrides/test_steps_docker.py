"""The printed steps, run by a shell with Compose alone, apply an override and keep the data."""

import os
import subprocess
import uuid
from pathlib import Path

import pytest

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.targets.redis.fixes import NO_APPEND_ONLY_FILE
from testkit.harness.copies import COMPOSE_VERSIONS, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.official_images import build_stand_in
from tests.harness.run.overrides.made_up_parts import make_part, write

pytestmark = [pytest.mark.docker, pytest.mark.slow]
PASSWORD = "walnut-4-lantern"
AWAIT_SERVER = 'until redis-cli ping | grep -q PONG; do sleep 0.1; done; redis-cli "$@"'


def run(*words):
    return subprocess.run(words, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, timeout=90).stdout.strip()


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
@pytest.mark.promise(name="plain-up")
def test_a_plain_up_is_refused_and_the_steps_keep_the_keys_of_redis(tmp_path, monkeypatch, version):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    use_compose(version, monkeypatch)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", f"steps{uuid.uuid4().hex[:8]}")
    monkeypatch.setenv("REDISCLI_AUTH", PASSWORD)
    # Without snapshots, the keys are only in memory.
    service = {"image": build_stand_in("redis"), "command": f'redis-server --save "" --requirepass {PASSWORD}', "volumes": ["/data"]}
    write_compose(Path(), {"db": service})
    subject = {"event": "subject", "with_data": ["db"], "data_folders": {"db": ["/data"]}}
    part = make_part(NO_APPEND_ONLY_FILE.change, services=["db"], events=[subject])
    part.fixes.append(Fix("it is in no named volume", "Mount one", nodes=["n1"], change=Change("volume", ("/data",))))
    override = write(part)
    compose = Compose().program
    run(*compose, "up", "-d")
    old_volume = run("docker", "inspect", "--format={{range .Mounts}}{{.Name}}{{end}}", run(*compose, "ps", "-q"))

    def ask(*words):
        return run("docker", "exec", "-e", "REDISCLI_AUTH", run(*compose, "ps", "-q"), "sh", "-c", AWAIT_SERVER, "sh", *words)

    try:
        assert ask("set", "basket", "full") == "OK"
        assert subprocess.run([*override.compose, "up", "-d"], timeout=90).returncode
        run(*override.compose, "ps")
        assert ask("get", "basket") == "full"
        run("sh", "-c", override.steps_command)
        for earlier in ("ps", "down"):
            run(*compose, earlier)
            run(*compose, "up", "-d")
            assert ask("get", "basket") == "full"
            assert ask("config", "get", "appendfsync").split() == ["appendfsync", "always"]
    finally:
        run(*override.compose, "down", "--volumes", "--timeout=1")
        locks = run("docker", "volume", "ls", "-q", f"--filter=name={os.environ['COMPOSE_PROJECT_NAME']}_").split()
        run("docker", "volume", "rm", "--force", old_volume, *locks)
