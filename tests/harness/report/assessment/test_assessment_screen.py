"""An assessment's verdict fits one screen, leads with its worst flaw, counts what it leaves out, and loses none of it."""

import copy
import random
import re

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.events.subject import UntestedService
from splitbrain.harness.core.failures import list_failure_names
from splitbrain.harness.core.verdicts.fixes import Fix, Override, Proof, Rehearsal
from splitbrain.harness.core.verdicts.verdict import Reason, Staleness
from splitbrain.harness.report import summary
from splitbrain.harness.report.assessment.findings import tell_findings
from splitbrain.harness.report.assessment.folder import finish_folder
from splitbrain.harness.report.assessment.rehearsal import WITHDRAWN
from splitbrain.harness.report.assessment.rows import list_table_cells, list_table_rows
from splitbrain.harness.report.brief import count_rows
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.assessment import AssessedService, Part
from testkit.harness.assessments import SimulatedAssessment
from testkit.simulation.running import assess
from testkit.simulation.stores import Store
from tests.ci.sampling import list_seeds

HEIGHT, WIDTH = 50, 100


def finish(assessment):
    return finish_folder(assessment.folder, assessment.record, assessment.parts)


@pytest.fixture(scope="module")
def played(tmp_path_factory):
    """The results of a sound row, one that loses writes, and one that leaves a node broken."""
    assessment = SimulatedAssessment(tmp_path_factory.mktemp("store")).play("primary-kill", down_s=3, takeover_s=3)
    results = finish(assessment.play("primary-isolation", lost=(5, 9)).play("power-cut", down_s=8, broken=["n3"]))
    return replace(results, path="store/20270108T101105-postgres-d78a6b")


def make_fix(name, words=8):
    return Fix(f"{name} is off, so {'it loses data ' * words}", f"Set {name} {'with care ' * words}".strip(), cost="it is slower " * words)


