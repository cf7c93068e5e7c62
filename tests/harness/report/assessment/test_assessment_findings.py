"""An assessment tells each cause once and the worst first, with what happened, why, the fix and its cost."""

import ast
from pathlib import Path

import pytest
from msgspec.structs import replace

from splitbrain.harness.check.remedies.repairs import list_repairs
from splitbrain.harness.core.verdicts.fixes import Fix, Override
from splitbrain.harness.core.verdicts.verdict import Primaries, Staleness
from splitbrain.harness.report.assessment.findings import (
    CLIENT_FIX_LABEL,
    COST_LABEL,
    NO_FIX_LABEL,
    PROJECT_FIX_LABEL,
    WHAT_LABEL,
    WHY_LABEL,
    tell_findings,
)
from splitbrain.harness.report.assessment.folder import finish_folder
from splitbrain.harness.report.assessment.rows import HEADING, choose_style, list_table_cells
from splitbrain.harness.report.assessment.table import format_table
from splitbrain.harness.report.kinds import make_report
from testkit.harness.assessments import LOG_LINE, SAYS, SimulatedAssessment
from testkit.harness.stored_runs import HOSTILE_TEXT

ROOT = Path(__file__).parents[4]
WAIT = Fix("clients do not wait", "Use WAIT", "failover", client=True, options=["wait=2"], cost="writes wait for replicas")
SYNC = Fix("nothing is synced", "Set fsync", "power-cut", cost="writes wait for the disk")
REPAIR = Fix("the start script fails", "Correct it", "restart", cost="a rebuild is manual")


def finish(assessment, *fixes):
    """Give each part its list of fixes, and return the results."""
    for own, own_fixes in zip(assessment.parts.values(), fixes, strict=False):
        own.fixes = own_fixes
    return finish_folder(assessment.folder, assessment.record, assessment.parts)


def read_cells(results):
    return [dict(zip(HEADING, cells, strict=True)) for cells in list_table_cells(results)[1:]]


def read_what(finding):
    return " ".join(dict(finding.parts)[WHAT_LABEL])


@pytest.mark.costly
@pytest.mark.parametrize("lost", [(5, 9), (0, 4), (0, 99)])
def test_a_loss_has_its_total_and_its_span(tmp_path, lost):
    assessment = SimulatedAssessment(tmp_path).play("primary-isolation", lost=lost)
    results = finish(assessment)
    (counts,) = results.at_end
    share = f"{assessment.truly_lost['primary-isolation']:,} of {counts.acknowledged:,}"
    first_s, last_s = counts.lost[0].acknowledged_s
    (cells,), (finding,) = read_cells(results), tell_findings(results)
    assert share in cells["lost writes"] and share in read_what(finding) and share in make_report(results).describe_headline()
    words = dict(make_report(results).list_parts())["more figures"].split()
    assert float(words[words.index("s") - 1]) == pytest.approx(last_s - first_s, abs=0.3)
    assert ("any age" in read_what(finding)) == (lost[0] == 0)
    assert cells["outage"] != "0 s"


