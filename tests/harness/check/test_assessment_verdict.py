"""An assessment's rows have the figures of their own failure, and it is valid only if nothing is missing, new or worse."""

import copy
from random import Random

import pytest

from splitbrain.harness.apps.recording.accepted import load_accepted
from splitbrain.harness.check import assessment_rules, row_verdict
from splitbrain.harness.check.assessment import judge_assessment
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.verdicts.rulings import ALL, Doubt, Finding, Scope, Waiver, decide
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.accepted_rows import load_accepted_rows
from splitbrain.harness.store.assessment import AssessedService, Part
from testkit.checkers.histories_availability import REFUSE, SimulatedRun, to_ns
from testkit.harness.assessments import HEALED_S, SimulatedAssessment, simulate_failure, simulate_weak_cluster
from testkit.harness.decisions import add_rulings

ISOLATION = 'accept."lost-write: primary-isolation in db"'


@pytest.fixture(scope="module")
def played(tmp_path_factory):
    return simulate_weak_cluster(tmp_path_factory.mktemp("store"))


@pytest.fixture
def weak(played):
    return copy.deepcopy(played)


def keep(assessment, *failures):
    """Remove all other failures, and return the results of the last of these."""
    assessment.record.parts = [part for part in assessment.record.parts if part.failure in failures]
    return assessment.parts.get(assessment.record.parts[-1].folder)


def judge(assessment, accept=""):
    file = assessment.folder.parent / "accept.toml"
    file.write_text(accept)
    assessment.record.accepted = load_accepted_rows(str(file))
    return judge_assessment(assessment.folder, assessment.record, assessment.parts)


def get_accept_lines(results):
    return dict(make_report(results).list_parts())["to accept"]


def test_each_row_has_the_figures_of_its_own_failure(weak):
    rows = judge(weak).assessment
    assert {row.failure: row.lost for row in rows} == weak.truly_lost
    assert [row.valid for row in rows] == [True, True, False, False]
    assert [row.writes_down_s for row in rows] == pytest.approx([0, 3, 0, 8], abs=0.1)


@pytest.mark.parametrize(("rejoins", "recovered_s"), [({"n2": 13}, 4), ({}, None)])
def test_a_row_with_several_steps_has_the_longest_recovery_of_any(tmp_path, rejoins, recovered_s):
    run = SimulatedRun(18).inject("kill", 3, 4, rejoins={"n1": 5}, nodes=["n1"]).inject("kill", 8, 9, rejoins=rejoins, nodes=["n2"])
    assessment = SimulatedAssessment(tmp_path).play(
        "primary-kill", run=run.add_load(lambda at, *_: REFUSE if 3 <= at < 5 else None, rate=10)
    )
    assessment.record.parts[0].steps = ["kill", "kill"]
    assert judge(assessment).assessment[0].recovered_s == recovered_s


def test_the_released_fields_cover_all_parts(weak):
    for own in weak.parts.values():
        own.coverage["faults"] = {"kill": {"exercised": 1}}
    before = copy.deepcopy(weak.parts)
    results = judge(weak)
    lost = sum(weak.truly_lost.values())
    assert results.broken == ["lost-write", "not-recovered"]
    assert results.counts["lost-write"] == sum(counts.on_no_node for counts in results.at_end) == lost
    assert sum(cost.lost for cost in results.availability) == lost
    assert results.checkers["not-recovered"]["valid"] is False
    assert results.coverage["faults"]["kill"]["exercised"] == 4
    assert weak.parts == before


@pytest.mark.parametrize(
    ("absent", "valid"),
    [({"not_played": "no replica"}, True), ({"not_played": "no copy", "is_missing": True}, "unknown"), ({}, "unknown")],
)
def test_only_a_failure_that_does_not_apply_may_be_absent(weak, absent, valid):
    keep(weak, "primary-kill")
    weak.record.parts.append(Part("db", "replica-restart", "a replica restarts", **absent))
    assert judge(weak).valid == valid


