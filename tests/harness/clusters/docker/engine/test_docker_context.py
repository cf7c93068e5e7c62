"""Tests that the same Engine is selected as by the `docker` command, and that it is reached over TCP, TLS and ssh."""

import datetime
import hashlib
import ipaddress
import json
import shutil
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import ThreadingUnixStreamServer

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from splitbrain.harness.clusters.docker.engine.context import EngineEndpoint, Tls, find_engine_endpoint, normalize_address
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.errors import SetupError

pytestmark = pytest.mark.cluster

PEM = serialization.Encoding.PEM


@pytest.fixture(autouse=True)
def home(monkeypatch, tmp_path):
    """Isolate the test from the user's Docker settings."""
    for name in ("HOST", "CONTEXT", "CONFIG", "TLS", "TLS_VERIFY", "CERT_PATH"):
        monkeypatch.delenv(f"DOCKER_{name}", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path


def context(folder, name, host, current=False, skip=False, **files):
    """Write the files that `docker context create` and `docker context use` would."""
    ident = hashlib.sha256(name.encode()).hexdigest()
    meta = folder / "contexts" / "meta" / ident
    meta.mkdir(parents=True)
    engine = {"Host": host, "SkipTLSVerify": skip}
    (meta / "meta.json").write_text(json.dumps({"Name": name, "Metadata": {}, "Endpoints": {"docker": engine}}))
    if files:
        tls = folder / "contexts" / "tls" / ident / "docker"
        tls.mkdir(parents=True)
        for each, content in files.items():
            (tls / f"{each}.pem").write_bytes(content)
    if current:
        (folder / "config.json").write_text(json.dumps({"currentContext": name}))


@pytest.mark.skipif(shutil.which("docker") is None, reason="no program docker to compare with")
@pytest.mark.parametrize("config", ["none", "other", "current", "broken"])
@pytest.mark.parametrize(
    "env",
    [
        {},
        {"DOCKER_HOST": ""},
        {"DOCKER_HOST": "unix:///h.sock"},
        {"DOCKER_HOST": "tcp://h"},
        {"DOCKER_HOST": "h:99"},
        {"DOCKER_CONTEXT": "two"},
        {"DOCKER_CONTEXT": ""},
        {"DOCKER_CONTEXT": "default"},
        {"DOCKER_CONTEXT": "two", "DOCKER_HOST": "ssh://me@h"},
    ],
    ids=lambda env: " ".join(f"{name}={value}" for name, value in env.items()) or "nothing",
)
def test_selects_the_same_engine_as_docker(monkeypatch, home, env, config):
    folder = home / "elsewhere" if config == "other" else home / ".docker"
    context(folder, "one", "tcp://one:1", current=config != "none")
    context(folder, "two", "unix:///two.sock")
    if config == "other":
        monkeypatch.setenv("DOCKER_CONFIG", str(folder))
    if config == "broken":
        (folder / "config.json").write_text("{")
    for name, value in env.items():
        monkeypatch.setenv(name, value)
    shown = subprocess.run(["docker", "context", "inspect", "--format", "{{.Endpoints.docker.Host}}"], capture_output=True, text=True)
    assert find_engine_endpoint().url == shown.stdout.strip(), shown.stderr


@pytest.mark.parametrize(
    ("text", "whole"),
    [
        ("tcp://", "tcp://localhost:2375"),
        (":4243", "tcp://localhost:4243"),
        ("[::1]:5", "tcp://[::1]:5"),
        ("tcp://h:1/behind/", "tcp://h:1/behind"),
        ("unix://", "unix:///var/run/docker.sock"),
        ("ssh://me@h:22/run/docker.sock", "ssh://me@h:22/run/docker.sock"),
    ],
)
def test_addresses_are_completed(text, whole):
    assert normalize_address(text) == whole


@pytest.mark.parametrize("text", ["ftp://h", "tcp://h:port", "ssh://", "npipe:////./pipe/docker_engine"])
def test_addresses_that_docker_rejects_are_rejected(text):
    with pytest.raises(SetupError, match="unsupported Docker Engine address"):
        normalize_address(text)


def test_tls_settings_come_from_the_environment_or_context(monkeypatch, home):
    certificates = home / "certificates"
    certificates.mkdir()
    for name in ("ca", "cert", "key"):
        (certificates / f"{name}.pem").write_bytes(b"")
    ca, cert, key = (str(certificates / f"{name}.pem") for name in ("ca", "cert", "key"))
    base = {"DOCKER_HOST": "tcp://h:1", "DOCKER_CERT_PATH": str(certificates)}
    assert find_engine_endpoint({**base, "DOCKER_TLS_VERIFY": "1"}) == EngineEndpoint("tcp://h:1", Tls(ca, cert, key))
    assert find_engine_endpoint({**base, "DOCKER_TLS": "1"}) == EngineEndpoint("tcp://h:1", Tls(ca, cert, key, verify=False))
    assert find_engine_endpoint({**base, "DOCKER_TLS_VERIFY": ""}).tls is None
    assert find_engine_endpoint({**base, "DOCKER_HOST": "unix:///s", "DOCKER_TLS_VERIFY": "1"}).tls is None
    assert find_engine_endpoint({"DOCKER_CERT_PATH": str(certificates), "DOCKER_TLS_VERIFY": "1"}).url == "tcp://localhost:2376"
    with pytest.raises(SetupError, match=r"ca\.pem does not exist(.|\n)*DOCKER_CERT_PATH"):
        find_engine_endpoint({"DOCKER_HOST": "tcp://h:1", "DOCKER_TLS_VERIFY": "1"})
    folder = home / ".docker"
    context(folder, "with", "tcp://h:1", ca=b"", cert=b"", key=b"")
    context(folder, "without", "tcp://h:1")
    context(folder, "trusting", "tcp://h:1", skip=True)
    assert (
        find_engine_endpoint({"DOCKER_CONTEXT": "with"}).tls is not None and find_engine_endpoint({"DOCKER_CONTEXT": "without"}).tls is None
    )
    assert find_engine_endpoint({"DOCKER_CONTEXT": "trusting"}).tls == Tls(verify=False)
    with pytest.raises(SetupError, match=r"context is 'gone', which does not exist(.|\n)*docker context ls"):
        find_engine_endpoint({"DOCKER_CONTEXT": "gone"})


class FakeEngineHandler(BaseHTTPRequestHandler):
    """A fake Engine that answers only with its version."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.server.asked.append(self.path)
        body = json.dumps({"ApiVersion": "1.41", "Version": "mock"}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def serve(server):
    server.asked = []
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


@pytest.fixture
def mock():
    """Start fake Engines on loopback."""
    made = []

    def make(tls=None):
        server = ThreadingHTTPServer(("127.0.0.1", 0), FakeEngineHandler)
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        made.append(server)
        return serve(server)

    yield make
    for server in made:
        server.shutdown()
        server.server_close()


def certificate(name, issuer=None):
    """Return (certificate, key) as PEM, signed by the pair `issuer`, or else a self-signed authority."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    called = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    by = x509.load_pem_x509_certificate(issuer[0]) if issuer else None
    signs = serialization.load_pem_private_key(issuer[1], None) if issuer else key
    made = (
        x509.CertificateBuilder()
        .subject_name(called)
        .issuer_name(by.subject if by else called)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=issuer is None, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signs.public_key()), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(signs, hashes.SHA256())
    )
    private = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return made.public_bytes(PEM), private


