"""Records the launches of containers that exist only as a description."""

from unittest.mock import MagicMock

import msgspec
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.facts import launches
from splitbrain.harness.core.protocols.site import Node

CREATED = "2027-01-02T00:00:00Z"


def record_launches(monkeypatch, nodes, processes, files, modified=CREATED):
    """Return the fields of the event for these nodes. Each is a service of that name, and has these processes and files."""

    def stat_path(engine, container, path):
        if path not in files:
            raise NotFound(path)
        return {"mtime": modified}

    engine = MagicMock()
    engine.api.inspect_container.return_value = {
        "Id": "1",
        "Image": "1",
        "Created": CREATED,
        "Config": {"Image": "db", "WorkingDir": "/srv"},
    }
    engine.api.inspect_image.return_value = {}
    monkeypatch.setattr(launches, "stat_path", stat_path)
    monkeypatch.setattr(launches, "list_processes", lambda *_: processes)
    monkeypatch.setattr(launches, "read_small_file", lambda engine, container, path, limit: files.get(path))
    event = launches.describe_launches(engine, [Node(name, at, name, name) for at, name in enumerate(nodes)])
    return {"nodes": msgspec.to_builtins(event.nodes)}