@pytest.mark.parametrize(("failure", "valid"), [("primary-kill", "unknown"), ("power-cut", False)])
def test_an_interruption_voids_a_pass_but_no_finding(weak, failure, valid):
    keep(weak, failure)
    weak.record.interrupted = True
    results = judge(weak)
    assert results.valid == valid
    assert {case.outcome for case in make_report(results).list_cases()} & {"error", "failure"}


def test_no_row_is_no_pass(weak):
    keep(weak, "primary-stop")
    assert judge(weak).valid == "unknown"


@pytest.mark.parametrize(
    ("failure", "code", "valid"),
    [("episodes", "fault-not-tested", True), ("episodes", "not-healed", "unknown"), ("primary-kill", "fault-not-tested", "unknown")],
)
def test_only_episodes_that_lacked_time_may_be_undecided(weak, failure, code, valid):
    last = keep(weak, "replica-restart", "primary-kill")
    weak.record.parts[-1].failure = failure
    last.valid = "unknown"
    last.set_reasons(Reason(code, "why"))
    add_rulings(last)
    results = judge(weak)
    assert results.valid == valid and results.reasons


def test_episodes_count_for_the_verdict_but_are_no_row(weak):
    keep(weak, "primary-kill", "power-cut")
    weak.record.parts[-1].failure = "episodes"
    results = judge(weak)
    assert (results.valid, [row.failure for row in results.assessment]) == (False, ["primary-kill"])


def test_a_cache_may_lose_writes_but_must_recover(weak):
    weak.record.services = [AssessedService("db", "Redis", 3, cache='save ""')]
    results = judge(weak)
    assert [row.valid for row in results.assessment] == [True, True, True, False]
    assert results.broken == ["not-recovered"]
    assert "cache" in make_report(results).describe_headline()


def test_the_printed_lines_accept_the_findings_which_are_still_shown(weak):
    results = judge(weak, get_accept_lines(judge(weak)).replace("YOUR REASON", "ticket 7"))
    assert (results.valid, results.broken) == (True, [])
    assert all(anomaly.allowed for anomaly in results.anomalies)
    shown = make_report(results).format_run()
    assert "ticket 7" in shown and str(weak.truly_lost["primary-isolation"]) in shown


@pytest.mark.parametrize("dropped", range(3))
def test_a_line_accepts_no_other_type_or_failure(weak, dropped):
    lines = get_accept_lines(judge(weak)).splitlines()
    line = lines.pop(dropped)
    results = judge(weak, "\n".join([*lines, line.replace(" in db", " in other")]))
    assert results.valid is False
    assert [each for each in get_accept_lines(results).splitlines() if not each.startswith("#")] == [line]
    assert len(results.assessed.unused) == 1


@pytest.mark.parametrize(
    ("bound", "valid"),
    [
        ('max_loss = "1.1s"', True),
        ("max_loss = 0.9", False),
        ("max_count = {lost}", True),
        ("max_count = {fewer}", False),
        ("max_outage = 9", True),
        ("max_outage = 7", False),
    ],
)
def test_a_finding_beyond_its_bound_fails(weak, bound, valid):
    keep(weak, "power-cut")
    lost = weak.truly_lost["power-cut"]
    line = f'accept."lost-write: power-cut in db" = {{ reason = "known", {bound.format(lost=lost, fewer=lost - 1)} }}'
    assert judge(weak, f'{line}\naccept."not-recovered: power-cut in db" = "known"').valid is valid


