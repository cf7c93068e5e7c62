"""Which containers of a copy a reboot must bring back. No Engine is used."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker import restart_policies
from splitbrain.harness.clusters.docker.attach import SERVICE
from splitbrain.harness.core.protocols.target import Node


@pytest.fixture
def read_host(tmp_path, monkeypatch):
    """Return a function that describes a copy in which all these services run. `db` is the tested server."""

    def read(services, jobs=(), version="26.1.0"):
        def inspect_container(name):
            return {
                "Config": {"Labels": {SERVICE: name}},
                "Image": "",
                "HostConfig": {"RestartPolicy": {"Name": services[name].get("restart")}},
            }

        monkeypatch.setattr(restart_policies, "list_running_with_siblings", lambda engine, nodes: list(services))
        monkeypatch.setattr(restart_policies, "read_own_labels", lambda engine, labels, image: labels)
        file = tmp_path / "compose.json"
        file.write_text(json.dumps({"services": services}))
        api = SimpleNamespace(inspect_container=inspect_container, version=lambda: {"Version": version})
        engine = SimpleNamespace(api=api, is_podman=False, translate_errors=nullcontext)
        cluster = SimpleNamespace(nodes=[Node("n1", 0, "db", "db")], apart={}, entry_point=None)
        return restart_policies.read_host(engine, cluster, SimpleNamespace(file=file, jobs=jobs))

    return read


def test_an_optional_dependency_is_not_needed(read_host):
    app = {"restart": "always", "depends_on": {"queue": {}, "tracer": {"required": False}}}
    assert read_host({"db": {}, "app": app, "queue": {}, "tracer": {}}).list_needed() == ["db", "app", "queue"]


def test_a_job_is_left_out_with_its_policy(read_host):
    app = {"depends_on": {"migration": {"condition": "service_completed_successfully"}}}
    host = read_host({"db": {}, "app": app, "migration": {"restart": "on-failure"}, "seed": {"restart": "always"}}, jobs=("seed",))
    assert (list(host.containers), host.has_policies) == (["db", "app"], False)