def test_tls_context_uses_its_own_certificates(monkeypatch, home, mock):
    """This must work even if the environment names a company CA, and a proxy that does not know this Engine."""
    authority = certificate("authority")
    server, client = certificate("engine", authority), certificate("client", authority)
    for name, content in {"ca": authority[0], "cert": server[0], "key": server[1], "other": certificate("other")[0]}.items():
        (home / f"{name}.pem").write_bytes(content)
    wants = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    wants.load_cert_chain(home / "cert.pem", home / "key.pem")
    wants.load_verify_locations(home / "ca.pem")
    wants.verify_mode = ssl.CERT_REQUIRED
    there = mock(wants)
    url = f"tcp://127.0.0.1:{there.server_port}"
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(home / "other.pem"))
    monkeypatch.setenv("HTTP_PROXY", "http://127.0.0.1:9")
    context(home / ".docker", "prod", url, current=True, ca=authority[0], cert=client[0], key=client[1])
    engine = Engine()
    assert engine.api.version()["Version"] == "mock" and str(engine.endpoint) == f"{url} (Docker's context prod)"
    engine.close()
    context(home / ".docker", "nobody", url, ca=authority[0])
    monkeypatch.setenv("DOCKER_CONTEXT", "nobody")
    with pytest.raises(SetupError, match=r"context nobody\): .*certificate"):
        Engine()
    context(home / ".docker", "stranger", url, ca=certificate("stranger")[0], cert=client[0], key=client[1])
    monkeypatch.setenv("DOCKER_CONTEXT", "stranger")
    with pytest.raises(SetupError, match=r"context stranger\): .*certificate verify failed"):
        Engine()


