"""The S3 target without a store: its error table against a scripted server, its URLs, and detection."""

import contextlib
import json
import os
import socket

import pytest

from splitbrain.harness.core.decisions.target_loading import create_target_for_urls
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.s3 import S3
from tests.targets.loopback_nodes import scripted_server
from tests.targets.tls_servers import NODE, make_site, make_target

ENDPOINT = "http://127.0.0.1:8333"  # only parsed
STORED = (200, '[1, "nonce"]')


def error(status, code):
    return status, f"<Error><Code>{code}</Code><Message>no</Message></Error>"


@pytest.fixture(autouse=True)
def no_aws_settings(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")


@contextlib.contextmanager
def open_client(port, **options):
    target = make_target("s3", **options)
    with contextlib.closing(target.client(target.access(NODE, make_site(port)))) as client:
        client.open()
        yield client


@pytest.mark.parametrize(
    ("answer", "outcome"),
    [
        (error(412, "PreconditionFailed"), Definite),
        (error(409, "ConditionalRequestConflict"), Definite),
        (error(404, "NoSuchKey"), Definite),
        (error(500, "InternalError"), Indefinite),
        (error(503, "SlowDown"), Indefinite),
        (error(400, "RequestTimeout"), Indefinite),
        ((502, "<html>a proxy"), Indefinite),
        (None, Indefinite),
    ],
)
def test_a_conditional_write_is_sent_once_and_fails_only_if_refused(answer, outcome, monkeypatch):
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "5")
    with scripted_server(STORED, answer) as (port, requests), open_client(port) as client, pytest.raises(outcome):
        client.cas("r1-k", 1, 2)
    assert [each.method for each in requests] == ["GET", "PUT"] and requests[1].headers["If-Match"] == '"1"'


def test_a_conditional_write_whose_read_fails_is_not_sent():
    with scripted_server(error(500, "InternalError")) as (port, requests), open_client(port) as client, pytest.raises(Definite):
        client.cas("r1-k", 1, 2)
    assert [each.method for each in requests] == ["GET"]


def test_a_missing_object_is_created_only_if_it_is_still_missing():
    with scripted_server(error(404, "NoSuchKey"), (200, "")) as (port, requests), open_client(port) as client:
        assert client.cas("r1-k", None, 1) is True
    assert (requests[1].path, requests[1].headers["If-None-Match"]) == ("/splitbrain-r1/splitbrain-r1-k", "*")


@pytest.mark.parametrize("answer", [error(404, "NoSuchBucket"), (404, "")])
def test_only_a_missing_key_is_read_as_no_value(answer):
    with scripted_server(answer) as (port, _), open_client(port) as client, pytest.raises(Definite):
        client.read("r1-k")


def test_a_refused_connection_is_definite():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with open_client(closed.getsockname()[1]) as client, pytest.raises(client.errors.definite):
            client.write("r1-k", 1)


def test_a_container_never_gets_the_users_own_keys(monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "mine")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "my-secret")
    monkeypatch.setenv("AWS_SESSION_TOKEN", "my-token")
    monkeypatch.setenv("AWS_PROFILE", "missing")
    with scripted_server(STORED) as (port, requests):
        for options in ({}, {"user": "app", "password": "secret"}):
            with open_client(port, **options) as client:
                assert client.read("r1-k") == 1
    assert "Authorization" not in requests[0].headers and "Credential=app/" in requests[1].headers["Authorization"]
    assert not any("X-Amz-Security-Token" in each.headers for each in requests)


def test_url_takes_its_settings_from_the_aws_profile(tmp_path):
    (tmp_path / "config").write_text("[profile shop]\nregion = eu-west-1\nendpoint_url = https://store.example\n")
    (tmp_path / "credentials").write_text("[shop]\naws_access_key_id = app\naws_secret_access_key = hidden\n")
    target = create_target_for_urls(S3, {}, ["s3://pictures/tmp/tests?profile=shop"])
    assert [server.label for server in target.run_facts.servers] == ["store.example:443"]
    expected = {"bucket": "pictures", "region": "eu-west-1", "user": "app", "password": "hidden", "verify": "full"}
    assert expected.items() <= target.opt.items()
    assert target.list_writes("abc123-") == ["small objects named tmp/tests/splitbrain-abc123-… in the bucket pictures"]


