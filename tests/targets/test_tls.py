"""TLS and client certificates: what each target reports about a server that requires them, and that the suggested options work."""

import asyncio
import contextlib
import json
import socket
import ssl
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.rabbitmq.connection import _AbortableTransport
from splitbrain.targets.sql.tls import explain_tls_error
from splitbrain.targets.tls import build_context
from splitbrain.targets.zookeeper import topology
from testkit.programs import require_program
from tests.targets.tls_servers import NODE, get_refusal, make_site, make_target, real_server, write_and_read

pytestmark = pytest.mark.cluster
DIRECT_TLS_TARGETS = ("etcd", "redis", "rabbitmq", "zookeeper")


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    """File name -> path. The certificates `server` and `client` are signed by `ca`; `stranger` is self-signed."""
    folder = tmp_path_factory.mktemp("pki")
    signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:false"]
    for name, more in {"ca": [], "server": signed, "client": signed, "stranger": []}.items():
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        command = ["openssl", "req", "-x509", *key, "-subj", f"/O={name}", "-out", f"{name}.crt", *more]
        subprocess.run(command, cwd=folder, check=True, capture_output=True)
    encrypt = ["openssl", "pkey", "-in", "client.key", "-aes128", "-passout", "pass:secret", "-out", "locked.key"]
    subprocess.run(encrypt, cwd=folder, check=True)
    return {path.name: str(path) for path in folder.iterdir()}


def certificate(pki, name="client"):
    return {"cert": pki[f"{name}.crt"], "key": pki[f"{name}.key"]}


