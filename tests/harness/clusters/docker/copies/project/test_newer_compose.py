"""What Compose 5.6 and later print can be copied. The outputs are written after `loader/normalize_test.go` and the schema of compose-go."""

import json
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.copies import CopySource
from testkit.harness.copies import write_compose

INHERITED = {
    "image": "redis",
    "entrypoint": None,
    "user": "999",
    "networks": {"default": None},
    "dns": ["203.0.113.8"],
    "labels": {"traefik.enable": "true"},
    "logging": {"driver": "gelf"},
    "environment": {"VIRTUAL_HOST": "shop.example", "MODE": "serve"},
    "read_only": True,
    "cap_add": ["IPC_LOCK"],
}
MIGRATE = {"command": ["migrate"]}


@pytest.fixture
def isolate_output(tmp_path):
    def isolate(db, **sections):
        source = CopySource((str(write_compose(tmp_path, {"db": {"image": "redis"}})),))
        compose = MagicMock(is_legacy=False)
        compose.read_project.return_value = Completed(0, json.dumps({"name": "shop", "services": {"db": db}, **sections}), "")
        return isolate_model(resolve_model(compose, source), source, "abc123")

    return isolate


@pytest.mark.promise(name="shares-nothing")
def test_a_hook_keeps_nothing_that_it_has_inherited_from_the_original(isolate_output):
    blueprint = isolate_output(INHERITED | {"pre_start": [INHERITED | MIGRATE]})
    assert blueprint.model["services"]["db"]["pre_start"] == [{"image": "redis", "user": "999", "environment": {}, **MIGRATE}]


def test_a_hook_keeps_its_own_settings_unless_they_lead_outside(isolate_output):
    own = MIGRATE | {"image": "tools", "user": "0", "entrypoint": ["sh"], "cap_add": ["IPC_LOCK", "CHOWN"], "mem_limit": "1000000"}
    outside = {"dns": ["203.0.113.8", "203.0.113.9"], "labels": {"traefik.enable": "true", "a": "b"}, "logging": {"driver": "syslog"}}
    hook = INHERITED | own | outside | {"environment": INHERITED["environment"] | {"MODE": "migrate"}}
    del hook["read_only"]  # as for `read_only: false`
    (kept,) = isolate_output(INHERITED | {"pre_start": [hook]}).model["services"]["db"]["pre_start"]
    assert kept == own | {"environment": {"MODE": "migrate"}, "read_only": False}


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("volumes", [{"type": "bind", "source": "/srv", "target": "/srv"}]),
        ("volumes_from", ["container:other"]),
        ("networks", {"default": None, "lan": None}),
        ("network_mode", "bridge"),
        ("cap_add", ["IPC_LOCK", "SYS_ADMIN"]),
        ("uts", "host"),
        ("key_of_the_future", True),
    ],
)
@pytest.mark.promise(name="shares-nothing")
def test_a_way_out_that_only_a_hook_has_is_refused(isolate_output, key, value):
    with pytest.raises(UsageError, match=f"pre_start.{key}"):
        isolate_output(INHERITED | {"pre_start": [INHERITED | MIGRATE | {key: value}]})


def test_the_hook_of_an_earlier_compose_stays_as_it_is(isolate_output):
    hook = MIGRATE | {"user": "999", "environment": {"MODE": "serve"}}
    assert isolate_output(INHERITED | {"pre_start": [hook]}).model["services"]["db"]["pre_start"] == [hook]


def test_a_umask_is_kept_and_jobs_are_left_out(isolate_output):
    backup = {"image": "tools", "privileged": True, "triggers": {"schedule": [{"cron": "0 3 * * *"}]}}
    blueprint = isolate_output({"image": "redis", "umask": "0027"}, jobs={"backup": backup})
    assert blueprint.model["services"]["db"]["umask"] == "0027"
    assert "jobs" not in blueprint.model
    assert any("backup" in note for note in blueprint.notes)
