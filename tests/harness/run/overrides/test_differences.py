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
ANY_EXIT = Change("restart", ("db=any",))
ON_FAILURE = {"deploy": {"restart_policy": {"condition": "on-failure", "max_attempts": 3}}}
ALWAYS = {"deploy": {"restart_policy": {"condition": "any", "max_attempts": 0}}}
HOOK = {"image": "redis", "user": "0"}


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
        (ANY_EXIT, ON_FAILURE, ALWAYS, True),
        # Compose 5.7.2 derives `restart`: `mergeRestart` in loader/restart.go of compose-go.
        (ANY_EXIT, ON_FAILURE | {"restart": "on-failure:3"}, ALWAYS | {"restart": "always"}, True),
        (ANY_EXIT, {"deploy": {"restart_policy": {"condition": "any", "max_attempts": 3}}}, ALWAYS | {"restart": "always"}, True),
        (ANY_EXIT, ON_FAILURE | {"restart": "on-failure:3"}, ALWAYS | {"restart": "no"}, False),
        (SYNC, {}, FIXED | {"restart": "always"}, False),
        # Compose 5.6.0 completes each hook from its service: `resolvePreStartHooks` in loader/normalize.go.
        (SYNC, {"pre_start": [HOOK | {"command": COMMAND}]}, FIXED | {"pre_start": [HOOK | FIXED]}, True),
        (SYNC, {"pre_start": [HOOK]}, FIXED | {"pre_start": [HOOK | {"user": "1"}]}, False),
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
