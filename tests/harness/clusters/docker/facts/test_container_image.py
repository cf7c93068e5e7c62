"""A container is described although its image has got a new id, as after a second build with the containerd image store."""

from unittest.mock import MagicMock

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.facts import launches
from splitbrain.harness.core.protocols.site import Node

CONTAINER = {"Id": "1", "Image": "sha256:first", "Config": {"Image": "shop-db"}}


def read_commands(monkeypatch, images):
    def inspect_image(name):
        if name not in images:
            raise NotFound(name)
        return {"Config": {"Cmd": [images[name]]}}

    engine = MagicMock()
    engine.api.inspect_container.return_value, engine.api.inspect_image = CONTAINER, inspect_image
    monkeypatch.setattr(launches, "list_processes", lambda *_: [])
    monkeypatch.setattr(launches, "stat_path", lambda *_: {})
    return [launch.command for launch in launches.describe_launches(engine, [Node("n1", 0, "db", "db")]).nodes.values()]


def test_the_containers_own_image_counts_while_it_exists(monkeypatch):
    assert read_commands(monkeypatch, {"sha256:first": "own", "shop-db": "rebuilt"}) == [["own"]]


def test_its_name_counts_once_it_is_gone(monkeypatch):
    assert read_commands(monkeypatch, {"shop-db": "rebuilt"}) == [["rebuilt"]]


def test_without_either_the_node_is_left_out(monkeypatch):
    assert read_commands(monkeypatch, {}) == []
