"""Isolates a made-up project as for a copy, without Docker or Compose."""

import json
from pathlib import Path

from splitbrain.harness.clusters.docker.copies.isolation import host_files
from splitbrain.harness.clusters.docker.copies.isolation.isolation import NEVER_STARTED, isolate_model
from splitbrain.harness.clusters.docker.copies.project.long_syntax import normalize_model
from splitbrain.harness.core.protocols.copies import CopySource

POOL = {"ipam": {"config": [{"subnet": "192.0.2.0/24"}]}}


def isolate(services, without=(), survey=host_files.survey_paths, original=NEVER_STARTED, **sections):
    model = json.loads(json.dumps({"name": "shop", "services": services, **sections}))
    normalize_model(model, Path("/shop"))
    return isolate_model(model, CopySource(("/shop/compose.yaml",), without=tuple(without)), "abc123", survey, original)