def test_url_without_keys_asks_no_metadata_service(monkeypatch):
    with scripted_server((404, "")) as (port, requests):
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", f"http://127.0.0.1:{port}/")
        monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"http://127.0.0.1:{port}/")
        monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
        target = create_target_for_urls(S3, {"endpoint": ENDPOINT}, ["s3://pictures"])
    assert not requests and not target.opt["user"]


@pytest.mark.parametrize(
    ("url", "endpoint", "message"),
    [
        ("s3://pictures", "", "no endpoint is given"),
        ("s3://localhost:9000/pictures", ENDPOINT, "names a bucket"),
        ("s3://", ENDPOINT, "names a bucket"),
        ("s3://pictures", "127.0.0.1:9000", "not of the form"),
        ("s3://pictures", f"{ENDPOINT}/pictures", "not of the form"),
        ("s3://pictures?profile=missing", ENDPOINT, "AWS configuration cannot be used"),
        ("s3://pictures?region=no%20such", ENDPOINT, "region"),
        ("s3://pictures?acl=public", ENDPOINT, "not supported"),
    ],
)
def test_bad_urls_are_refused(url, endpoint, message):
    with pytest.raises(UsageError, match=message):
        create_target_for_urls(S3, {"endpoint": endpoint}, [url])


def detect(command, files=None, **env):
    return S3.recognise(Container(name="store", processes=(tuple(command.split()),), env=env, files=files or {}))


@pytest.mark.parametrize(
    ("command", "role", "port"),
    [
        ("/usr/bin/weed -logtostderr=true server -dir=/data -s3", "server", 8333),
        ("weed server --s3 -s3.port 9000", "server", 9000),
        ("weed mini -dir=/data", "server", 8333),
        ("weed filer -s3 -port=8889", "filer", 8333),
        ("weed s3 -filer=filer:8888 -port=80", "gateway", 80),
        ("weed master -ip=s3", "master", None),
        ("weed volume -port=8081", "volume", None),
        ("minio server /data --console-address :9001", "server", 9000),
        ("minio server --address :9900 /data", "server", 9900),
    ],
)
def test_roles_and_ports_are_detected(command, role, port):
    instance = detect(command)
    assert (instance.role, instance.serves, instance.ports.get("client")) == (role, port is not None, port)


def test_keys_are_detected():
    identities = [
        {"name": "anonymous", "actions": ["Read"]},
        {"credentials": [{"accessKey": "r", "secretKey": "1"}], "actions": ["Read", "List"]},
        {"credentials": [{"accessKey": "a", "secretKey": "2"}], "actions": ["Admin"]},
    ]
    command = "weed server -s3 -s3.config=/s3.json"
    assert detect(command, {"/s3.json": json.dumps({"identities": identities})}).options == {"user": "a", "password": "2"}
    assert detect(command, {"/s3.json": "[1"}, AWS_ACCESS_KEY_ID="k", AWS_SECRET_ACCESS_KEY="s").options == {"user": "k", "password": "s"}
    assert detect("minio server /data", MINIO_ROOT_USER="u", MINIO_ROOT_PASSWORD="p").options == {"user": "u", "password": "p"}
    assert detect("minio server /data").options["user"] == "minioadmin"
    assert detect("weed mount -dir=/mnt") is None and detect("nginx") is None


def test_default_runs_race_conditional_writes_and_list_under_load():
    assert set_up(Plan("s3")).options.items() >= {"cas": True, "create": True}.items()
    assert set_up(Plan("s3", workload="set")).options["reads"] > 0
    assert set_up(Plan("s3", workload_options={"cas": False})).options["cas"] is False
    assert set_up(Plan("s3", consistency="sequential")).options["cas"] is False


@pytest.mark.parametrize(("answer", "is_full"), [((200, ""), False), (error(507, "XMinioStorageFull"), True)])
async def test_only_the_stores_own_answer_shows_a_full_disk(answer, is_full):
    target = make_target("s3")
    with scripted_server(answer) as (port, requests):
        complaint = await target.full_disk_actions().press(target.access(NODE, make_site(port)))
    assert bool(complaint) is is_full
    assert [each.path for each in requests] == ["/splitbrain-r1/splitbrain-r1-ballast"]  # the clean-up finds it by this prefix
