"""Tests the base images that a recipe may name: every form that Docker knows is requested from the registry as by `docker pull`."""

import threading
from contextlib import nullcontext
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.engine import images as docker_images
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import BASE, DOCKER_HUB_PREFIX, split_image_name
from splitbrain.harness.core.errors import SetupError
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

DIGEST = f"sha256:{'ab' * 32}"


@pytest.mark.parametrize(
    ("image", "repository", "version"),
    [
        ("debian", "debian", "latest"),
        ("debian:12", "debian", "12"),
        ("team/app", "team/app", "latest"),
        ("localhost:5000/app", "localhost:5000/app", "latest"),
        ("localhost:5000/team/app:1.2", "localhost:5000/team/app", "1.2"),
        ("registry.example.org:443/a/b/c", "registry.example.org:443/a/b/c", "latest"),
        ("[::1]:5000/app:x", "[::1]:5000/app", "x"),
        (f"debian@{DIGEST}", "debian", DIGEST),
        (f"localhost:5000/app:1.2@{DIGEST}", "localhost:5000/app", DIGEST),
        (f"localhost:5000/app@{DIGEST}", "localhost:5000/app", DIGEST),
    ],
)
def test_image_names_are_split_as_docker_does(image, repository, version):
    assert split_image_name(image) == (repository, version)


@pytest.mark.parametrize("before", ["", "library/", "docker.io/", "docker.io/library/", "index.docker.io/library/"])
def test_debian_image_is_recognised_by_all_its_names(before):
    assert DOCKER_HUB_PREFIX.sub("", before + BASE) == BASE


def test_a_base_without_a_shell_is_refused():
    with pytest.raises(SetupError, match="has no shell"):
        docker_images._ensure_base(None, "scratch", print)


@pytest.mark.parametrize(("base", "suite"), [("debian:trixie-slim", "trixie"), ("docker.io/library/debian:bookworm-slim", "bookworm")])
def test_debian_base_is_built_from_packages_if_it_cannot_be_pulled(monkeypatch, base, suite):
    engine, built = SimpleNamespace(translate_errors=lambda _: nullcontext(), image_id=lambda _: None), []
    monkeypatch.setattr(docker_images, "_pull", lambda *_: "no route")
    monkeypatch.setattr(docker_images.shutil, "which", lambda _: "/usr/bin/mmdebstrap")
    monkeypatch.setattr(docker_images, "_bootstrap", lambda engine, *what: built.append(what))
    docker_images._ensure_base(engine, base, print)
    assert built == [(f"debian:{suite}-slim", suite)]
    with pytest.raises(SetupError, match="cannot be pulled: no route"):
        docker_images._ensure_base(engine, "alpine:3", print)


@pytest.mark.docker
@pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker")
@pytest.mark.parametrize(
    ("after", "manifest"),
    [("", "latest"), (":1.2", "1.2"), (f"@{DIGEST}", DIGEST), (f":1.2@{DIGEST}", DIGEST)],
    ids=["no tag", "tag", "digest", "tag and digest"],
)
def test_registry_is_asked_for_the_named_image(after, manifest):
    """Uses an empty registry on loopback; only the Engine's request matters."""
    asked = []

    class Registry(BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            self.send_response(200 if self.path == "/v2/" else 404)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_HEAD = do_GET

        def log_message(self, *_):
            pass

    server, engine = ThreadingHTTPServer(("127.0.0.1", 0), Registry), Engine()
    threading.Thread(target=server.serve_forever, daemon=True).start()
    base = f"127.0.0.1:{server.server_port}/team/app{after}"
    try:
        with pytest.raises(SetupError, match="cannot be pulled"):
            docker_images._ensure_base(engine, base, lambda line: None)
    finally:
        server.shutdown()
        server.server_close()
        engine.close()
    assert f"/v2/team/app/manifests/{manifest}" in asked
