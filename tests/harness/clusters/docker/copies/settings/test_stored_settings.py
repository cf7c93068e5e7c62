"""A copy says that it lacks the settings of a running original that no target can read."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.copies.isolation import original
from splitbrain.harness.core.protocols.copies import CopySource


@pytest.mark.parametrize(
    ("image", "state", "is_noted"), [("stolon", "running", True), ("stolon", "exited", False), ("postgres:16", "running", False)]
)
def test_only_a_running_database_with_such_settings_gets_the_note(image, state, is_noted):
    labels = {original.PROJECT: "shop", original.ONEOFF: "False", original.WORKING_DIR: "/shop", original.CONFIG_FILES: "/shop/a.yaml"}
    container = {"Id": "1", "Names": ["/db"], "Image": image, "State": state, "Labels": labels}
    api = SimpleNamespace(containers=lambda **_: [container], networks=list, volumes=lambda: {"Volumes": []})
    survey = original.survey_original(SimpleNamespace(api=api), {"name": "shop", "services": {}}, CopySource(("/shop/a.yaml",)))
    assert any("stolonctl update" in note for note in survey.notes) is is_noted
