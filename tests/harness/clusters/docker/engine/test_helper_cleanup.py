"""Tests that helper containers are not left behind when the Engine is slow, using a fake Engine."""

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest
import requests
from docker.errors import APIError, NotFound

from splitbrain.harness.cli.diagnostics import probing
from splitbrain.harness.clusters.docker.engine import helper
from splitbrain.harness.clusters.docker.engine.engine import STARTED, run_labels


class SlowEngine:
    """A fake Engine with containers by name. The first removals raise `failures`."""

    api_version, remaps_users, has_cpu_shares, is_rootless = "1.41", False, False, False

    def __init__(self, *failures, **there):
        self.api, self.failures, self.there = self, list(failures), there

    def create_host_config(self, **settings):
        return settings

    def create_container(self, image, command, name, labels, **more):
        self.there[name] = labels
        raise requests.ReadTimeout

    def containers(self, all, filters):
        assert "dead" not in filters.get("status", ())  # Podman refuses it
        return [
            {"Id": name, "Labels": labels, "State": "running" if name == "healing" else "created"} for name, labels in self.there.items()
        ]

    def remove_container(self, name, force, v):
        if self.failures:
            raise self.failures.pop()
        if self.there.pop(name, None) is None:
            raise NotFound(name)


def test_a_container_whose_creation_timed_out_is_removed():
    engine = SlowEngine()
    with pytest.raises(requests.Timeout):
        helper.run_once(engine, ["true"], {})
    assert engine.there == {}


@pytest.mark.parametrize("failure", [APIError("busy", SimpleNamespace(status_code=409)), requests.ReadTimeout()])
def test_removal_is_repeated_until_the_container_is_gone(failure):
    engine = SlowEngine(failure, once={})
    assert helper.remove_container(engine, "once") and engine.there == {}


def test_only_helpers_of_dead_owners_are_swept():
    alive = run_labels("aaaaaa", os.getpid(), "once")
    kept_node = {**run_labels("bbbbbb", os.getpid(), "node"), STARTED: "0"}
    engine = SlowEngine(alive=alive, dead={**alive, STARTED: "0"}, kept_node=kept_node, healing={**alive, STARTED: "0"})
    helper.remove_abandoned(engine)
    assert set(engine.there) == {"alive", "kept_node", "healing"}


PROBE = """
import pathlib, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit(pathlib.Path(sys.argv[1]).unlink()))
print(flush=True)
time.sleep(600)
"""


def test_a_probe_that_takes_too_long_may_clean_up(tmp_path, monkeypatch):
    monkeypatch.setattr(probing, "PROBE_TIMEOUT_S", 0.01)
    container = tmp_path / "container"
    container.touch()
    with subprocess.Popen([sys.executable, "-c", PROBE, container], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        process.stdout.readline()
        assert "did not answer" in probing._read_probe_result(process).why
    assert not container.exists()
