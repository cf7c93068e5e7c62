"""Which containers count as broken after a run, on a fake Engine."""

import contextlib
import copy
import time
from types import SimpleNamespace

import pytest
from docker.errors import NotFound

from splitbrain.harness.check.explanations.run_facts import add_run_facts
from splitbrain.harness.clusters.docker.cleanup import project_health
from splitbrain.harness.core.events.cluster import LeftBroken
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.report.brief import format_brief
from splitbrain.harness.report.brief_history import build_brief_parts
from splitbrain.harness.store.results import Results


@pytest.fixture
def find_broken(monkeypatch):
    """Return a function of Docker's status, the exit codes of the checks (the first is before the run), and the later state."""

    def find(status, codes, later=(), restarts=0, skipped=(), exit_policy=None):
        state = {"Running": True, "StartedAt": 0, "Health": {"Status": status}}
        container = {"State": state, "RestartCount": restarts, "Config": {"Healthcheck": {"Test": ["CMD", "x"] if codes else ["NONE"]}}}
        container["HostConfig"] = {"RestartPolicy": {"Name": exit_policy}}

        def inspect(name):
            if state.get("Removed"):
                raise NotFound(name)
            return copy.deepcopy(container)

        monkeypatch.setattr(project_health, "run_health_check", lambda *_: codes.pop(0) if len(codes) > 1 else codes[0])
        api = SimpleNamespace(inspect_container=inspect)
        engine = SimpleNamespace(api=api, translate_errors=contextlib.nullcontext, to_local_time=float)
        health = project_health.ProjectHealth(engine, ["db"], startup_s=0)
        health.wait_for_first_checks()
        state.update(later)
        if exit_policy:
            health.note_exit("api", 1)
        return list(health.find_broken(skipped))

    monkeypatch.setattr(project_health, "list_running_with_siblings", lambda *_: ["api"])
    monkeypatch.setattr(project_health, "RECOVERY_S", 0.1)
    monkeypatch.setattr(project_health, "RETRY_INTERVAL_S", 0.001)
    return find


@pytest.mark.parametrize("status", ["healthy", "unhealthy", "starting"])
@pytest.mark.parametrize(("codes", "broken"), [([0, 1], ["api"]), ([0, 124], ["api"]), ([0, 0], []), ([1, 1], []), ([0, 1, 0], [])])
def test_the_check_decides_and_not_dockers_status(find_broken, status, codes, broken):
    assert find_broken(status, list(codes)) == broken


@pytest.mark.parametrize("later", [{"Running": False, "ExitCode": 1}, {"Restarting": True}, {"Paused": True}, {"Removed": True}])
def test_a_container_without_a_check_must_still_run(find_broken, later):
    assert find_broken("", [], later) == ["api"]
    assert find_broken("", [], later, skipped=["api"]) == []


@pytest.mark.parametrize(("policy", "broken"), [("no", ["api"]), ("always", [])])
def test_the_final_heal_does_not_hide_an_exit(find_broken, policy, broken):
    assert find_broken("", [], exit_policy=policy) == broken


def test_a_restart_loop_is_found_in_a_moment_in_which_it_runs(find_broken):
    assert find_broken("", [], {"StartedAt": time.time()}, restarts=4) == ["api"]
    assert find_broken("", [], {"StartedAt": time.time() - 60}, restarts=4) == []


@pytest.mark.parametrize("codes", [[], [0]])
def test_a_healthy_container_is_not_waited_for(find_broken, monkeypatch, codes):
    monkeypatch.setattr(project_health, "time", SimpleNamespace(time=time.time))
    assert find_broken("starting", codes, {"StartedAt": time.time()}) == []


@pytest.mark.parametrize("valid", [True, False, "unknown"])
def test_every_brief_verdict_names_all_broken_containers(tmp_path, valid):
    names = [f"api{number:02}" for number in range(12)]
    results = Results(1, "run", valid, "a reason")
    add_run_facts(results, Events(LeftBroken(name, "is paused") for name in names), tmp_path)
    text = "\n".join(format_brief(build_brief_parts(results)))
    assert all(name in text for name in names)