def test_losing_everything_is_within_no_number_of_seconds(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("primary-isolation", lost=(0, 6))
    results = judge(assessment, f'{ISOLATION} = {{ reason = "known", max_loss = "60s" }}')
    assert results.valid is False
    assert judge(assessment, get_accept_lines(results)).valid is True


def test_an_accepted_finding_hides_no_undecided_checker(weak):
    keep(weak, "primary-isolation").rulings.append(Doubt("not-recovered", Reason("not-healed", "not healed")))
    assert judge(weak, f'{ISOLATION} = "known"').valid == "unknown"


@pytest.mark.parametrize("failure", ["primary-kill", "primary-isolation"])
def test_undecided_writes_are_neither_no_loss_nor_an_accepted_one(weak, failure):
    own = keep(weak, failure)
    own.at_end[0].undecided, own.at_end[0].doubts = 5, [Reason("no-final-read", "a read failed")]
    if own.valid:
        own.valid = "unknown"
    add_rulings(own)
    (row,) = judge(weak, f'{ISOLATION} = "known"').assessment
    assert (row.valid, row.lost) == ("unknown", weak.truly_lost[failure] or None)


def test_a_loss_shows_that_its_fault_had_an_effect(weak):
    keep(weak, "primary-isolation").rulings.append(Doubt("coverage", Reason("fault-not-tested", "it was idle")))
    assert judge(weak, f'{ISOLATION} = "known"').valid is True


def test_a_slow_start_is_part_of_the_recovery_and_no_failover(tmp_path):
    run = simulate_failure("primary-kill", down_s=7.5)
    heal = next(op for op in run.ops if (op.f, op.type, op.time) == ("heal", "ok", to_ns(HEALED_S)))
    heal.time = to_ns(HEALED_S + 1.9)
    (row,) = judge(SimulatedAssessment(tmp_path).play("primary-kill", run=run)).assessment
    assert (row.down_until_healed, row.fault_s, row.recovered_s) == (True, 7, 2)


def test_an_accepted_crash_excuses_no_other(weak):
    own = keep(weak, "primary-kill")
    own.valid, own.broken, own.counts = False, ["unexpected-exit"], {"unexpected-exit": 1}
    own.anomalies = [Anomaly("unexpected-exit", "n1 crashed", kind="connection refused")]
    add_rulings(own)
    lines = get_accept_lines(judge(weak))
    assert judge(weak, lines).valid is True
    own.anomalies[0].kind = "segmentation fault"
    add_rulings(own)
    assert judge(weak, lines).valid is False


def test_one_file_serves_a_recording_too(tmp_path):
    file = tmp_path / "accept.toml"
    file.write_text(f'within = 9\naccept."race: orders in POST /orders" = "a"\n{ISOLATION} = {{ reason = "b", max_count = 5 }}')
    assert list(load_accepted_rows(str(file))) == ["lost-write: primary-isolation in db"]
    assert load_accepted(str(file), [])[1] == {"race: orders in POST /orders": "a"}


@pytest.mark.parametrize(
    "text",
    [
        "accept = 1",
        "accept.",
        'acept.x = "a"',
        'accept."lost-write: primary-kil in db" = "a"',
        'accept."lost-write" = "a"',
        'accept."not-recovered: power-cut in db" = { reason = "a", max_loss = 1 }',
        *(f"{ISOLATION} = {value}" for value in ('" "', "true", "{ max_count = 1 }")),
        *(
            f'{ISOLATION} = {{ reason = "a", {bound} }}'
            for bound in ("max_lost = 1", "max_count = -1", "max_loss = nan", 'max_loss = "2T"')
        ),
    ],
)
def test_a_mistake_in_the_file_is_refused_with_a_hint(weak, text):
    with pytest.raises(UsageError) as refusal:
        judge(weak, text)
    assert "accept.toml" in refusal.value.seen and refusal.value.way_out


def test_a_lack_of_time_excuses_no_other_doubt_about_the_episodes(weak):
    episodes = keep(weak, "replica-restart", "primary-kill")
    weak.record.parts[-1].failure = "episodes"
    episodes.valid = "unknown"
    episodes.set_reasons(Reason("idle-line", "too short"), Reason("other", "a node was not read"))
    add_rulings(episodes)
    assert judge(weak).valid == "unknown"


def set_first_try(assessment, failure):
    """Make the part of this failure a first try, and let the clean run of primary-kill stand for its second. Return its results."""
    own = keep(assessment, "primary-kill", failure)
    first = assessment.record.parts.pop()
    first.set_aside, first.was_overloaded, assessment.record.parts[0].failure = "it was busy", True, failure
    assessment.record.first_tries = [first]
    return own


def test_a_first_try_keeps_its_loss_but_not_its_timeout(weak):
    set_first_try(weak, "power-cut")
    results = judge(weak)
    assert (results.valid, results.broken, [row.valid for row in results.assessment]) == (False, ["lost-write"], [True])
    assert judge(weak, get_accept_lines(results)).valid is True


def test_a_loss_in_a_first_try_that_was_in_doubt_remains_in_doubt(weak):
    set_first_try(weak, "power-cut").rulings.append(Doubt("stray-load", Reason("stray-load", "it went elsewhere"), voids=(ALL,)))
    assert judge(weak).valid == "unknown"


def test_a_first_try_that_cannot_be_checked_is_no_pass(weak):
    set_first_try(weak, "power-cut")
    del weak.parts[weak.record.first_tries[0].folder]
    assert judge(weak).valid == "unknown"


@pytest.mark.parametrize("is_unhealthy", [False, True])
def test_a_finding_hides_no_doubt_about_the_recovery(weak, is_unhealthy):
    own, doubt = keep(weak, "primary-isolation"), "n2 was still down"
    if is_unhealthy:
        weak.record.parts[0].unhealthy = doubt
    else:
        own.rulings.append(Doubt("not-recovered", Reason("recovery-undecided", doubt)))
    results = judge(weak)
    shown = dict(make_report(results).list_parts())
    assert results.valid is False and doubt in shown["why unknown"] and doubt in results.reason
    assert "loses writes" in shown["INVALID"] and "recover" in shown["INVALID"]


@pytest.mark.parametrize(("type_", "harm"), [("stays-down", "stays down"), ("unexpected-exit", "crashes")])
def test_a_loss_hides_no_other_finding_of_its_row(weak, type_, harm):
    keep(weak, "primary-isolation").rulings.append(Finding("other", Reason(type_, "it happened")))
    headline = make_report(judge(weak)).describe_headline()
    assert "loses writes" in headline and harm in headline


@pytest.mark.parametrize("seed", range(30))
def test_the_order_of_the_rules_changes_no_verdict(weak, seed):
    rng = Random(seed)
    lines = [line for line in get_accept_lines(judge(weak)).splitlines() if rng.random() < 0.85]
    if rng.random() < 0.4:
        set_first_try(weak, "power-cut")
    weak.record.interrupted = rng.random() < 0.2
    weak.record.services[0].cache = rng.choice(["", "", "no snapshots"])
    weak.record.parts[0].unhealthy = rng.choice(["", "", "it has no primary"])

    def judge_all():
        results = judge(weak, "\n".join(lines))
        assert results.valid == decide(results.rulings).valid
        return results.valid, [(row.valid, row.findings) for row in results.assessment], set(results.rulings)

    before = judge_all()
    for rules in (row_verdict.ROW_RULES, assessment_rules.ASSESSMENT_RULES):
        original = list(rules)
        rng.shuffle(rules)
        try:
            assert judge_all() == before
        finally:
            rules[:] = original


def fail(*arguments):
    raise KeyError("it broke")


@pytest.mark.parametrize(("module", "name"), [(row_verdict, "ROW_RULES"), (assessment_rules, "ASSESSMENT_RULES")])
def test_a_rule_that_raises_passes_nothing_and_hides_no_finding(weak, module, name):
    rules = getattr(module, name)
    rules.insert(0, fail)
    try:
        assert judge(weak).valid is False
        keep(weak, "primary-kill")
        results = judge(weak)
    finally:
        rules.remove(fail)
    assert results.valid == "unknown" and "it broke" in results.reason
    shown = dict(make_report(results).list_parts())
    assert "the rule fail failed" in shown.get("why unknown", shown["UNKNOWN"]) and "to accept" not in shown


@pytest.mark.parametrize("name", ["list_open_risks", "describe_overload"])
def test_an_explanation_that_raises_changes_no_verdict(weak, monkeypatch, name):
    keep(weak, "primary-kill")
    monkeypatch.setattr(f"{judge_assessment.__module__}.{name}", fail)
    results = judge(weak)
    assert results.valid is True and "it broke" in " ".join(make_report(results).format().split())


@pytest.mark.costly
@pytest.mark.parametrize("losses", [[(5, 6), (5, 10)], [(5, 10), (5, 6)], [(0, 6), (5, 6)]])
def test_one_printed_line_accepts_the_losses_of_both_tries(tmp_path, losses):
    assessment = SimulatedAssessment(tmp_path)
    for lost in losses:
        assessment.play("primary-isolation", lost=lost, takeover_s=3)
    first = assessment.record.parts.pop(0)
    first.set_aside, assessment.record.first_tries = "it was busy", [first]
    assert judge(assessment, get_accept_lines(judge(assessment))).valid is True


def test_a_replay_leaves_the_doubt_about_a_loss_whose_twin_was_about_an_outage(weak):
    own = set_first_try(weak, "primary-isolation")
    own.rulings.append(Finding("availability", Reason("outage-too-long", "it was down")))
    for finding in decide(own.rulings).findings:
        own.rulings.append(Doubt("data-discarded", Reason("data-discarded", f"{finding.rule} proves nothing"), (Scope(finding.rule),)))
    assert judge(weak).valid == "unknown"


def test_an_accepted_broken_node_excuses_no_writes_that_nobody_read(weak):
    own = keep(weak, "primary-kill")
    own.valid, own.broken, own.counts = False, ["not-recovered"], {"not-recovered": 1}
    own.anomalies = [Anomaly("not-recovered", "n3 is down", witness={"node": "n3"})]
    own.at_end[0].unread, own.at_end[0].nodes = ["n3"], ["n1", "n2"]
    add_rulings(own).rulings.append(Doubt("coverage", Reason("no-final-read", "no final read succeeded on n3")))
    lines = get_accept_lines(judge(weak))
    assert judge(weak, lines).valid is True
    own.at_end[0].undecided, own.at_end[0].doubts = 5, [Reason("no-final-read", "only n3 has their keys")]
    assert judge(weak, lines).valid == "unknown"


def test_a_loss_within_its_limit_also_shows_that_its_fault_had_an_effect(weak):
    own = keep(weak, "primary-isolation")
    own.rulings += [
        Waiver("max-loss", Reason("loss-accepted", "within 9 s"), (ALL,)),
        Doubt("coverage", Reason("fault-not-tested", "idle")),
    ]
    own.valid = "unknown"
    assert judge(weak).valid is True


def test_the_details_name_each_ruling_by_its_row(weak):
    set_first_try(weak, "primary-isolation")
    rulings = " ".join(make_report(judge(weak, f'{ISOLATION} = "ticket 7"')).format(in_full=True).rpartition("  rulings ")[2].split())
    assert "first try" in rulings and "ticket 7" in rulings and "parts/" not in rulings


def play_crash_loop(folder, codes):
    run = simulate_failure("primary-kill")
    for number, code in enumerate(codes):
        run.emit(1 + number / 4, "unexpected-exit", node="n2", code=code)
    return SimulatedAssessment(folder).play("primary-kill", run=run)


def test_one_line_accepts_a_crash_however_often_it_recurs_and_no_other(tmp_path):
    short, long = play_crash_loop(tmp_path / "short", [1] * 3), play_crash_loop(tmp_path / "long", [1] * 12)
    assert judge(long, get_accept_lines(judge(short))).valid is True
    lines = get_accept_lines(judge(long))
    assert judge(play_crash_loop(tmp_path / "other", [1, None]), lines).valid is False
    bounded = [lines.replace('"YOUR REASON"', f'{{ reason = "known", max_count = {most} }}') for most in (11, 12)]
    assert [judge(long, text).valid for text in bounded] == [False, True]


def test_the_lines_say_if_they_leave_a_row_undecided(weak):
    own = keep(weak, "primary-kill", "primary-isolation")
    assert "primary-isolation" not in get_accept_lines(judge(weak)).splitlines()[-1]
    own.rulings.append(Doubt("coverage", Reason("no-final-read", "no final read succeeded")))
    lines = get_accept_lines(judge(weak))
    assert judge(weak, lines).valid == "unknown" and lines.endswith("-primary-isolation")