def test_one_fix_with_two_reasons_gives_that_of_the_worst_failure(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("primary-kill", lost=(5, 6)).play("power-cut", lost=(2, 6))
    (finding,) = tell_findings(finish(assessment, [replace(SYNC, says="nothing is written", mechanism="crash")], [SYNC]))
    assert finding.fixes == [SYNC]
    assert dict(finding.parts)[WHY_LABEL] == [SYNC.says, "nothing is written"]


@pytest.mark.costly
def test_one_cause_is_one_finding_and_the_worst_comes_first(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("power-cut", lost=(4, 5), down_s=8)
    assessment.play("primary-kill", lost=(5, 6)).play("primary-isolation", lost=(5, 9))
    results = finish(assessment, [SYNC], [WAIT], [WAIT])
    failover, power = tell_findings(results)
    assert [label for label, _ in failover.parts] == [WHAT_LABEL, WHY_LABEL, CLIENT_FIX_LABEL, COST_LABEL]
    assert read_what(failover).index(SAYS["primary-isolation"]) < read_what(failover).index(SAYS["primary-kill"])
    assert power.parts[1:] == [(WHY_LABEL, [SYNC.says]), (PROJECT_FIX_LABEL, [SYNC.action]), (COST_LABEL, [SYNC.cost])]
    assert make_report(results).format_run().count(WAIT.action) == 1


def test_a_loss_of_the_oldest_writes_is_worse_than_a_larger_one_of_the_latest(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("primary-isolation", lost=(5, 12)).play("power-cut", lost=(0, 3))
    assert [dict(each.parts)[WHY_LABEL] for each in tell_findings(finish(assessment, [WAIT], [SYNC]))] == [[SYNC.says], [WAIT.says]]


def test_each_harm_of_a_row_goes_with_its_own_fix(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("power-cut", lost=(4, 5), down_s=8, broken=["n3"])
    loss, broken = tell_findings(finish(assessment, [REPAIR, WAIT, SYNC]))
    assert LOG_LINE not in read_what(loss) and LOG_LINE in read_what(broken) and "lost" not in read_what(broken)
    assert [lines for _, lines in loss.parts[2:]] == [[SYNC.action], [SYNC.cost], [WAIT.action], [WAIT.cost]]
    assert dict(broken.parts)[WHY_LABEL] == [REPAIR.says]


def test_a_harm_without_a_fix_does_not_borrow_another_one(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("power-cut", lost=(4, 5), down_s=8, broken=["n3"])
    loss, _ = tell_findings(finish(assessment, [REPAIR]))
    assert [label for label, _ in loss.parts] == [WHAT_LABEL, WHY_LABEL, NO_FIX_LABEL, COST_LABEL]


def test_the_option_of_a_client_fix_is_explained_and_a_further_fix_has_its_cost(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("primary-isolation", lost=(5, 9))
    assessment.record.override = Override("fix.yaml", "splitbrain run -o wait=2", [SYNC.action], costs={SYNC.action: SYNC.cost})
    report = make_report(finish(assessment, [WAIT]))
    assert report.format_run().count("-o wait=2") == 2 and SYNC.action in report.format_run()
    assert SYNC.cost in " ".join(report.format_summary())


@pytest.mark.parametrize("until_s", [9.0, None])
def test_a_valid_row_with_two_primaries_does_not_look_harmless(tmp_path, until_s):
    assessment = SimulatedAssessment(tmp_path).play("primary-isolation")
    (own,) = assessment.parts.values()
    own.several_primaries, own.services = [Primaries(["n1", "n2"], 5.0, until_s)], {"n1": "left", "n2": "right"}
    results = finish(assessment)
    (cells,), (warning,) = read_cells(results), tell_findings(results)
    assert results.valid is True and not warning.fails and "left and right" in read_what(warning)
    assert cells["verdict"] != "valid" and cells["outage"] != "0 s" and choose_style(cells["verdict"]) != "valid"
    assert "two primaries" in make_report(results).describe_headline()
    assert all("primaries" in " ".join(format_table(results, width)) for width in (58, 78, 118))


@pytest.mark.costly
@pytest.mark.parametrize("columns", [80, 120])
def test_a_bad_table_fits_one_screen(tmp_path, columns):
    assessment = SimulatedAssessment(tmp_path).play("primary-isolation", lost=(5, 9)).play("primary-kill", lost=(4, 5), down_s=3)
    split, _ = assessment.parts.values()
    split.several_primaries = [Primaries(["n1", "n2"], 5.0, 9.5)]
    assessment.play("primary-stop", down_s=3)
    for own in assessment.parts.values():
        own.staleness = Staleness(reads=90, stale=12, max_s=3.2)
    results = finish(assessment)
    isolation, kill, stop = results.assessment
    rows = {"primary-isolation": isolation, "a": kill, "b": kill, "c": kill} | dict.fromkeys("defghijkl", stop)
    results.assessment = [replace(row, failure=failure, says="the primary's disk fills up") for failure, row in rows.items()]
    lines = format_table(results, columns - 2)
    assert len(lines) <= 22 and max(map(len, lines)) <= columns - 2


@pytest.mark.costly
def test_a_finding_stays_text(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("power-cut", lost=(4, 5), down_s=8)
    report = make_report(finish(assessment, [Fix(HOSTILE_TEXT, HOSTILE_TEXT, cost=HOSTILE_TEXT)]))
    assert "<img src=x" not in report.render_page() and "\x1b" not in report.format_run()


def test_every_declared_fix_has_a_cost():
    places = {"Risk": 4, "Fix": 5}  # of `cost` among the arguments
    costless = []
    for file in [*(ROOT / "harness").rglob("*.py"), *(ROOT / "targets").rglob("*.py")]:
        source = file.read_text()
        if "Risk(" not in source and "Fix(" not in source:
            continue
        for call in ast.walk(ast.parse(source)):
            place = places.get(getattr(call.func, "id", "")) if isinstance(call, ast.Call) else None
            if place is not None and len(call.args) <= place and "cost" not in [keyword.arg for keyword in call.keywords]:
                costless.append(f"{file}:{call.lineno}")
    assert not costless and all(repair.cost for repair in list_repairs())


def test_the_writes_after_an_erasure_do_not_dilute_its_total(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("power-cut", lost=(0, 5), down_s=8)
    (cells,), lost = read_cells(finish(assessment)), assessment.truly_lost["power-cut"]
    assert cells["lost writes"] == f"{lost} of {lost}"