@contextlib.asynccontextmanager
async def tls_server(pki, wants_certificate, answer=b"", version=ssl.TLSVersion.TLSv1_3):
    """Run a server that sends TLS alerts, as real ones do and asyncio's does not. Yield its site and the certificates that it saw."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki["server.crt"], pki["server.key"])
    context.load_verify_locations(pki["ca.crt"])
    context.verify_mode, context.maximum_version = ssl.CERT_REQUIRED if wants_certificate else ssl.CERT_NONE, version
    seen = []

    def serve(listener):
        with contextlib.suppress(OSError):
            while True:
                with context.wrap_socket(listener.accept()[0], server_side=True, do_handshake_on_connect=False) as connection:
                    connection.settimeout(5)
                    with contextlib.suppress(OSError):
                        connection.do_handshake()
                        seen.append(connection.getpeercert())
                        connection.recv(4096)
                        connection.sendall(answer)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        serving = asyncio.ensure_future(asyncio.to_thread(serve, listener))
        try:
            yield make_site(listener.getsockname()[1]), seen
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            await serving


@pytest.mark.slow
@pytest.mark.parametrize("name", DIRECT_TLS_TARGETS)
async def test_tls_only_port_is_reported_with_hint(name, pki):
    async with tls_server(pki, wants_certificate=False) as (site, _):
        error = await get_refusal(name, site)
        with pytest.raises(UsageError, match="only TLS"):  # a run with a named target says it at once, too
            await make_target(name).preflight(site)
    assert (error.seen, error.way_out) == ("shop-db-1 accepts only TLS connections", "add -o tls=true")


@pytest.mark.slow
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("name", DIRECT_TLS_TARGETS)
async def test_required_client_certificate_is_reported_and_then_presented(name, version, pki):
    async with tls_server(pki, True, version=version) as (site, seen):
        for options in ({}, {"tls": True}):
            error = await get_refusal(name, site, **options)
            assert error.seen == "shop-db-1 requires a client certificate" and "-o cert=FILE -o key=FILE" in error.way_out
        assert not seen
        with pytest.raises(SetupError, match="does not answer"):  # this server speaks no protocol
            await make_target(name, **certificate(pki), ca=pki["ca.crt"]).survey(site)
    assert len(seen) >= 2 and seen[0]["subject"] == ((("organizationName", "client"),),)  # the client's own, then the probe's


async def test_rabbitmq_client_can_abort_a_connection_that_its_library_has_closed(pki):
    transport = _AbortableTransport(build_context({"tls": True}))
    async with tls_server(pki, wants_certificate=False) as (site, _):
        host, port = Access(NODE, site, {}, 1.0).endpoint(5671)
        reader, writer = await transport.create(SimpleNamespace(host=host, port=port))
        own_socket = writer.get_extra_info("socket")
        writer.write(b"AMQP")
        await reader.read()  # until the server hangs up
        writer.close()
        writer.close()
        transport.abort()
    assert own_socket.fileno() == -1


async def test_certificate_of_other_ca_is_reported_on_either_side(pki):
    async with tls_server(pki, True) as (site, _):
        assert "rejects the client certificate" in (await get_refusal("etcd", site, **certificate(pki, "stranger"))).seen
        assert "failed verification with ca=" in (await get_refusal("etcd", site, **certificate(pki), ca=pki["stranger.crt"])).seen


@pytest.mark.slow
async def test_zookeepers_status_and_sessions_use_the_certificate(pki):
    async with tls_server(pki, True, b"Zookeeper version: 3.9.3-x\nMode: leader\n") as (site, seen):
        access = Access(NODE, site, make_target("zookeeper", **certificate(pki)).opt, 1.0)
        assert await topology.read_status(access) == topology.ServerStatus("leader", "3.9.3")
        with pytest.raises(Exception, match="not sent"):
            async with topology.connect(access):
                pass
    assert len(seen) >= 2


@pytest.mark.parametrize(
    ("files", "says"),
    [
        ({"cert": "missing.crt"}, "missing.crt does not exist"),
        ({"key": "client.key"}, "requires the option cert"),
        ({"cert": "client.crt"}, "matching key"),
        ({"cert": "client.crt", "key": "server.key"}, "matching key"),
        ({"cert": "client.crt", "key": "locked.key"}, "is encrypted"),
        ({"ca": "client.key"}, "is not a PEM certificate"),
    ],
)
@pytest.mark.parametrize("name", [*DIRECT_TLS_TARGETS, "nats"])
def test_a_wrong_file_is_refused_before_anything_runs(name, files, says, pki):
    with pytest.raises(UsageError, match=says):
        make_target(name, **{option: pki.get(file, file) for option, file in files.items()})


async def test_redis_with_client_certificates(pki, tmp_path):
    files = ["--tls-cert-file", pki["server.crt"], "--tls-key-file", pki["server.key"], "--tls-ca-cert-file", pki["ca.crt"]]
    common = [require_program("redis-server"), "--bind", "127.0.0.1", "--dir", str(tmp_path)]
    async with real_server(lambda port: [*common, "--port", "0", "--tls-port", str(port), *files]) as site:
        assert "requires a client certificate" in (await get_refusal("redis", site)).seen
        await write_and_read("redis", site, **certificate(pki), ca=pki["ca.crt"])


async def test_nats_with_client_certificates(pki, tmp_path):
    files = {"cert_file": pki["server.crt"], "key_file": pki["server.key"], "ca_file": pki["ca.crt"], "verify": True}
    (tmp_path / "nats.conf").write_text(json.dumps({"jetstream": {"store_dir": str(tmp_path)}, "tls": files}))
    common = [str(Path(sys.executable).with_name("nats-server")), "-c", str(tmp_path / "nats.conf"), "-a", "127.0.0.1"]
    async with real_server(lambda port: [*common, "-p", str(port)]) as site:
        assert "requires a client certificate" in (await get_refusal("nats", site)).seen
        assert "rejects the client certificate" in (await get_refusal("nats", site, **certificate(pki, "stranger"))).seen
        await write_and_read("nats", site, **certificate(pki), ca=pki["ca.crt"])


def test_mariadb_closing_before_the_login_is_written_names_the_client_certificate(tmp_path):
    (tmp_path / "client.pem").touch()
    error = OSError("2006 MySQL server has gone away (SSLEOFError(8, 'EOF occurred in violation of protocol (_ssl.c:2427)'))")
    assert "rejects the client certificate" in str(explain_tls_error("n1", error, {"cert": str(tmp_path / "client.pem")}))
    assert explain_tls_error("n1", error, {}) is None
