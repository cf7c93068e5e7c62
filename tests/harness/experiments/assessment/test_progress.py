"""An assessment's progress does not repeat itself for each fresh copy."""

import sys

from splitbrain.harness.cli.main import main
from splitbrain.harness.run.preparation import facts
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import ALONE, BROKEN, COPY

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
