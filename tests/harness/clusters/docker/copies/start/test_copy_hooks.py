"""A hook runs where Compose would start the container, and not where the Engine would. The Engine is imitated."""

from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.copies.start.hooks import ServiceHooks
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.core.protocols.copies import Copy
from testkit.harness.copies import write_compose


def imitate(folder, state, policy, warn=pytest.fail):
    engine = MagicMock()
    engine.translate_errors.return_value.__exit__.return_value = False
    settings = {"Config": {"Labels": {SERVICE: "db"}}, "HostConfig": {"RestartPolicy": {"Name": policy}}}
    engine.api.inspect_container.return_value = {"Id": "1", "State": state, **settings}
    engine.api.exec_inspect.return_value = {"Running": False, "ExitCode": 3}
    file = write_compose(folder, {"db": {"post_start": [{"command": ["first"]}, {"command": ["second"]}]}})
    return ServiceHooks(engine, Copy("abc", "sb-abc", str(file)), warn)


@pytest.mark.parametrize(
    ("status", "policy", "is_due"),
    [("created", "always", True), ("exited", "no", True), ("exited", "always", False), ("paused", "no", False)],
)
def test_which_starts_have_hooks(status, policy, is_due, tmp_path):
    hooks = imitate(tmp_path, {"Status": status, "Running": status == "paused"}, policy)
    assert bool(hooks.prepare_start(["db"])) is is_due


def test_a_graceful_stop_counts_for_one_start(tmp_path):
    state = {"Running": True}
    hooks = imitate(tmp_path, state, "always")
    hooks.prepare_stop("db")
    state.update(Running=False, Status="exited")
    assert [hooks.prepare_start(["db"]) for _ in range(2)] == [["db"], []]


def test_a_failed_hook_is_reported_and_ends_its_list(tmp_path):
    warnings = []
    imitate(tmp_path, {"Running": True}, "no", warnings.append).finish_start("db")
    assert len(warnings) == 1 and "3" in warnings[0]


@pytest.mark.parametrize(("settings", "entrypoint"), [({}, None), ({"entrypoint": ["sh", "-c"]}, ["sh", "-c"])])
def test_a_hook_with_a_container_of_its_own_has_its_entry_point(settings, entrypoint, tmp_path):
    engine = MagicMock()
    engine.translate_errors.return_value.__exit__.return_value = False
    engine.api.containers.return_value = []
    engine.api.inspect_container.return_value = {
        "Id": "1",
        "Image": "redis",
        "State": {"Status": "created", "Running": False, "ExitCode": 0},
        "Config": {"Labels": {SERVICE: "db"}},
        "HostConfig": {"NetworkMode": "none", "Dns": [], "LogConfig": {}},
        "NetworkSettings": {"Networks": {}},
    }
    file = write_compose(tmp_path, {"db": {"labels": {}, "pre_start": [{"command": ["migrate"], **settings}]}})
    ServiceHooks(engine, Copy("abc", "sb-abc", str(file)), pytest.fail).prepare_start(["db"])
    config, _ = engine.api.create_container_from_config.call_args.args
    assert (config["Entrypoint"], config["Cmd"]) == (entrypoint, ["migrate"])
