"""The fixture `splitbrain_compose` refuses a project that could change the data of the user's own."""

from pathlib import Path

import pytest

from splitbrain.harness.clusters.docker.copies.project.long_syntax import normalize_model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.testing import private_projects
from splitbrain.harness.testing.private_projects import PrivateProjects, find_shared_objects

SHARED = [
    ({"volumes": ["data:/data:rw"]}, {"volumes": {"data": {"name": "shop_data"}}}),
    ({}, {"volumes": {"unused": {"name": "archive"}}}),  # `down --volumes` removes it all the same
    ({"volumes": ["data:/data:rw"]}, {"volumes": {"data": {"external": True}}}),
    ({"volumes": ["data:/data:rw"]}, {"volumes": {"data": {"driver_opts": {"type": "none", "o": "bind", "device": "/srv"}}}}),
    ({"volumes": ["/shop/data:/data:rw"]}, {}),
    ({"volumes": ["/var/run/docker.sock:/var/run/docker.sock:ro"]}, {}),
    ({"volumes_from": ["container:db:rw"]}, {}),
    ({"network_mode": "host"}, {}),
    ({}, {"networks": {"default": {"name": "shop"}}}),
]


def make_model(service, sections):
    model = {"name": "shop-0a1b2c", "services": {"db": {"image": "redis", **service}}, **sections}
    normalize_model(model, Path("/shop"))
    return model


@pytest.mark.parametrize(("service", "sections"), SHARED)
def test_a_project_that_shares_data_is_refused_before_it_starts(tmp_path, monkeypatch, service, sections):
    monkeypatch.setattr(private_projects, "read_model", lambda *_: make_model(service, sections))
    monkeypatch.setattr(PrivateProjects, "_compose", lambda *_: pytest.fail("Compose was run"))
    (tmp_path / "compose.yaml").touch()
    projects = PrivateProjects()
    with pytest.raises(UsageError):
        projects.up(tmp_path / "compose.yaml")
    projects.down()


def test_own_volumes_read_only_mounts_and_ports_are_allowed():
    service = {"volumes": ["data:/data:rw", "/shop/conf:/conf:ro", "/cache"], "ports": ["6379:6379"]}
    volumes = {"data": {}, "logs": {"name": "shop-0a1b2c-logs"}, "fast": {"driver_opts": {"type": "tmpfs", "device": "tmpfs"}}}
    assert not list(find_shared_objects(make_model(service, {"volumes": volumes})))
