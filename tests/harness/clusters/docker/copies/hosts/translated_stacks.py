"""Turns the services of a stack into the model of its copy."""

import json
from pathlib import Path

from splitbrain.harness.clusters.docker.copies.hosts.reading import choose_reading
from splitbrain.harness.clusters.docker.copies.project.long_syntax import normalize_model
from splitbrain.harness.core.protocols.copies import CopySource

SOURCE = CopySource(("/shop/compose.yaml",))


def make_model(services, **sections):
    model = json.loads(json.dumps({"name": "shop", "services": services, "volumes": {"data": {}}, **sections}))
    normalize_model(model, Path("/shop"))
    return model


def translate(services, hosts=0, read_as="stack", **sections):
    model = make_model(services, **sections)
    return model, choose_reading(model, CopySource(SOURCE.files, read_as=read_as, hosts=hosts), lambda: False).adapt(model)
