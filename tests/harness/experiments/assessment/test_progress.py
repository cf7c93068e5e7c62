"""What an assessment prints while it runs."""

import os
import re
import signal
import sys
import time
from operator import call
from types import SimpleNamespace

import pytest

from splitbrain.harness.cli.main import main
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment import countdown
from splitbrain.harness.run.preparation import facts
from splitbrain.harness.run.supervise import supervise
from splitbrain.harness.store.assessment import Part
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import ALONE, BROKEN, COPY, ROWS

project = imitated_assessment.project


def test_a_fresh_copy_prints_only_its_warnings(project, monkeypatch, capsys):
    def provide_copy(plan, original=facts.provide_copy):
        print("STARTING", f"warning: COPY {project.started + 1}", sep="\n", file=sys.stderr)
        return original(plan)

    monkeypatch.setattr(facts, "provide_copy", provide_copy)
    project.outcomes = {"replica-restart": BROKEN}
    main(["run", *COPY, *ALONE])
    printed = capsys.readouterr().err
    assert project.started == 2 and printed.count("STARTING") == 1 and "warning: COPY 2" in printed


def test_each_row_is_announced_with_its_place_and_the_time_left(project, monkeypatch, capsys):
    now = [0.0]

    def complete_run(run, imitated=single_run.complete_run):
        now[0] += 60
        return imitated(run)

    monkeypatch.setattr(single_run, "complete_run", complete_run)
    monkeypatch.setattr(countdown, "clock", SimpleNamespace(monotonic=lambda: now[0]))
    main(["run", *COPY, *ALONE])
    lines = re.findall(r"^row (\d) of 6, about (\d+) (s|min) left: (.*)", capsys.readouterr().err, re.MULTILINE)
    assert [(int(number), failure) for number, *_, failure in lines] == list(enumerate(ROWS, 1))
    assert lines[3][1:3] == ("2", "min")  # three minutes in truth


def test_a_row_that_is_played_again_keeps_its_number():
    rows = [Part("db", failure, "") for failure in ROWS[:3]]
    counter = countdown.Countdown()
    places = [counter.begin(rows[number], rows).partition(",")[0] for number in (0, 1, 0, 2)]
    assert places == ["row 1 of 3", "row 2 of 3", "row 1 of 3 again", "row 3 of 3"]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("waits_for_child", [False, True])
def test_an_interruption_is_answered_once_and_before_the_clean_up(project, monkeypatch, capfd, number, waits_for_child):
    command, printed = os.getpid(), []

    def interrupt():
        os.kill(command, number)
        time.sleep(30)

    def complete_run(run, imitated=single_run.complete_run):
        end = imitated(run)
        if run.setup.plan.failure != ROWS[1]:
            return end
        try:
            return end._replace(is_interrupted=supervise(call, interrupt).interrupted) if waits_for_child else interrupt()
        finally:
            printed.append(capfd.readouterr().err)

    monkeypatch.setattr(single_run, "complete_run", complete_run)
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
    try:
        assert main(["run", *COPY, *ALONE]) == 130
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    finally:
        signal.signal(signal.SIGINT, previous)
    assert printed[0].count("second Ctrl-C") == 1 and "second Ctrl-C" not in capfd.readouterr().err