def multiply(played, kinds, services=("db",), words=8):
    """Return results with a row of each given kind (0 to 2, as in `played`). Each bad one has a cause of its own."""
    results = replace(copy.deepcopy(played), assessment=[], parts={}, valid=not any(kinds))
    results.assessed.services = [AssessedService(name, "PostgreSQL 15 with Patroni", 3) for name in services]
    failures = list(list_failure_names())
    for number, kind in enumerate(kinds):
        row, name = played.assessment[kind], f"parts/{number}"
        results.parts[name] = replace(played.parts[row.part], fixes=[make_fix(f"setting{number}x", words)] if kind else [])
        service, failure = services[number % len(services)], failures[number // len(services) % len(failures)]
        results.assessment.append(replace(row, service=service, failure=failure, says=f"failure number {number} is played", part=name))
    return results


def read_words(text):
    return " ".join(text.split())


def count_hidden(screen, noun):
    hidden = read_words(screen.partition("  not shown ")[2].partition("  details ")[0]).partition("more about")[0]
    return sum(map(int, re.findall(rf"(\d+) {noun}", hidden)))


@pytest.mark.parametrize("seed", list_seeds(range(20)))
def test_any_verdict_fits_and_counts_what_it_leaves_out(played, monkeypatch, seed):
    chance = random.Random(seed)
    width, words = chance.choice([WIDTH, WIDTH, 80, 60]), chance.choice([1, 8, 300])
    monkeypatch.setattr(summary, "get_output_width", lambda: width)
    services = ("db", "cache", "a-service-with-a-long-name")[: chance.randint(1, 3)]
    results = multiply(played, [1, *chance.choices(range(3), [8, 1, 1], k=chance.choice([2, 15, 19]) * len(services))], services, words)
    results.parts["parts/0"].standing_risks = [make_fix(f"trap{number}x", words) for number in range(chance.choice([0, 2, 30]))]
    results.warnings = [f"alert{number}x {'is long ' * words}" for number in range(chance.choice([0, 3, 30]))]
    results.assessed.untested = [UntestedService(f"store{number}x", f"reason {number} " * words) for number in range(chance.choice([0, 9]))]
    results.assessed.not_played = [Part("db", f"gap{number}", "a gap", not_played=f"why {number}", is_missing=True) for number in range(4)]
    results.assessed.override = Override("fix.yaml", "splitbrain run " + "--offline " * words, cautions=["take care " * words] * 3)
    report, findings = make_report(results), tell_findings(results)

    screen = report.format_run()
    assert count_rows(screen.splitlines(), width) <= HEIGHT, screen
    assert count_rows(report.format().splitlines(), width) <= HEIGHT - 2
    top = read_words(screen.partition("\n\n")[0])
    assert all(text in top for text in (findings[0].title, findings[0].fixes[0].says[:16], "next step")), screen
    shown = re.findall(r"^  (finding|warning) \d", screen, re.MULTILINE)
    failing = sum(finding.fails for finding in findings)
    assert shown.count("finding") + count_hidden(screen, "finding") == failing
    alerts = len(re.findall(r"alert\d+x", screen))
    assert shown.count("warning") + alerts + count_hidden(screen, "warning") == len(findings) - failing + len(results.warnings)
    whole = read_words("\n".join(report.format_summary()))
    assert all(fix.action in whole for finding in findings for fix in finding.fixes)
    assert all(read_words(text) in whole for text in (*results.warnings, *(service.why for service in results.assessed.untested)))


def test_three_findings_and_sixteen_rows_are_all_there(played):
    results = multiply(played, [2, 1, 1, *[0] * 13])
    results.parts["parts/0"].standing_risks = [make_fix("trap")]
    screen = make_report(results).format_run()
    assert count_rows(screen.splitlines(), WIDTH) <= HEIGHT
    assert all(row.says in screen for row in results.assessment)
    assert all(f"Set setting{number}x" in screen for number in range(3)) and "trap is off" in read_words(screen)
    assert screen.index("loses writes when") < screen.index("next step") < screen.index("  failure  ") < screen.index("finding 2")


def test_a_table_that_is_too_long_keeps_its_bad_rows_and_counts_the_others(played):
    screen = make_report(multiply(played, [*[0] * 52, 1, 2], ("db", "cache", "queue"))).format_run()
    rows = re.findall(r"^ +failure number .* (\w+)$", screen, re.MULTILINE)
    assert rows.count("invalid") == 2 and f"{52 - rows.count('valid')} valid" in screen


@pytest.mark.parametrize("kinds", [[0, 1, 1], [1, 2, 2, 0], [2, 0]])
def test_the_headline_counts_the_rows_of_the_table(played, kinds):
    results = multiply(played, kinds)
    headline = re.sub(r"\(.*?\)", "", make_report(results).describe_headline())
    worst, total, *others = map(int, re.findall(r"\d+", headline))
    verdicts = [cells[-1] for cells in list_table_cells(results)[1:]]
    assert (worst + sum(others), total) == (verdicts.count("invalid"), len(verdicts)) and ";" not in headline


def test_one_cause_of_many_unknown_rows_leads_and_is_said_once(played):
    results = replace(multiply(played, [0] * 7), valid="unknown")
    for number, row in enumerate(results.assessment):
        results.parts[row.part].services = {"n1": "left"}
        row.valid, row.reasons = "unknown", [Reason("busy", f"n1 refused {number + 2} writes", hint="look at n1")]
    report = make_report(results)
    top = read_words(report.format_run().partition("\n\n")[0])
    assert "left refused 2 writes" in top and "look at left" in top
    assert report.format_run().count("refused") == "".join(report.format_summary()).count("refused") == 1


def test_a_takeover_that_does_not_end_the_outage_is_a_warning(tmp_path):
    results = finish(SimulatedAssessment(tmp_path).play("primary-kill", down_s=8, takeover_s=3))
    (row,), (warning,) = list_table_rows(results, results.assessed.services[0]), tell_findings(results)
    assert results.valid is True and row.cells[-1] == "warning" and not warning.fails
    assert "new primary" in make_report(results).describe_headline() and "n2 became primary" in make_report(results).format_run()


def test_a_word_has_one_colour(played):
    results = multiply(played, [0, 0, 0])
    results.assessment[1].risks = [make_fix("trap")]
    results.assessment[2].stale_reads, results.assessment[2].stale_s = 12, 3.2
    assert {(row.cells[-1], row.style) for row in list_table_rows(results, results.assessed.services[0])} == {("valid", "valid")}


def test_an_outage_cell_has_one_figure_and_the_summary_has_the_others(played):
    results = copy.deepcopy(multiply(played, [0]))
    (own,) = results.parts.values()
    own.staleness = Staleness(reads=90, stale=12, max_s=3.2)
    (outage,) = (cost.writes for cost in own.availability if cost.ops)
    outage.down_s, outage.precision_s, outage.others_s, outage.keys = 5.8, 4.0, 2.6, ["a"]
    outage.at_most_s = 0.0  # as in the results of earlier releases
    assert re.findall(r"[\d.]+", list_table_cells(results)[1][1]) == ["9.8"]
    figures = dict(make_report(results).list_parts())["more figures"]
    assert all(text in figures for text in ("5.8 s", "4 s", "8.4 s", "some keys"))


def test_a_withdrawn_fix_is_marked_wherever_it_is_shown(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("power-cut", lost=(3, 5), down_s=8)
    (own,) = assessment.parts.values()
    own.fixes = [Fix("nothing is synced", "Set fsync", cost="it is slower")]
    assessment.record.override = Override(rehearsal=Rehearsal([Proof("Set fsync", "harms", is_withdrawn=True)]))
    report = make_report(finish(assessment))
    for text in ("\n".join(report.format_details()), report.render_page(), report.list_cases()[0].text):
        advised = read_words(text).count("nothing is synced. Set fsync")
        assert advised == read_words(text).count(f"nothing is synced. Set fsync{WITHDRAWN}") > 0
    assert "withdrawn" in report.format_run() and "another fix" in report.format_run()
    assert WITHDRAWN not in report.results.to_json().decode()


@pytest.mark.costly
def test_a_store_with_many_flaws_keeps_each_on_the_screen(tmp_path):
    store = Store(syncs=False, waits_for_replicas=False, keeps_data=False, keeps_log=False, resyncs=False, restart="no")
    assessment = assess(tmp_path, store, "--rate", "10")
    screen, findings = assessment.printed[assessment.printed.index("INVALID") :], tell_findings(assessment.results)
    assert len(findings) >= 5 and count_rows(screen.splitlines(), WIDTH) <= HEIGHT
    assert all(finding.title in read_words(screen) for finding in findings)
    assert all(row.says.split()[-1] in screen for row in assessment.results.assessment)


def interrupt(tmp_path, *failures):
    """Return an assessment with one row, which was interrupted before these failures had theirs."""
    assessment = SimulatedAssessment(tmp_path).play("replica-restart")
    assessment.record.interrupted = True
    assessment.record.parts += [Part("db", failure, failure, not_played="Ctrl-C", is_missing=True) for failure in failures]
    return assessment


def list_absences(results):
    return [row.why for row in list_table_rows(results, results.assessed.services[0]) if row.why]


def test_a_row_that_was_set_aside_and_not_replayed_says_so(tmp_path):
    assessment = interrupt(tmp_path, "primary-kill", "power-cut").play("primary-kill", down_s=3, takeover_s=3)
    assessment.record.first_tries = [replace(assessment.record.parts.pop(), set_aside="it was busy", was_overloaded=True)]
    results = finish(assessment)
    set_aside, never_played = list_absences(results)
    assert all(text in set_aside for text in ("set aside", "it was busy", "Ctrl-C")) and "not tested" not in set_aside
    assert never_played == "not tested: Ctrl-C"
    assert ["not tested" in reason.headline for reason in results.list_reasons() if "primary-kill" in reason.headline] == [False]


def test_as_above_stands_only_under_the_same_text(tmp_path):
    assessment = interrupt(tmp_path, "primary-stop", "primary-kill", "power-cut")
    assessment.record.parts[1].folder = "parts/begun"
    assert list_absences(finish(assessment)) == ["unknown: Ctrl-C", "not tested: Ctrl-C", "not tested: as above"]


@pytest.mark.parametrize(
    ("own", "whole"),
    [
        ("interrupted at 31.1 s", "the assessment was interrupted during replica-restart in db"),
        ("at 9.0 s: no disk", "the assessment was interrupted; in the run of replica-restart in db: at 9.0 s: no disk"),
    ],
)
def test_the_clock_of_a_row_is_not_that_of_the_assessment(tmp_path, own, whole):
    assessment = interrupt(tmp_path)
    (part,) = assessment.parts.values()
    part.cut_short = own
    assert finish(assessment).cut_short == whole


def test_a_risk_keeps_its_consequence_on_a_full_screen(played):
    results = multiply(played, [*[1] * 8, *[0] * 8])
    results.parts["parts/0"].standing_risks = [Fix("trap is on, so it waits. That can prevent the failover", "Unset trap")]
    screen = read_words(make_report(results).format_run())
    assert "That can prevent the failover" in screen and "Unset trap" not in screen


def test_the_screen_names_real_gaps_first_and_only_counts_what_does_not_apply(played):
    results = multiply(played, [0])
    results.assessed.not_played = [
        *(Part("db", failure, "", not_played="there is none") for failure in ("odd-member", "proxy-restart")),
        Part("db", "power-cut", "", not_played="it could destroy data", obstacle="guard"),
    ]
    report = make_report(results)
    screen = read_words(report.format_run())
    assert screen.index("power-cut") < screen.index("2 failures") and "odd-member" not in screen
    assert "odd-member, proxy-restart (there is none)" in read_words("\n".join(report.format_summary()))
    results.assessed.not_played.append(Part("db", "clock-step", "", not_played="left out by --nemesis"))
    assert "odd-member" in make_report(results).format_run()  # the user may have named it


def test_a_further_fix_comes_with_its_cost(played):
    results = multiply(played, [1])
    results.assessed.override = Override("fix.yaml", applied=["Set that too"], costs={"Set that too": "commits may then hang"})
    assert re.search(r"further fix Set that too.* commits may then hang", read_words(make_report(results).format_run()))
