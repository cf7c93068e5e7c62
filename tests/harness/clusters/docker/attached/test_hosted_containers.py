"""Which containers of a copy a reboot must bring back. No Engine is used."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.attached import restart_policies
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.records.hosts import Hosting


@pytest.fixture
def read_host(tmp_path, monkeypatch):
    """Return a function that describes a copy in which all these services run. `db` is the tested server, and `seen` has further facts."""

    def read(services, jobs=(), version="26.1.0", **seen):
        def inspect_container(name):
            return {
                "Config": {"Labels": {SERVICE: name}},
                "Image": "",
                "HostConfig": {"RestartPolicy": {"Name": services[name].get("restart")}},
            }

        def inspect_containers(engine, nodes):
            facts = {node.name: {"processes": (("server",),), "ports": (8080,), **seen.get(node.name, {})} for node in nodes}
            return {name: Container(name=name, service=name, **each) for name, each in facts.items()}

        monkeypatch.setattr(restart_policies, "list_running_with_siblings", lambda engine, nodes: list(services))
        monkeypatch.setattr(restart_policies, "read_own_labels", lambda engine, labels, image: labels)
        monkeypatch.setattr(restart_policies, "inspect_containers", inspect_containers)
        file = tmp_path / "compose.json"
        file.write_text(json.dumps({"services": services}))
        api = SimpleNamespace(inspect_container=inspect_container, version=lambda: {"Version": version})
        engine = SimpleNamespace(api=api, is_podman=False, translate_errors=nullcontext)
        cluster = SimpleNamespace(nodes=[Node("n1", 0, "db", "db")], apart={}, entry_point=None)
        return restart_policies.read_host(engine, cluster, SimpleNamespace(file=file, jobs=jobs, hosting=Hosting()))

    return read


def test_an_optional_dependency_is_not_needed(read_host):
    app = {"restart": "always", "depends_on": {"db": {}, "queue": {}, "tracer": {"required": False}}}
    assert read_host({"db": {}, "app": app, "queue": {}, "tracer": {}}).list_needed() == ["db", "app", "queue"]


def test_a_service_with_a_policy_is_needed_even_if_it_does_not_use_the_store(read_host):
    assert read_host({"db": {}, "blog": {"restart": "on-failure"}}).list_needed() == ["db", "blog"]


@pytest.mark.parametrize("facts", [{"image": "jaegertracing/all-in-one"}, {"processes": (("sleep", "infinity"),), "ports": ()}])
def test_a_tool_or_an_idle_container_is_not_needed_as_a_dependency_either(read_host, facts):
    services = {"db": {"depends_on": {"other": {}}}, "app": {"depends_on": {"db": {}, "other": {}}}, "other": {}}
    assert read_host(services, other=facts).list_needed() == ["db", "app"]


def test_an_idle_container_whose_network_the_store_uses_is_needed(read_host):
    services = {"db": {"network_mode": "service:pod", "depends_on": {"pod": {}}}, "pod": {}}
    assert read_host(services, pod={"processes": (("sleep", "infinity"),), "ports": ()}).list_needed() == ["db", "pod"]


def test_an_application_whose_project_is_named_like_a_tool_is_needed(read_host):
    assert read_host({"db": {}, "app": {"depends_on": {"db": {}}}}, app={"image": "grafana-demo-app"}).list_needed() == ["db", "app"]


def test_a_job_is_left_out_with_its_policy(read_host):
    app = {"depends_on": {"migration": {"condition": "service_completed_successfully"}}}
    host = read_host({"db": {}, "app": app, "migration": {"restart": "on-failure"}, "seed": {"restart": "always"}}, jobs=("seed",))
    assert list(host.containers) == ["db", "app"]


@pytest.mark.parametrize(
    ("settings", "facts"),
    [
        ({"depends_on": {"db": {}}}, {}),
        ({"depends_on": {"db": {}}, "restart": "no"}, {}),  # it listens, so it is no job
        ({"links": ["db:database"]}, {}),
        ({}, {"calls": ("db",)}),
        ({}, {"env": {"DATABASE_URL": "postgresql://me:secret@db/shop"}}),
        ({}, {"command": ("worker", "-h", "db"), "ports": ()}),
        ({}, {"processes": (("haproxy",),), "files": {"/haproxy.cfg": "server one db:5432 check"}}),
        ({"depends_on": {"db": {}}}, {"processes": (("sh", "loop.sh"), ("sleep", "5")), "ports": ()}),
    ],
)
def test_what_depends_on_the_store_is_needed_with_its_front(read_host, settings, facts):
    services = {"db": {}, "app": settings, "nginx": {"depends_on": {"app": {}}}, "blog": {}}
    assert read_host(services, app=facts).list_needed() == ["db", "app", "nginx"]


@pytest.mark.parametrize(
    ("settings", "facts"),
    [
        ({}, {"image": "prometheuscommunity/postgres-exporter"}),
        ({}, {"image": "mongo-express"}),
        ({}, {"image": "prodrigestivill/postgres-backup-local"}),
        ({}, {"image": "grafana/alloy"}),
        ({}, {"image": "dbeaver/cloudbeaver"}),
        ({}, {"image": "woblerr/pgbackrest"}),
        ({}, {"processes": (("flower",),)}),
        ({}, {"processes": (("sleep", "infinity"),), "ports": ()}),
        ({"restart": "no"}, {"processes": (("python", "seed.py"),), "ports": ()}),
    ],
)
def test_a_tool_or_a_job_is_not_needed_nor_is_its_front(read_host, settings, facts):
    services = {"db": {}, "other": {"depends_on": {"db": {}}, **settings}, "nginx": {"depends_on": {"other": {}}}}
    assert read_host(services, other=facts).list_needed() == ["db"]
