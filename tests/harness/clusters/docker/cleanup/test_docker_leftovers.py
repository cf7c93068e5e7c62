"""Tests how `heal` finds the leftovers of Docker runs, including those of other Splitbrain versions, and spares live runs."""

import contextlib
import json
import os

from docker.errors import NotFound

from splitbrain.harness.clusters.docker import pipe
from splitbrain.harness.clusters.docker.cleanup import leftovers as docker_leftovers
from splitbrain.harness.clusters.docker.engine import volumes as docker_volumes
from splitbrain.harness.clusters.docker.engine.engine import ATTACHED, RUN, STARTED, run_labels
from splitbrain.harness.clusters.docker.engine.helper import HelperResult
from splitbrain.harness.core.errors import LostError


class _Engine:
    def __init__(self, ids):
        self.api, self._ids = self, ids

    def image_id(self, tag):
        return ""

    def images(self, name):
        return [{"Id": each, "Created": created} for created, each in enumerate(self._ids)]


def test_tables_are_looked_for_with_the_newest_helper_of_any_version(monkeypatch):
    used = []

    def run_once(engine, command, labels, **extra):
        used.append(extra["image"])
        tables = [{"table": {"family": "bridge", "name": name}} for name in ("splitbrain_ab12cd", "others")]
        return HelperResult(0, json.dumps({"nftables": [{"metainfo": {}}, *tables]}), "")

    monkeypatch.setattr(docker_leftovers, "run_once", run_once)
    monkeypatch.setattr(docker_volumes, "helper_tag", lambda: "splitbrain/helper:new")
    assert docker_leftovers._list_tables(_Engine(["older", "newer"])) == ({"ab12cd"}, set()) and used == ["newer"]
    assert docker_leftovers._list_tables(_Engine([])) == (set(), set())  # no agent ever ran here


def test_containers_shared_with_a_live_run_are_left_alone(monkeypatch):
    """Healing a dead run restarts and resumes its containers, but must not undo what a live run did to them."""
    mine = {**run_labels("aaaaaa", os.getpid(), "record"), ATTACHED: "web-1"}
    dead = {**mine, RUN: "dddddd", STARTED: "0", ATTACHED: "web-1,db-1"}
    undone = []
    monkeypatch.setattr(docker_leftovers, "list_objects_by_run", lambda engine: {"aaaaaa": [mine], "dddddd": [dead]})
    monkeypatch.setattr(docker_leftovers, "_list_tables", lambda engine: (set(), set()))
    monkeypatch.setattr(docker_leftovers, "remove_run", lambda engine, run: (1, []))
    monkeypatch.setattr(docker_leftovers, "_undo", lambda engine, run, attached: (undone.append((run, attached)), (0, [], [], []))[1])
    assert docker_leftovers._heal(None, False, print) == (1, 0)
    assert undone == [("dddddd", ["db-1"])]
    assert (
        docker_leftovers.attached_by_other_runs(None, "dddddd") == {"web-1"}
        and docker_leftovers.attached_by_other_runs(None, "aaaaaa") == set()
    )


def test_run_that_starts_during_heal_is_not_taken_for_dead(monkeypatch):
    """Listing tables takes about a second, and a run that starts meanwhile has a table that no earlier listing explains."""
    begun, removed = {}, []

    def tables(engine):
        begun["bbbbbb"] = [run_labels("bbbbbb", os.getpid(), "network")]
        return {"bbbbbb"}, set()

    monkeypatch.setattr(docker_leftovers, "list_objects_by_run", lambda engine: dict(begun))
    monkeypatch.setattr(docker_leftovers, "_list_tables", tables)
    monkeypatch.setattr(docker_leftovers, "remove_run", lambda engine, run: (removed.append(run), (1, []))[1])
    monkeypatch.setattr(docker_leftovers, "_undo", lambda engine, run, attached: ([], []))
    assert docker_leftovers._heal(None, False, print) == (0, 0) and removed == []


def test_engine_error_during_heal_counts_as_a_failure(monkeypatch):
    """Two concurrent heals remove the same objects, and the one that gets an error cannot know that nothing is left."""
    said = []

    class Engine:
        def translate_errors(self, doing):
            return contextlib.nullcontext()

        def close(self):
            said.append("closed")

    def removing(engine, everyone, say, only):
        raise LostError("looking for leftovers: 409", "some of it is removed", "splitbrain heal")

    monkeypatch.setattr(docker_leftovers, "Engine", Engine)
    monkeypatch.setattr(docker_leftovers, "_heal", removing)
    assert docker_leftovers.heal(False, said.append) == (0, 1)
    assert said == ["error: docker: looking for leftovers: 409\nhint: run `splitbrain heal` again", "closed"]


def test_the_pipe_of_a_killed_run_does_not_make_it_look_alive_and_survives_a_heal(monkeypatch):
    dead = {**run_labels("dddddd", os.getpid(), "helper"), STARTED: "0"}
    living, restarted = [], []

    def run_once(engine, command, labels):
        living.extend(docker_leftovers._find_living({"dddddd": [dead, labels]}, {}))
        raise NotFound("a heal has removed the container")

    monkeypatch.setattr(pipe, "run_once", run_once)
    monkeypatch.setattr(pipe, "find_helper_image", lambda engine: "helper")
    monkeypatch.setattr(pipe, "restore_containers", lambda engine, run, names, image: restarted.append((run, names)))
    monkeypatch.setattr(docker_leftovers, "list_objects_by_run", lambda engine: {"dddddd": [dead]})
    pipe._restart_attached(None, ["db-1"], dead)
    assert (living, restarted) == ([], [("dddddd", {"db-1"})])
