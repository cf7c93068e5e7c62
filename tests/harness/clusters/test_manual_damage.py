"""Tests file damage in existing containers: files that were not selected stay intact, and damaged files are reported by name."""

import os

import docker
import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.images import recipe_tag
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.docker_target import Echo

WHY_NOT = docker_unavailable_reason()
pytestmark = [pytest.mark.cluster, pytest.mark.timing, pytest.mark.docker, pytest.mark.skipif(bool(WHY_NOT), reason=WHY_NOT or "Docker")]
SOURCE = "def add(a, b): return a + b\n" * 20


@pytest.fixture(scope="module")
def theirs(tmp_path_factory):
    """Start three containers that share a developer's sources and logs. The third also has its own data."""
    DockerCluster.prepare(Echo({}), False, print)
    image, mark = recipe_tag(Echo({}), Echo({}).recipe()), f"damage{os.getpid()}"
    host, client, made = tmp_path_factory.mktemp("host").resolve(), docker.from_env(), []
    for name in ("src", "logs", "data"):
        (host / name).mkdir()
    (host / "src/main.py").write_text(SOURCE)
    (host / "data/table").write_bytes(bytes(4096))
    for number in (1, 2, 3):
        (host / f"logs/{number}.log").write_text("x" * 500)
        binds = {str(host / "src"): {"bind": "/app", "mode": "rw"}, str(host / "logs"): {"bind": "/app/logs", "mode": "rw"}}
        if number == 3:
            binds[str(host / "data")] = {"bind": "/data", "mode": "rw"}
        write = "mkdir -p /kept; [ -f /kept/table ] || printf %0999d 0 > /kept/table; exec sleep 600"
        name = f"{mark}-{number}"
        made.append(client.containers.run(image, ["sh", "-c", write], name=name, labels={"mark": mark}, volumes=binds, detach=True))
    yield host, made
    for each in made:
        each.remove(force=True)
    client.close()


def inject(kind, container, *more):
    mark = container.labels["mark"]
    return main(["fault", kind, "--label", f"mark={mark}", "--nodes", container.name, "--for", "100ms", "--quiet", *more])


def state(host):
    return {path.relative_to(host).as_posix(): path.read_bytes() for path in sorted(host.rglob("*")) if path.is_file()}


def test_shared_sources_and_logs_are_damaged_only_if_named(theirs, capsys):
    host, (first, second, third) = theirs
    before = state(host)
    for kind in ("bit_flip", "truncate", "chunks"):
        assert inject(kind, first, "-p", "files=*.log") == 2
    told = capsys.readouterr().out
    assert state(host) == before
    assert f"/app is the folder {host}/src of its host, shared with {second.name}, {third.name}" in told
    assert "-p 'files=/app/*'" in told and "healed: nothing is left" in told
    assert inject("bit_flip", first, "-p", "files=/app/logs/2*") == 0
    told = capsys.readouterr().out
    assert {name for name, content in state(host).items() if content != before[name]} == {"logs/2.log"}
    assert "damaged: /app/logs/2.log" in told and f"shared files: {second.name}, {third.name}" in told
    assert told.endswith(f"healed, but damaged files stay damaged: {first.name}: /app/logs/2.log\n")


def test_only_the_containers_own_data_folder_is_damaged(theirs, capsys):
    host, (*_, third) = theirs
    before = state(host)
    assert inject("bit_flip", third) == 0
    assert {name for name, content in state(host).items() if content != before[name]} == {"data/table"}
    assert f"{third.name}: /data/table\n" in capsys.readouterr().out


def test_files_in_the_container_layer_are_damaged_by_path(theirs, capsys):
    _, (first, *_) = theirs
    assert inject("truncate", first, "-p", "files=/kept/*", "-p", "bytes=10") == 0
    assert f"{first.name}: /kept/table\n" in capsys.readouterr().out
    assert 989 <= len(first.exec_run(["cat", "/kept/table"]).output) < 999  # killed and started since
