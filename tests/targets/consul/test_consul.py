"""The Consul target without an agent: its error table against a scripted server, its URLs, and detection."""

import contextlib
import json
import os
import socket

import pytest

from splitbrain.harness.core.decisions.target_loading import create_target_for_urls
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.targets.consul import Consul
from tests.targets.loopback_nodes import scripted_server
from tests.targets.tls_servers import NODE, make_site, make_target

STORED = (200, '[{"Value": "MQ==", "ModifyIndex": 7}]')


@pytest.fixture(autouse=True)
def no_consul_settings(monkeypatch):
    for name in [name for name in os.environ if name.startswith("CONSUL_")]:
        monkeypatch.delenv(name)


@contextlib.contextmanager
def open_client(port, **options):
    target = make_target("consul", **options)
    with contextlib.closing(target.client(target.access(NODE, make_site(port)))) as client:
        client.open()
        yield client


@pytest.mark.parametrize(
    ("answer", "outcome"),
    [
        ((200, "false"), Definite),
        ((403, "Permission denied"), Definite),
        ((500, "No cluster leader"), Indefinite),
        ((500, "leadership lost while committing log"), Indefinite),
        ((404, ""), Indefinite),
        ((200, "<html>"), Indefinite),
        (None, Indefinite),
    ],
)
def test_a_conditional_write_is_sent_once_and_fails_only_if_refused(answer, outcome):
    with scripted_server(STORED, answer) as (port, requests), open_client(port, reads="stale") as client, pytest.raises(outcome):
        client.cas("r1-k", 1, 2)
    assert [each.path for each in requests] == ["/v1/kv/splitbrain/r1/k?consistent=1", "/v1/kv/splitbrain/r1/k?cas=7"]


@pytest.mark.parametrize(
    ("operation", "path"),
    [(lambda client: client.cas("k", 1, 2), "kv/splitbrain/r1/k?consistent=1"), (lambda client: client.acquire("k"), "session/create")],
)
def test_an_operation_that_ends_before_its_write_fails(operation, path):
    with scripted_server(None) as (port, requests), open_client(port) as client, pytest.raises(Definite):
        operation(client)
    assert [each.path for each in requests] == [f"/v1/{path}"]


def test_a_refused_connection_is_definite():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with open_client(closed.getsockname()[1]) as client, pytest.raises(client.errors.definite):
            client.write("k", 1)


def test_a_container_never_gets_the_users_own_token(monkeypatch):
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "mine")
    with scripted_server(STORED) as (port, requests):
        for options in ({}, {"token": "theirs", "reads": "stale"}):
            with open_client(port, **options) as client:
                assert client.read("k") == 1
    assert [(each.headers["X-Consul-Token"], each.path.rpartition("?")[2]) for each in requests] == [
        (None, "consistent=1"),
        ("theirs", "stale=1"),
    ]


def test_url_takes_the_token_from_itself_or_the_environment(monkeypatch, tmp_path):
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "from-variable")
    target = create_target_for_urls(Consul, {}, ["consul://a,b:8600/team/"])
    assert [server.label for server in target.run_facts.servers] == ["a:8500", "b:8600"] and target.opt["token"] == "from-variable"
    assert target.list_writes("abc123-")[0] == "keys below team/splitbrain/abc123/"
    assert create_target_for_urls(Consul, {}, ["consul://:from-url@a"]).opt["token"] == "from-url"
    (tmp_path / "token").write_text("from-file\n")
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(tmp_path / "token"))
    target = create_target_for_urls(Consul, {}, ["consul://a?tls=true"])
    assert (target.opt["token"], target.opt["verify"], target.run_facts.servers[0].port) == ("from-file", "full", 8501)


@pytest.mark.parametrize("url", ["consul://user:pw@a", "consul://a?tls=maybe", "consul://a?dc=west", "consul://:two%0Alines@a"])
def test_bad_urls_are_refused(url):
    with pytest.raises(UsageError):
        create_target_for_urls(Consul, {}, [url])


def detect(command, files=None, **env):
    return Consul.recognise(Container(name="consul", processes=(tuple(command.split()),), env=env, files=files or {}))


def test_agents_are_detected_with_their_port_and_token():
    assert detect("consul agent -dev").ports == {"client": 8500}
    assert detect("/opt/bitnami/consul/bin/consul agent -http-port 8600").ports == {"client": 8600}
    local = '{"acl": {"tokens": {"agent": "weak", "initial_management": "strong"}}, "addresses": {"http": "0.0.0.0"}}'
    instance = detect("consul agent", CONSUL_LOCAL_CONFIG=local, CONSUL_HTTP_TOKEN="weak")
    assert (instance.ports, instance.options) == ({"client": 8500}, {"token": "strong"})
    instance = detect("consul agent -config-file=/a.hcl", {"/a.hcl": "ports {\n http = -1\n https = 8501\n}"})
    assert (instance.ports, instance.options["tls"]) == ({"client": 8501}, True)
    assert detect("consul connect proxy") is None and detect("consul-template") is None


@pytest.mark.parametrize(
    ("sessions", "may_read", "is_endangered"),
    [([], True, False), (["splitbrain/r0/"], True, False), (["splitbrain/r0/", "billing-leader"], True, True), ([], False, True)],
)
async def test_a_failover_endangers_the_sessions_of_others_also_if_the_token_hides_them(sessions, may_read, is_endangered):
    server = "127.0.0.1:8300"
    about = {"Config": {"Server": True, "NodeName": "n1", "Version": "1.16.0"}, "DebugConfig": {}, "Stats": {"consul": {"leader": "true"}}}
    may_write, keys, listed = [{"Allow": True}] * 2, [], [{"Name": name} for name in sessions]
    answers = [about, server, may_write, keys, [server], listed, [{"Allow": may_read}]]
    with scripted_server(*((200, json.dumps(answer)) for answer in answers)) as (port, _):
        survey = await make_target("consul").survey(make_site(port))
    assert bool(survey.endangered_by.get(Consequence.ISOLATES_NODE)) is is_endangered
    assert bool(survey.endangered_by.get(Consequence.ENDS_PROCESS)) is is_endangered
