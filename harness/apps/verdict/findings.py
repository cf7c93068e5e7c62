"""Finds the trials that broke a rule or a built-in check, and groups those with the same rule and the same pattern into one finding."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from splitbrain.harness.apps.verdict.effects import DOUBLE, HALF_DONE, PENDING, RACE, REFUSED, VIOLATIONS
from splitbrain.harness.apps.verdict.judge import Broken, Judge, select_check
from splitbrain.harness.apps.verdict.patterns import Pattern
from splitbrain.harness.store.trials import SERIAL, ScenarioRecord, TrialLog, TrialRecord

NO_FAULT = "no-fault"  # in the place of a pattern


@dataclass(eq=False)
class Finding:
    """The trials that broke one rule in one way.

    rule        its words, or the name of a difference in the effects
    check       the built-in check that the rule is, or the kind of that difference, or ""
    is_warning  it does not decide the verdict
    reason      why the scenario accepts it, if it does
    broken      number of a trial -> what was wrong in it
    lasting     the numbers of the trials that were still wrong when all were over
    patterns    number of a trial -> what its messages show
    clean_repeats  the repeats of its trials in which the rule held
    """

    scenario: ScenarioRecord
    rule: str
    pattern: str
    check: str = ""
    is_warning: bool = False
    reason: str = ""
    trials: list[TrialRecord] = field(default_factory=list)
    broken: dict[int, Broken] = field(default_factory=dict)
    lasting: set[int] = field(default_factory=set)
    patterns: dict[int, Pattern] = field(default_factory=dict)
    clean_repeats: list[TrialRecord] = field(default_factory=list)

    def add(self, trial: TrialRecord, broken: Broken, pattern: Pattern) -> None:
        """Count a trial among those that show it."""
        self.trials.append(trial)
        self.broken[trial.number], self.patterns[trial.number] = broken, pattern

    def absorb(self, other: Finding) -> None:
        """Take over the trials of a finding that is the same mistake."""
        self.trials += other.trials
        self.broken |= other.broken
        self.lasting |= other.lasting
        self.patterns |= other.patterns
        if other.check == HALF_DONE:  # a race that was held elsewhere says nothing about this one by passing its repeat
            self.clean_repeats += other.clean_repeats

    @property
    def first_broken(self) -> Broken:
        """What was wrong in its first trial, after which it is named."""
        return self.broken[self.trials[0].number]

    @property
    def shown_broken(self) -> Broken:
        """What was wrong in its example."""
        return self.broken[self.example.number]

    @property
    def cleared_numbers(self) -> set[int | None]:
        """The numbers of its trials that had a repeat in which nothing went wrong."""
        return {repeat.repeats for repeat in self.clean_repeats}

    @property
    def example(self) -> TrialRecord:
        """The trial to show: a repeat if there is one, since its cause is confirmed and its messages are complete."""
        cleared = self.cleared_numbers

        def list_drawbacks(trial: TrialRecord) -> tuple[int, ...]:
            return (
                trial.repeats is None,
                trial.number in cleared,
                not self.patterns[trial.number].name,
                len(trial.injections),
                trial.number not in self.lasting,
                trial.disturbed,
                trial.number,
            )

        return min(self.trials, key=list_drawbacks)

    @property
    def is_of_effects(self) -> bool:
        """True if it comes from comparing effects, and not from a rule or the checks that a rule can name."""
        return any(each.difference for each in self.broken.values())

    @property
    def is_confirmed(self) -> bool:
        """True if it occurred again when one of its trials was repeated: in every repeat of that trial, or in as many as it needs."""
        if not self.is_of_effects:
            return any(each.repeats is not None for each in self.trials)
        failed = Counter(each.repeats for each in self.trials if each.repeats is not None and each.repeats in self.broken)
        return any(number not in self.cleared_numbers or count >= self.broken[number].repeats for number, count in failed.items())

    @property
    def is_intermittent(self) -> bool:
        """True if it occurred in a repeat, but in too few to rule out chance."""
        return not self.is_confirmed and any(each.repeats in self.broken for each in self.trials)

    @property
    def is_cleared(self) -> bool:
        """True if its example was repeated, and nothing went wrong then."""
        return self.example.number in self.cleared_numbers

    @property
    def stands(self) -> bool:
        """True unless other trials' faults may just have delayed the application past the deadline. Effects also need a repeat."""
        if self.is_of_effects:
            return self.is_confirmed
        if self.lasting:
            return True
        undisturbed = [trial for trial in self.trials if not trial.disturbed]
        if self.clean_repeats:
            return any(trial.repeats is not None for trial in undisturbed)
        return bool(undisturbed)


