"""Runs beside an owner's keys on real etcd members: history, watchers, the quota, learners and Kubernetes' own etcd."""

import asyncio
import base64
import contextlib
import subprocess

import pytest
import requests

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.targets.etcd import attached
from testkit.owner import beside_owner
from testkit.url_servers import wait_until
from tests.targets.loopback_nodes import start_nodes
from tests.targets.owners import assert_valid_run, attach, survey
from tests.targets.tls_servers import make_target

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing]
EVERYTHING = {"key": "AA==", "range_end": "AA=="}


@contextlib.contextmanager
def run_members(folder, count, *flags):
    """Yield the members' site, with their URLs."""
    with start_nodes(make_target("etcd"), count, folder, lambda service: service._replace(argv=[*service.argv, *flags])) as site:
        site.urls = [f"etcd://{site.address(node)}:2379" for node in site.nodes]
        yield site


def post(url, method, body, **options):
    with requests.Session() as session:
        session.trust_env = False
        return session.post(f"{url.replace('etcd://', 'http://')}/v3/{method}", json=body, timeout=60, **options)


def call(url, method, body):
    response = post(url, method, body)
    assert response.ok, response.text
    return response.json()


def put(url, key):
    return int(call(url, "kv/put", {"key": base64.b64encode(key.encode()).decode()})["header"]["revision"])


def list_keys(url, **options):
    return [base64.b64decode(pair["key"]).decode() for pair in call(url, "kv/range", {**EVERYTHING, **options}).get("kvs", ())]


def test_the_owners_keys_history_followers_and_writer_work_as_before(tmp_path):
    with run_members(tmp_path, 3) as site:
        first = site.urls[0]
        revision = put(first, "menu")

        def read(url):
            return [int(key.removeprefix("orders/")) for key in list_keys(url, serializable=True) if key.startswith("orders/")]

        def snapshot():
            others = [key for key in list_keys(first) if not key.startswith("orders/")]
            return others, list_keys(first, revision=revision), call(first, "maintenance/alarm", {}).get("alarms")

        with beside_owner(lambda number: put(first, f"orders/{number}"), {url: lambda url=url: read(url) for url in site.urls}, snapshot):
            assert_valid_run(tmp_path, "etcd", *site.urls)


def test_a_survey_proposes_nothing_and_names_history_watchers_and_kubernetes(tmp_path):
    with run_members(tmp_path, 1) as site:
        (url,) = site.urls
        revision = put(url, "menu")
        index = call(url, "maintenance/status", {})["raftIndex"]
        found = survey("etcd", url)
        assert "never been compacted" in found.reaches[0] and not found.hidden and not found.unsafe
        assert call(url, "maintenance/status", {})["raftIndex"] == index
        call(url, "kv/compaction", {"revision": revision})
        with post(url, "watch", {"create_request": EVERYTHING}, stream=True):
            assert "it has 1 watcher" in wait_until(lambda: survey("etcd", url).hidden)[0] and not survey("etcd", url).reaches
        put(url, "/registry/namespaces/kube-system")
        assert "Kubernetes" in survey("etcd", url).unsafe


def test_a_learner_is_refused(tmp_path):
    with run_members(tmp_path, 1) as site:
        voter = site.address(site.nodes[0])
        host = f"{voter}0"
        wait_until(lambda: post(site.urls[0], "cluster/member/add", {"peerURLs": [f"http://{host}:2380"], "isLearner": True}).ok)
        flags = {"name": "n2", "initial-cluster": f"n1=http://{voter}:2380,n2=http://{host}:2380", "initial-cluster-state": "existing"}
        flags |= dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), f"http://{host}:2380")
        flags |= dict.fromkeys(("listen-client-urls", "advertise-client-urls"), f"http://{host}:2379")
        command = [site.program("etcd"), *(f"--{name}={value}" for name, value in flags.items())]
        with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.DEVNULL) as learner:
            try:
                wait_until(lambda: all(member.get("clientURLs") for member in call(site.urls[0], "cluster/member/list", {})["members"]))
                with pytest.raises(UsageError, match="is a learner"):
                    survey("etcd", site.urls[0], f"etcd://{host}:2379")
            finally:
                learner.kill()


def test_writes_stop_before_the_quota_raises_an_alarm(tmp_path):
    async def write_forever(client):
        while True:
            await client.write("abc123-k", "x" * 8000)

    async def fill(url):
        target, site = attach("etcd", url)
        access = target.access(site.nodes[0], site, 30)
        with contextlib.closing(target.client(access)) as client, pytest.raises(Definite, match="close to its quota"):
            await write_forever(client)
        return await target.figures(access), await attached.delete_run_keys(site, target.opt, "abc123-")

    with run_members(tmp_path, 1, f"--quota-backend-bytes={16 << 20}") as site:
        figures, removed = asyncio.run(fill(site.urls[0]))
        assert "stopped writing" in figures["warning"] and removed == 1
        assert put(site.urls[0], "menu") and not call(site.urls[0], "maintenance/alarm", {}).get("alarms")
