"""A container that restarts although no fault has stopped it is reported. The Engine is imitated."""

import json
from datetime import datetime
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.attached.restart_watch import RestartWatch
from splitbrain.harness.clusters.docker.engine.engine import RUN
from splitbrain.harness.clusters.docker.nodes.stop_claims import ANY_LIFE, CLAIMS_LABEL
from splitbrain.harness.core.events.cluster import RestartedUnasked

pytestmark = pytest.mark.promise(name="restarts-end-faults")
BEGAN, ENDED = "2025-01-01T00:00:00Z", "2025-01-01T01:00:00Z"


class Project:
    def __init__(self, is_in_command=False, **state):
        self.events, self.claims, self.is_in_command = [], {}, is_in_command
        self.inspected = {"State": {"StartedAt": BEGAN, "FinishedAt": ENDED}, "RestartCount": 0, "Config": {"Labels": {}}}
        engine = MagicMock()
        engine.api.inspect_container = lambda name: json.loads(json.dumps(self.inspected))
        engine.api.volumes = lambda filters: {"Volumes": [{"Labels": {RUN: "run", CLAIMS_LABEL: json.dumps(self.claims)}}]}
        engine.to_local_time = lambda text: datetime.fromisoformat(text).timestamp()
        self._watch = RestartWatch(
            engine, "run", {"app": {"State": {"StartedAt": BEGAN, **state}}}, lambda: self.is_in_command, self.events.append
        )

    def report(self, action):
        self._watch._events._handle_event({"Action": action, "Actor": {"Attributes": {"name": "app", "exitCode": "3"}}})

    def start(self, by_policy=True):
        self.inspected = {**self.inspected, "State": {"StartedAt": ENDED, "FinishedAt": ENDED}, "RestartCount": int(by_policy)}
        self.report("start")

    def restart(self, by_policy=True):
        self.report("die")
        self.start(by_policy)


@pytest.mark.parametrize("by_policy", [True, False])
def test_a_restart_is_reported_once_whoever_has_done_it(by_policy):
    project = Project()
    project.report("die")
    assert not project.events
    project.start(by_policy)
    project.restart(by_policy)
    assert project.events == [RestartedUnasked("app", 3)]


@pytest.mark.parametrize(("life", "is_reported"), [(BEGAN, False), (ANY_LIFE, False), ("2024-01-01T00:00:00Z", True)])
def test_only_the_exit_that_a_fault_has_claimed_is_asked_for(life, is_reported):
    project = Project()
    project.claims = {"app": life}
    project.restart()
    assert bool(project.events) is is_reported


def test_an_exit_may_be_claimed_before_the_run_starts_the_container():
    project = Project()
    project.report("die")
    project.claims = {"app": BEGAN}
    project.start(by_policy=False)
    assert not project.events


@pytest.mark.parametrize("by_policy", [True, False])
def test_the_users_command_excuses_only_a_restart_that_it_can_have_done(by_policy):
    project = Project(is_in_command=True)
    project.restart(by_policy)
    assert bool(project.events) is by_policy


def test_a_command_may_end_before_its_restart_is_seen():
    project = Project(is_in_command=True)
    project.report("die")
    project.is_in_command = False
    project.start(by_policy=False)
    assert not project.events


def test_an_earlier_claim_does_not_hide_a_restart_that_docker_has_done_before_the_exit_is_seen():
    project = Project()
    project.claims = {"app": "2024-01-01T00:00:00Z"}
    project.inspected["State"]["StartedAt"] = "2025-01-01T01:00:01Z"
    project.restart()
    assert project.events


@pytest.mark.parametrize(
    ("state", "is_reported"), [({}, False), ({"StartedAt": ENDED}, True), ({"Restarting": True, "FinishedAt": ENDED}, True)]
)
def test_a_restart_between_two_runs_is_reported_by_the_second(state, is_reported):
    project = Project(**state)
    project._watch._events.start = lambda: None
    project._watch.start(since=datetime.fromisoformat(BEGAN).timestamp() + 60)
    assert bool(project.events) is is_reported


def test_a_restart_loop_from_before_the_run_is_not_blamed_on_it():
    project = Project(Restarting=True)
    project.restart()
    assert not project.events
