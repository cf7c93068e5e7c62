"""When the episodes follow the rows, and how much time they get. The project and each run's outcome are imitated."""

import dataclasses
from pathlib import Path

import pytest

from splitbrain.harness.cli.main import main
from splitbrain.harness.core.failures import catalog
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util import clock
from splitbrain.harness.experiments.assessment import episodes
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import (
    BROKEN,
    COPY,
    LOSS,
    list_copies,
    list_played,
    read_omissions,
    read_results,
)

project = imitated_assessment.project


@pytest.fixture
def spoiling_stop(monkeypatch):
    """Leave two rows, of which the first spoils its copy."""
    rows = (
        dataclasses.replace(catalog.find_failure("primary-stop"), spoils_copy=True, copy_only="it changes the project"),
        catalog.find_failure("primary-kill"),
    )
    monkeypatch.setattr(catalog, "FAILURES", rows)


@pytest.fixture
def single_server(project):
    del project.seen["n2"], project.seen["n3"], project.nodes[1:]
    project.fresh_survey = project.fresh_survey._replace(roles={"n1": "primary"})


@pytest.mark.costly
def test_slow_rows_take_no_time_from_the_episodes(project, monkeypatch):
    monkeypatch.setattr(clock, "monotonic", lambda: 100.0 * len(project.setups))
    assert main(["run", *COPY]) == 0
    assert (list_played(project)[-1], project.setups[-1].plan.round_limit) == ("default", defaults.ROUND_LIMIT)


@pytest.mark.costly
@pytest.mark.parametrize(("failure", "follow"), [("primary-stop", True), ("primary-kill", False)])
@pytest.mark.parametrize("finding", [LOSS, BROKEN])
def test_only_a_finding_that_they_could_meet_again_stops_them(project, spoiling_stop, failure, follow, finding):
    project.outcomes = {failure: finding}
    assert main(["run", *COPY]) == 1
    assert ("default" in list_played(project)) == follow


def test_a_row_that_spoils_its_copy_is_played_last_and_shown_in_its_place(project, spoiling_stop):
    assert main(["run", *COPY]) == 0
    assert (list_played(project), list_copies(project)) == (["primary-kill", "primary-stop", "default"], [1, 1, 2])
    assert [row["failure"] for row in read_results()["assessment"]] == ["primary-stop", "primary-kill"]
    assert not read_results().get("notes")


@pytest.mark.parametrize("outcome", [{}, LOSS])
def test_they_follow_a_full_disk_on_a_fresh_copy(project, outcome):
    project.applicable, project.outcomes = {"disk-full"}, {"disk-full": outcome}
    main(["run", *COPY])
    assert (list_played(project), list_copies(project)) == (["disk-full", "default"], [1, 2])


@pytest.mark.costly
@pytest.mark.parametrize(
    ("words", "follow"),
    [([], False), (["--nemesis", "-power-cut"], False), (["--nemesis", "assess,default"], True), (["--nemesis", "default"], True)],
)
def test_a_single_server_of_a_built_in_system_gets_them_only_by_name(project, single_server, words, follow):
    assert main(["run", *COPY, *words]) == 0
    assert ("default" in list_played(project)) == follow
    if not follow:
        assert read_omissions()["episodes"] == episodes.ONLY_THE_PRODUCT


@pytest.mark.costly
def test_a_single_server_with_a_target_of_the_user_gets_them(project, single_server):
    Path("own.py").write_text("from splitbrain.targets.etcd import Etcd\n\nclass Own(Etcd):\n    name = 'own'\n")
    assert main(["run", "own.py:Own", *COPY]) == 0
    assert list_played(project)[-1] == "default"


def test_they_do_not_follow_rows_that_were_selected_by_name(project):
    assert main(["run", *COPY, "--nemesis", "assess,primary-kill"]) == 0
    assert list_played(project) == ["primary-kill"]
