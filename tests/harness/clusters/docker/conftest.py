"""Fixtures for the tests of Docker clusters."""

import contextlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.network import endpoints as docker_endpoints
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints


@pytest.fixture
def endpoints(monkeypatch, request):
    monkeypatch.setattr(docker_endpoints, "is_started_here", lambda snapshot: True)
    monkeypatch.setattr(docker_endpoints, "is_routed_to_bridge", lambda snapshot: True)
    engine = SimpleNamespace(hides_addresses=False, translate_errors=contextlib.nullcontext)
    with contextlib.closing(Endpoints(engine, "run", 0, **getattr(request, "param", {}))) as endpoints:
        yield endpoints
