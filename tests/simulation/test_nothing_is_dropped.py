"""Whenever the truth has a loss or a crash that the user has not allowed, an assessment does not exit with 0. A sound store does."""

import contextlib
import io
import json
from random import Random
from typing import NamedTuple
from unittest import mock

import pytest

from splitbrain.harness.check import row_verdict
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.verdicts.rulings import ALL, Waiver
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.experiments.assessment import services
from splitbrain.harness.store.assessment import read_assessment
from testkit.simulation.company import keep_company
from testkit.simulation.running import run
from testkit.simulation.stores import Store
from testkit.simulation.truth import read_truth
from tests.ci.sampling import list_seeds

FAILURES = ("primary-stop", "primary-kill", "primary-isolation", "power-cut")
SAFEGUARDS = ("waits_for_replicas", "syncs", "hands_over", "steps_down", "rejoins")
CI_SEEDS = (14, 18, 31, 7, 9)  # a replay on a busy machine; an accepted loss; a cache that crashes; a crash and a loss on a busy machine
SLOW_SEEDS = [seed for seed in range(40) if seed not in CI_SEEDS]


class Case(NamedTuple):
    """`accepted` has the most findings that the user accepts, by their type and failure."""

    store: Store
    failures: tuple[str, ...] = ("primary-kill",)
    accepted: dict[tuple[str, str], int] = {}  # noqa: RUF012
    is_cache: bool = False
    has_company: bool = True

    @property
    def has_all_safeguards(self):
        return all(getattr(self.store, name) for name in SAFEGUARDS)


def draw_case(seed):
    rng = Random(seed)
    mishaps = tuple(name for name, chance in (("overload", 0.6), ("crash", 0.3), ("loss", 0.4)) if rng.random() < chance)
    store = Store(nodes=rng.choice([1, 3]), mishaps=mishaps, **{name: rng.random() < 0.85 for name in SAFEGUARDS})
    types = ("lost-write", "not-recovered")
    accepted = {(type_, failure): rng.choice([0, 1, 10**6]) for type_ in types for failure in FAILURES if rng.random() < 0.5}
    return Case(store, tuple(rng.sample(FAILURES, rng.choice([1, 1, 2]))), accepted, rng.random() < 0.2, rng.random() < 0.8)


def play_case(folder, case):
    service = "db1" if case.store.nodes == 1 else "db"
    lines = [
        f'accept."{type_}: {failure} in {service}" = {{ reason = "known", max_count = {most} }}'
        for (type_, failure), most in case.accepted.items()
    ]
    (folder / "accept.toml").write_text("\n".join(lines))
    with (
        keep_company() if case.has_company else contextlib.nullcontext(),
        mock.patch.object(services, "find_cache_setting", return_value="no snapshots" if case.is_cache else ""),
    ):
        return run(folder, case.store, "--nemesis", ",".join(["assess", *case.failures]), "--accept", str(folder / "accept.toml"))


def list_harms(assessment, case):
    """Return what the user has not allowed, in any run that the folder has. Only the simulation is asked."""
    harms = []
    for folder in assessment.folder.rglob("parts/*/"):
        truth, failure = read_truth(folder), next(name for name in FAILURES if name in folder.name)
        if truth.crashed:
            harms.append(f"a crash in {folder.name}")
        if len(truth.lost) > case.accepted.get(("lost-write", failure), 0) and not case.is_cache:
            harms.append(f"{len(truth.lost)} lost in {folder.name}")
    return harms


def check_again(folder):
    with contextlib.redirect_stdout(io.StringIO()):
        return main(["check", str(folder)])


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("seed", [*list_seeds(CI_SEEDS, quick=3), *(pytest.param(seed, marks=pytest.mark.slow) for seed in SLOW_SEEDS)])
def test_only_a_harmless_assessment_exits_with_0(tmp_path, seed):
    case = draw_case(seed)
    assessment = play_case(tmp_path, case)
    if list_harms(assessment, case):
        assert assessment.exit_code != 0
    elif case.has_all_safeguards:
        assert assessment.exit_code == 0
    assert check_again(assessment.folder) == assessment.exit_code


@pytest.mark.costly
def test_the_property_fails_if_a_replay_excuses_everything(tmp_path, monkeypatch):
    def excuse_first_try(played):
        return [Waiver(row_verdict.REPLAY, Reason("bug", "only the second try counts"), allows=(ALL,))] if played.part.set_aside else []

    monkeypatch.setattr(row_verdict, "ROW_RULES", [*row_verdict.ROW_RULES, excuse_first_try])
    case = Case(Store(mishaps=("overload", "crash")))
    assessment = play_case(tmp_path, case)
    assert (assessment.exit_code, len(list_harms(assessment, case))) == (0, 1)


def test_a_crash_on_a_busy_machine_stands_and_needs_no_second_try(tmp_path):
    assessment = play_case(tmp_path, Case(Store(mishaps=("overload", "crash"))))
    assert (assessment.exit_code, read_assessment(assessment.folder).first_tries) == (1, [])
    assert "Segmentation fault" in assessment.printed


@pytest.mark.costly
def test_an_accepted_loss_in_a_first_try_is_shown_and_fails_without_its_line(tmp_path):
    assessment = play_case(tmp_path, Case(Store(mishaps=("overload", "loss")), accepted={("lost-write", "primary-kill"): 1}))
    assessed = assessment.results.assessed
    assert (assessment.exit_code, assessment.rows["primary-kill"].lost, assessed.unused) == (0, 0, [])
    assert [row.lost for row in assessed.first_tries] == [1]
    assert "(first try)" in assessment.printed

    file = assessment.folder / "assessment.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"accepted": {}}))
    assert check_again(assessment.folder) == 1
