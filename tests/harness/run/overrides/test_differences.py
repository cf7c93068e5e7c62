"""The comparison of two resolved projects, without Compose. test_comparison.py has real Compose resolve them."""

from pathlib import Path

import pytest
import yaml

from splitbrain.harness.core.verdicts.fixes import Change
from splitbrain.harness.run.overrides import draft, project
from testkit.harness.copies import write_compose
from tests.harness.run.overrides.made_up_parts import SYNC, go_without_compose, make_part, write

COMMAND = ["redis-server", "--dir", "/data"]
FIXED = {"command": [*COMMAND, "--appendfsync", "always"]}
NEW_VOLUME = {"volumes": [{"type": "volume", "source": "db-data-fix", "target": "/data"}]}
VOLUME_CHANGE = Change("volume", ("/data",))


@pytest.mark.parametrize(
    ("change", "before", "after", "is_offered"),
    [
        (SYNC, {}, FIXED, True),
        (SYNC, {}, {}, False),
        (SYNC, {}, {"command": ["redis-server", "--dir", "/other", "--appendfsync", "always"]}, False),
        (SYNC, {"environment": {"PASSWORD": "a"}}, FIXED | {"environment": {"PASSWORD": ""}}, False),
        (SYNC, NEW_VOLUME, FIXED | {"volumes": []}, False),
        (VOLUME_CHANGE, {"volumes": [{"type": "volume", "target": "/data"}]}, NEW_VOLUME, True),
        (VOLUME_CHANGE, {"volumes": [{"type": "volume", "source": "old", "target": "/data"}]}, NEW_VOLUME, False),
    ],
)
def test_a_fix_is_offered_only_if_the_project_differs_as_intended(tmp_path, monkeypatch, change, before, after, is_offered):
    def resolve(compose, source):
        service = {"command": COMMAND} | before
        if len(source.files) > 1:
            lock = yaml.safe_load(Path(source.files[1]).read_text())["services"]["db"]["volumes"][-1]
            service |= after
            service["volumes"] = [*service.get("volumes", ()), lock]
        return {"name": "shop", "services": {"db": service}}

    monkeypatch.chdir(tmp_path)
    compare = draft.compare_projects
    go_without_compose(monkeypatch)
    monkeypatch.setattr(project, "resolve_model", resolve)
    monkeypatch.setattr(draft, "compare_projects", compare)
    write_compose(Path(), {"db": {"command": COMMAND} | before})
    override = write(make_part(change, services=["db"]))
    assert (bool(override.file), bool(override.unapplied)) == (is_offered, not is_offered)
