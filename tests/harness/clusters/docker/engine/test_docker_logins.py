"""Builds and pulls with broken logins in Docker's config.json. The SDK is real, and its requests are answered without an Engine."""

import base64
import io
import json
import os

import docker
import pytest
import requests
import urllib3

from splitbrain.harness.clusters.docker.engine import images
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.errors import SetupError

PROGRAMS = {"expired": "echo 'the token has expired'; exit 1", "chatty": "echo hello", "good": """echo '{"Username":"ann","Secret":"s"}'"""}
BROKEN = [{"credHelpers": {"r.example": name}} for name in ("expired", "chatty")] + [{"credsStore": "missing"}]
pytestmark = pytest.mark.filterwarnings("ignore:docker-credential-missing")


@pytest.fixture
def connect(tmp_path, monkeypatch):
    """Return a function that takes a config.json and the Engine's answer, and returns an Engine and the headers of its requests."""
    for name, script in PROGRAMS.items():
        (tmp_path / f"docker-credential-{name}").write_text(f"#!/bin/sh\ncat >/dev/null\n{script}\n")
        (tmp_path / f"docker-credential-{name}").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.setattr(docker.APIClient, "_retrieve_server_version", lambda self: "1.41")

    def make(config, answer=None):
        sent = []

        def send(self, request, **_):
            sent.append(request.headers)
            response = requests.Response()
            response.status_code, response.raw = (
                200,
                urllib3.HTTPResponse(io.BytesIO(json.dumps(answer or {}).encode()), preload_content=False),
            )
            response.raw._fp.chunked = False
            return response

        monkeypatch.setattr(docker.APIClient, "send", send)
        (tmp_path / "config.json").write_text(json.dumps(config))
        return Engine(), sent

    return make


@pytest.mark.parametrize("config", BROKEN)
def test_a_broken_credential_program_stops_neither_a_build_nor_a_public_pull(connect, config):
    engine, sent = connect(config)
    images._build(engine, "splitbrain/test:1", "FROM base\n", {})
    assert images._pull(engine, "r.example/base:1") == "" and len(sent) == 2


@pytest.mark.parametrize("config", BROKEN)
def test_a_refused_pull_names_the_credential_program(connect, config):
    engine, _ = connect(config, {"error": "denied"})
    assert images._pull(engine, "r.example/base:1").startswith("denied; no login was sent, because Docker's credential program failed")


def test_a_working_login_is_sent_to_its_registry(connect):
    engine, sent = connect({"credHelpers": {"r.example": "good", "other.example": "expired"}})
    assert images._pull(engine, "r.example/base:1") == ""
    assert sent[0]["X-Registry-Auth"] == docker.auth.encode_header({"ServerAddress": "r.example", "Username": "ann", "Password": "s"})


@pytest.mark.parametrize("image", ["ann/base:1", "docker.io/ann/base:1", "index.docker.io/ann/base:1"])
def test_docker_hubs_login_is_found_under_each_of_its_names(connect, image):
    engine, sent = connect({"credHelpers": {docker.auth.INDEX_URL: "good"}})
    assert images._pull(engine, image) == ""
    assert json.loads(base64.urlsafe_b64decode(sent[0]["X-Registry-Auth"]))["Username"] == "ann"


def test_an_unreadable_login_is_not_blamed_on_the_engine(connect):
    with pytest.raises(SetupError, match=r"the logins in .* cannot be read"):
        connect({"auths": {"r.example": {"auth": "bm9jb2xvbg=="}}})
