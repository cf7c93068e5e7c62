"""Runs beside an owner's keys on real Consul servers: watches, limits on connections and requests, and tokens."""

import contextlib
import json
import re
import socket
from types import SimpleNamespace

import pytest
import requests

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.targets.consul import preflight
from testkit.owner import beside_owner
from testkit.url_servers import wait_until
from tests.targets.loopback_nodes import needs_micromamba, start_nodes
from tests.targets.owners import assert_valid_run, attach, survey
from tests.targets.tls_servers import make_target

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_micromamba]
TOKEN = "0f0e0d0c-1111-4222-8333-management00"


@contextlib.contextmanager
def run_servers(folder, count, token="", **settings):
    """Yield the servers' addresses."""

    def configure(service):
        return service._replace(files={"consul.json": json.dumps(json.loads(service.files["consul.json"]) | settings)})

    with start_nodes(make_target("consul", token=token), count, folder, configure) as site:
        yield [site.address(node) for node in site.nodes]


def call(host, method, path, body=None):
    with requests.Session() as session:
        session.trust_env = False
        response = session.request(method, f"http://{host}:8500/v1/{path}", json=body, headers={"X-Consul-Token": TOKEN}, timeout=60)
    assert response.ok, response.text
    return response.text if "prometheus" in path else response.json()


def test_the_owners_keys_followers_and_writer_work_as_before(tmp_path):
    with run_servers(tmp_path, 2, limits={"http_max_conns_per_client": 12}) as hosts:
        first = hosts[0]
        call(first, "PUT", "kv/menu", 7)

        def read(host):
            return [int(key.removeprefix("orders/")) for key in call(host, "GET", "kv/?keys&stale") if key.startswith("orders/")]

        def snapshot():
            return [call(first, "GET", path) for path in ("kv/?keys&separator=/", "kv/menu", "session/list")]

        readers = {host: lambda host=host: read(host) for host in hosts}
        with beside_owner(lambda number: call(first, "PUT", f"kv/orders/{number}", number), readers, snapshot):
            assert_valid_run(tmp_path, "consul", f"consul://{first}", "--workload", "lock")


def test_watches_and_limits_are_reported_and_a_survey_writes_nothing(tmp_path):
    acl = {"enabled": True, "default_policy": "deny", "tokens": {"master": TOKEN, "agent": TOKEN}}
    watches = [{"type": "keyprefix", "prefix": "team/", "args": ["/bin/true"]}]
    limits, telemetry = {"http_max_conns_per_client": 30, "rpc_rate": 5000}, {"prometheus_retention_time": "1h"}
    with run_servers(tmp_path, 1, TOKEN, acl=acl, watches=watches, limits=limits, telemetry=telemetry) as (host,):

        def inspect(token=TOKEN):
            return survey("consul", f"consul://:{token}@{host}")

        def create_token(name, rules):
            call(host, "PUT", "acl/policy", {"Name": name, "Rules": 'key_prefix "" { policy = "write" }\n' + rules})
            return call(host, "PUT", "acl/token", {"Policies": [{"Name": name}]})["SecretID"]

        def count_writes():
            text = call(host, "GET", "agent/metrics?format=prometheus")
            return sum(map(int, re.findall(r"^consul_kvs_apply_count (\d+)", text, re.MULTILINE)))

        wait_until(lambda: call(host, "GET", "catalog/nodes"))
        assert "has 1 watch" in inspect().hidden[-1] and "5000 requests per second" in inspect().risk
        with contextlib.ExitStack() as connections:
            for _ in range(20):
                connections.enter_context(socket.create_connection((host, 8500)))
            assert 5 <= inspect().free_connections <= 10  # the watch has one too
        weak = inspect(token=create_token("keys", ""))
        assert "without agent:read" in weak.hidden[-1] and weak.free_connections is None
        assert "may not write sessions" in inspect(token=create_token("agent", 'agent_prefix "" { policy = "read" }')).warnings[0]
        assert count_writes() == 0
        call(host, "PUT", "kv/menu", 7)
        assert count_writes() == 1


def test_the_write_that_replaces_the_permission_query_changes_no_key(tmp_path, monkeypatch):
    with run_servers(tmp_path, 1) as (host,):
        call(host, "PUT", "kv/menu", 7)
        before = call(host, "GET", "kv/?recurse")
        monkeypatch.setattr(requests.Session, "post", lambda *arguments, **options: SimpleNamespace(status_code=404, text=""))
        assert not survey("consul", f"consul://{host}").trouble and call(host, "GET", "kv/?recurse") == before


@pytest.mark.parametrize(
    ("settings", "says"),
    [
        ({"RPCRateLimit": -1, "RequestLimitsMode": 2, "RequestLimitsReadRate": 1.79e308}, ""),
        ({"RequestLimitsMode": 2, "RequestLimitsWriteRate": 75.0}, "75 requests per second"),
        ({"RequestLimitsMode": 1, "RequestLimitsWriteRate": 75.0}, ""),
    ],
)
def test_shared_rate_limits_need_consent(settings, says):
    target, site = attach("consul", "consul://127.0.0.1")
    risk = preflight._add_settings(Survey(), target.access(site.nodes[0], site), settings).risk
    assert says in risk and bool(risk) == bool(says)