def group_findings(log: TrialLog) -> list[Finding]:
    """Return the findings: those that decide first, in the order of their first trials."""
    findings: list[Finding] = []
    for scenario in log.scenarios:
        findings += _merge_same(_group_trials(Judge(log, scenario), bool(log.cut_short)))
    return sorted(findings, key=lambda finding: (finding.is_warning, not finding.pattern, finding.trials[0].number))


def _group_trials(judge: Judge, is_cut_short: bool) -> list[Finding]:
    findings: list[Finding] = []
    wrong = {trial.number: _list_broken(judge, trial, is_cut_short) for trial in judge.trials}
    placed: dict[int, list[Finding]] = {}  # number of a trial -> its findings
    for trial in judge.trials:
        for broken in wrong[trial.number]:
            repeats = [other for other in judge.trials if other.repeats == trial.number]
            failed = [repeat for repeat in repeats if any(map(broken.overlaps, wrong[repeat.number]))]
            # A repeat's messages are complete, so its pattern also holds for the trial that it repeats.
            pattern = judge.recognize(failed[0] if failed else trial)
            name = broken.select_pattern(pattern) if trial.injections else NO_FAULT
            finding = _find_confirmed(placed, trial, broken) or _find_covering(findings, broken, name)
            if finding is None:
                finding = _start_finding(judge.scenario, broken, name)
                findings.append(finding)
            placed.setdefault(trial.number, []).append(finding)
            finding.add(trial, broken, pattern)
            if any(map(broken.overlaps, judge.list_broken(trial, trial.final))):
                finding.lasting.add(trial.number)
            finding.clean_repeats += [repeat for repeat in repeats if repeat not in failed and _is_decided(repeat)]
    return findings


def _list_broken(judge: Judge, trial: TrialRecord, is_cut_short: bool) -> list[Broken]:
    """Return what was wrong at a trial's deadline, or before it if the run has ended first."""
    was_interrupted = is_cut_short and not trial.deadline
    if was_interrupted and trial.injections and trial.repeats is None:
        # What is too much before the deadline is worth a warning. What is missing may still have come.
        return [broken for broken in judge.list_broken(trial, trial.quiet) if broken.check in (RACE, DOUBLE, REFUSED)]
    return judge.list_broken(trial, trial.deadline)


def _is_decided(trial: TrialRecord) -> bool:
    return trial.deadline is not None and not trial.deadline.undecided


def _find_confirmed(placed: dict[int, list[Finding]], repeat: TrialRecord, broken: Broken) -> Finding | None:
    """Return the finding of the trial that this one repeats, if their effects are wrong in a table that they have in common."""
    if repeat.repeats is None or not broken.difference:
        return None
    return next((finding for finding in placed.get(repeat.repeats, ()) if broken.overlaps(finding.broken[repeat.repeats])), None)


def _find_covering(findings: list[Finding], broken: Broken, pattern: str) -> Finding | None:
    return next((finding for finding in findings if finding.pattern == pattern and finding.first_broken.covers(broken)), None)


def _start_finding(scenario: ScenarioRecord, broken: Broken, pattern: str) -> Finding:
    # Where the user has written rules, only they decide.
    decides = broken.rule in scenario.rules if scenario.rules else broken.check in (*VIOLATIONS, PENDING)
    reason = _find_acceptance(scenario, broken)
    return Finding(scenario, broken.rule, pattern, broken.check, is_warning=not decides or bool(reason), reason=reason)


def _find_acceptance(scenario: ScenarioRecord, broken: Broken) -> str:
    """Return why the user accepts it, or "". What shows in fewer tables than an accepted finding is the same bug, met at another point."""
    reason = scenario.accept.get(broken.rule, "")
    if reason or not broken.difference:
        return reason
    covering = [reason for name, reason in scenario.accept.items() if broken.difference.is_covered_by(name)]
    return covering[-1] if covering else ""


def _merge_same(findings: list[Finding]) -> Iterator[Finding]:
    """Yield the findings, without those that another one has absorbed."""
    races = [finding for finding in findings if all(select_check(trial) == SERIAL for trial in finding.trials)]
    for finding in findings:
        other = _find_same_mistake(finding, findings, races)
        if other is finding:
            yield finding
        else:
            other.absorb(finding)


def _find_same_mistake(finding: Finding, findings: list[Finding], races: list[Finding]) -> Finding:
    """Return the finding that stands for this one, which may be itself."""
    if finding.check == HALF_DONE:  # what is left half done in the same tables is one warning, whatever the pattern
        return min((other for other in findings if other.rule == finding.rule), key=lambda other: not other.pattern)
    if finding.pattern or finding not in races:
        return finding
    # A race that shows no pattern was only held elsewhere than one that breaks the same rule with a pattern.
    return next((race for race in races if race.pattern and race.first_broken.covers(finding.first_broken)), finding)