def test_plain_context_connects_and_unreachable_context_fails(monkeypatch, home, mock):
    there = mock()
    context(home / ".docker", "near", f"tcp://127.0.0.1:{there.server_port}")
    monkeypatch.setenv("DOCKER_CONTEXT", "near")  # without a config.json
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:9")
    engine = Engine()
    assert engine.host == "127.0.0.1" and there.asked == ["/version"]
    engine.close()
    context(home / ".docker", "far", "tcp://127.0.0.1:9")
    monkeypatch.setenv("DOCKER_CONTEXT", "far")
    with pytest.raises(SetupError, match=r"tcp://127.0.0.1:9 \(Docker's context far\): Connection refused(.|\n)*docker info"):
        Engine()


SSH = """#!/bin/sh
echo "$@" >> "$HOME/asked"
case "$*" in
  *" cat") exec python3 "$HOME/login.py" "$@" ;;
  *missing*) echo "bash: docker: command not found" >&2; exit 127 ;;
  *) exec python3 "$HOME/dial.py" ;;
esac
"""
LOGIN = """
import socket, sys
shared = socket.socket(socket.AF_UNIX); shared.bind(sys.argv[sys.argv.index("-S") + 1])
sys.stdin.read()
"""
DIAL = """
import os, socket, threading
far = socket.socket(socket.AF_UNIX); far.connect(os.environ["HOME"] + "/engine")
def forth():
    while data := os.read(0, 65536): far.sendall(data)
    far.shutdown(socket.SHUT_WR)
threading.Thread(target=forth, daemon=True).start()
while data := far.recv(65536): os.write(1, data)
"""


def test_an_engine_behind_ssh_is_reached_as_docker_does(monkeypatch, home):
    """`ssh` is replaced by a test script, and the remote side by a local socket."""
    (home / "bin").mkdir()
    (home / "bin" / "ssh").write_text(SSH)
    (home / "bin" / "ssh").chmod(0o755)
    (home / "bin" / "python3").symlink_to(sys.executable)
    (home / "dial.py").write_text(DIAL)
    (home / "login.py").write_text(LOGIN)
    monkeypatch.setenv("PATH", f"{home / 'bin'}:/usr/bin:/bin")
    server = serve(ThreadingUnixStreamServer(str(home / "engine"), FakeEngineHandler))
    try:
        monkeypatch.setenv("DOCKER_HOST", "ssh://me@db1:2222/run/user/7/docker.sock")
        engine = Engine()
        assert engine.host == "db1" and server.asked == ["/version"]
        engine.close()
        login, dial = (home / "asked").read_text().splitlines()
        assert login.startswith("-l me -p 2222 -T ") and login.endswith("-M -- db1 cat")
        assert dial.endswith("-- db1 docker --host unix:///run/user/7/docker.sock system dial-stdio")
        monkeypatch.setenv("DOCKER_HOST", "ssh://missing")
        with pytest.raises(SetupError, match="ssh://missing: ssh: bash: docker: command not found"):
            Engine()
    finally:
        server.shutdown()
        server.server_close()


def test_missing_ssh_program_is_reported(monkeypatch, home):
    monkeypatch.setenv("PATH", str(home))
    monkeypatch.setenv("DOCKER_HOST", "ssh://db1")
    with pytest.raises(SetupError, match="ssh is not on PATH"):
        Engine()
