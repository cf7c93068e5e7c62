"""The Consul target against a real agent on loopback, with ACLs and TLS: runs by URL, refusals, locks, and what is left."""

import asyncio
import contextlib
import json
import subprocess

import pytest

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.consul.connection import connect
from tests.harness.runs import splitbrain
from tests.targets.loopback_nodes import needs_micromamba, start_nodes, wait_until
from tests.targets.tls_servers import make_target

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_micromamba]

TOKEN = "0f0e0d0c-1111-4222-8333-management00"


@pytest.fixture(scope="module")
def agent(tmp_path_factory):
    """The library's client for a server that has one key, with its target, site, certificate and two weaker tokens."""
    folder, target = tmp_path_factory.mktemp("consul"), make_target("consul", token=TOKEN)
    request = (
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=consul -addext subjectAltName=DNS:server.dc1.consul -keyout key.pem -out cert.pem"
    )
    subprocess.run(["openssl", *request.split()], cwd=folder, check=True, capture_output=True)

    def add_acls_and_tls(service):
        settings = json.loads(service.files["consul.json"])
        settings["acl"] = {"enabled": True, "default_policy": "deny", "tokens": {"master": TOKEN, "agent": TOKEN}}
        settings |= {"cert_file": f"{folder}/cert.pem", "key_file": f"{folder}/key.pem", "ports": settings["ports"] | {"https": 8501}}
        return service._replace(files={"consul.json": json.dumps(settings)})

    with start_nodes(target, 1, folder, add_acls_and_tls) as site:
        agent = connect(target.access(site.nodes[0], site, 10.0))
        wait_until(lambda: agent.catalog.nodes()[1])
        agent.kv.put("signal", "green")
        agent.target, agent.site, agent.host, agent.ca = target, site, site.address(site.nodes[0]), str(folder / "cert.pem")
        agent.reader = create_token(agent, "reader", 'key_prefix "" { policy = "read" }')
        agent.team = create_token(agent, "team", 'key_prefix "team/" { policy = "write" }')
        yield agent


def create_token(agent, name, rules):
    agent.http.session.put(agent.http.uri("/v1/acl/policy"), json={"Name": name, "Rules": rules}).raise_for_status()
    return agent.http.session.put(agent.http.uri("/v1/acl/token"), json={"Policies": [{"Name": name}]}).json()["SecretID"]


def run_by_url(agent, folder, *words, rest="", token=TOKEN, **env):
    url, env = f"consul://{agent.host}{rest}", {"CONSUL_HTTP_TOKEN": token, **env}
    done = splitbrain("run", url, "--yes", "--rate", 200, "--healthy", 2, "--time-limit", 3, "--no-html", *words, cwd=folder, env=env)
    assert token not in done.stdout + done.stderr + "".join(path.read_text(errors="replace") for path in folder.rglob("*.*"))
    assert agent.kv.get("", keys=True)[1] == ["signal"] and not agent.session.list()[1]
    return done


def test_locks_over_tls_are_valid_and_leave_no_session(agent, tmp_path):
    tls = {"CONSUL_CACERT": agent.ca, "CONSUL_TLS_SERVER_NAME": "server.dc1.consul"}
    done = run_by_url(agent, tmp_path, "--workload", "lock", "-w", "use=true", rest="?tls=true", **tls)
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_token_for_one_folder_is_enough(agent, tmp_path):
    done = run_by_url(agent, tmp_path, rest="/team", token=agent.team)
    assert done.returncode == 0, done.stdout + done.stderr


def test_bad_input_is_refused_before_any_write(agent, tmp_path):
    for message, given in {
        "rejects the token": {"token": "guessed-token"},
        "does not let this token write to splitbrain/": {"token": agent.reader},
        "failed verification": {"rest": "?tls=true"},
        "mismatch": {"rest": "?tls=true", "CONSUL_CACERT": agent.ca},
    }.items():
        done = run_by_url(agent, tmp_path, **given)
        assert done.returncode == 254 and message in done.stderr, done.stderr


def test_a_client_whose_session_ended_has_lost_its_lock(agent):
    target, site = agent.target, agent.site
    first, second = (target.client(target.access(site.nodes[0], site, 10.0)) for _ in range(2))
    with contextlib.closing(first), contextlib.closing(second):
        first.open()
        second.open()
        assert first.acquire("lock") and not second.acquire("lock") and first.use("lock") == 1
        agent.session.destroy(first.session)
        assert second.acquire("lock") and not first.holds("lock")
        for operation in (first.use, first.release):
            with pytest.raises(Definite):
                operation("lock")
        first.renewed_at = -1e9
        assert second.use("lock") == 2 and not first.acquire("lock")
    assert asyncio.run(target.find_runs(site)) == ["abc123"] and asyncio.run(target.tidy(site, "abc123-")) == 2
    assert not agent.session.list()[1]


def test_separate_clusters_are_refused(agent, tmp_path):
    with start_nodes(agent.target, 1, tmp_path) as other:
        hosts = [agent.host, other.address(other.nodes[0])]
        both = {"nodes": [Node("n1", 0), Node("n2", 1)], "endpoint": lambda node, port: (hosts[node.index], port)}
        with pytest.raises(UsageError, match="different clusters"):
            asyncio.run(agent.target.survey(type(other)(**vars(other) | both)))
