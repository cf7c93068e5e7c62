"""What ends an assessment before its last row, and what counts then."""

import errno
from pathlib import Path

import pytest

from splitbrain.harness.cli.main import main
from splitbrain.harness.core.verdicts.verdict import Reason, join_reasons
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment import logbook
from splitbrain.harness.store.assessment import read_assessment
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import ALONE, COPY, LOSS, ROWS, list_played, read_omissions, read_results

project = imitated_assessment.project


def undecided(*codes, counts_losses=False):
    reasons = [Reason(code, f"CAUSE {code}") for code in codes]
    return {"valid": "unknown", "reason": join_reasons(reasons), "reasons": reasons} | ({} if counts_losses else {"at_end": []})


def fill_store_during(project, monkeypatch, failure):
    def write(folder, record, original=logbook.write_assessment):
        if failure in list_played(project):
            raise OSError(errno.ENOSPC, "No space left on device")
        original(folder, record)

    monkeypatch.setattr(logbook, "write_assessment", write)


@pytest.mark.parametrize(("outcome", "code"), [(LOSS, 1), ({}, 2)])
def test_a_row_counts_although_the_store_fills_up_during_it(project, monkeypatch, capsys, outcome, code):
    project.outcomes = {ROWS[1]: outcome}
    fill_store_during(project, monkeypatch, ROWS[1])
    assert main(["run", *COPY, *ALONE]) == code
    rows = read_results()["assessment"]
    assert [row["failure"] for row in rows] == list_played(project) == ROWS[:2]
    assert f"{rows[1]['says']}: " in capsys.readouterr().err
    assert [failure for failure, why in read_omissions().items() if "No space" in why] == ROWS[2:]
    assert [part.failure for part in read_assessment(Path("store/latest")).parts if not part.not_played] == ROWS[:2]


def test_episodes_that_a_full_store_prevents_are_missed(project, monkeypatch):
    fill_store_during(project, monkeypatch, ROWS[0])
    assert main(["run", *COPY, "--nemesis", f"assess,default,{ROWS[0]}"]) == 2
    assert list_played(project) == ROWS[:1] and "No space" in read_omissions()["episodes"]


def test_space_is_held_while_the_rows_are_played_and_no_longer(project, monkeypatch):
    def measure_held():
        files = [fd for fd in Path("/proc/self/fd").iterdir() if fd.exists() and str(Path("store").resolve()) in str(fd.readlink())]
        return sum(file.stat().st_size for file in files)

    def complete_run(run, imitated=single_run.complete_run):
        held.append(measure_held())
        return imitated(run)

    held = []
    monkeypatch.setattr(single_run, "complete_run", complete_run)
    main(["run", *COPY, "--nemesis", f"assess,{ROWS[0]}"])
    assert held[0] > 1 << 20 and measure_held() == 0


def test_one_cause_that_blinds_the_first_rows_ends_the_assessment(project, capsys):
    project.outcomes = dict.fromkeys(ROWS, undecided("no-final-read"))
    assert main(["run", *COPY]) == 2
    assert list_played(project) == ROWS[:3]
    assert [failure for failure, why in read_omissions().items() if "CAUSE no-final-read" in why] == [*ROWS[3:], "episodes"]
    assert "CAUSE no-final-read" in capsys.readouterr().err


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("first", "others", "words"),
    [
        (undecided("no-setting", counts_losses=True), undecided("no-setting", counts_losses=True), []),
        (undecided("another"), undecided("no-final-read"), []),
        ({}, undecided("no-final-read"), []),
        (undecided("no-final-read", "recovery-undecided"), undecided("no-final-read"), []),
        (undecided("no-final-read"), undecided("no-final-read"), ROWS),
    ],
)
def test_rows_go_on_if_they_may_find_something_or_were_named(project, first, others, words):
    project.outcomes = dict.fromkeys(ROWS, others) | {ROWS[0]: first, ROWS[-1]: LOSS}
    assert main(["run", *COPY, "--nemesis", ",".join(["assess", *words])]) == 1
    assert list_played(project) == ROWS
