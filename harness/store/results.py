"""results.json: the results of a check, also printed by `--json`. Runs and files have the same schema.

Scripts and CI read this, so its fields are stable; they are documented in docs/reference/result-fields.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import msgspec

from splitbrain.harness.core.errors import summarize_error
from splitbrain.harness.core.records.load_rate import LoadRate
from splitbrain.harness.core.records.reach import Unreached
from splitbrain.harness.core.verdicts.checker_rulings import apply_decision, list_rulings
from splitbrain.harness.core.verdicts.fault_costs import FaultCost
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.rulings import Decision, Doubt, Finding, Ruling, Waiver, decide
from splitbrain.harness.core.verdicts.verdict import (
    SCHEMA_VERSION,
    Anomaly,
    AtEnd,
    Example,
    Known,
    Primaries,
    Reason,
    Staleness,
    Verdict,
    Wrote,
    join_reasons,
    reconcile_reasons,
)
from splitbrain.harness.store.assessed_rows import Assessed, AssessedRow

INCOMPLETE_PREFIX = "the explanation is incomplete: "
NO_CHECKERS = Doubt("no-checkers", Reason("no-checkers", "no checker has examined this history"))


class Results(msgspec.Struct):
    """The results of checking one run or file.

    valid              true, false or "unknown"; null, with `error`, if the path cannot be checked
    reason             why the verdict is unknown, or what a valid one does not cover; one sentence
    reasons            `reason` as records with a code, a headline, a detail and a hint
    rulings            the findings, doubts and waivers from which the verdict follows; results of earlier releases have none
    checkers           name -> {"valid", "reason"?, "codes"? (of its reasons), "counts"?, "facts"?, "report"?}
    anomalies          the anomalies of all checkers, most severe first; `ops` are indices (positions, if a file has none)
    broken             the types in `counts` that violate the expected model
    at_end             how much acknowledged data was lost, partly missing or late at the end
    expected           the consistency model that was checked
    not, holds         the models that are ruled out, and the strongest that still hold
    coverage           the coverage checker's facts: faults requested, verified and exercised; detection power
    rules              the names of the checkers that are not built in
    meanings           the anomaly types of those checkers -> their own descriptions, or ""
    notes              remarks from reading the history
    incomplete         those of the notes that say which steps of the explanation failed
    guess              if a file's model was inferred: its name, and any other model that would change the verdict; one sentence

    Only for runs:

    example            if invalid: when the earliest reported violation occurred, and what happened then
    known              if invalid: a known finding with the same settings, faults and anomalies
    tested             "target", "workload", "nodes" (how many), the target's given "options", "seconds" with faults,
                       "serving": how many nodes have clients, if not all do, and "overrides": an attached system's replaced settings;
                       "own": the settings that the run took from it; "defect": a defect that the target saw, which explains the violations;
                       "assumes": the safe settings of the run's clients that an application's driver may lack;
                       "applied": in the run of the row `apply`, the services that the override has "recreated", "added" and left "down";
                       "scheduled": true if the faults were a schedule's lines; "unplayed": [name, why] for those never injected;
                       "application" and "database": their names, if the load went to one and the faults to the other
    availability       what each fault, episode or group with a shared outage cost: downtime, failover, rejoin and lost writes
    fixes              if invalid: the system's settings that explain the violations, and what to change
    new_lines          if invalid: a few log lines of a kind that no node had logged before the first fault, errors first
    convergence        if the nodes can dump their data: how the replicas converged
    final_reads        if the final reads waited for replicas: how long, and the outcome
    nodes              on attached containers or hosts: node -> its name there
    services           in a Compose project: node -> its service, with its number if the service is scaled
    versions           node -> the version of the system that it reported
    left_behind        what the run changed and could not restore, such as a container that is still down; one sentence each
    broken_containers  container -> what is wrong with it, for those that no longer work after the run, or have restarted unasked
    cut_short          if it ended early: when and why
    several_primaries  when more nodes than usual claimed to be primary
    staleness          how far the reads were behind; null if that was not measured
    rate               the rate that the load was to have, and the one that it reached; null if that was not measured
    left_down          the services that Docker would have left down, and that Splitbrain has started
    stays_down         they include all servers, or all that is in front of those, so Docker alone would never have served again
    cures              what would spare the project the costs that fail nothing, such as a restart policy that it lacks
    standing_risks     settings that can do harm in a way that no failure of the run provokes, such as eviction
    unreached          if valid: what the run did not reach, the most valuable first, each with the step that would
    warnings           failures outside the test itself, and data that nodes reported dropping by design

    Only for an assessment, which plays each failure in a run of its own, called a part:

    assessment         a row for each failure that was played
    assessed           its services, the failures that were not played, the episodes that followed, and the override with the fixes
    parts              the folder of each part -> its own results
    """

    schema: int
    path: str
    valid: bool | str | None
    reason: str = ""
    error: str = ""
    checkers: dict[str, dict[str, Any]] = {}
    anomalies: list[Anomaly] = []
    counts: dict[str, int] = {}
    broken: list[str] = []
    at_end: list[AtEnd] = []
    example: Example | None = None
    known: Known | None = None
    tested: dict[str, Any] = {}
    expected: str = ""
    not_: list[str] = msgspec.field(default_factory=list, name="not")
    holds: list[str] = []
    coverage: dict[str, Any] = {}
    convergence: dict[str, Any] = {}
    final_reads: dict[str, Any] = {}
    nodes: dict[str, str] = {}
    versions: dict[str, str] = {}
    notes: list[str] = []
    seed: int | None = None
    left_behind: list[str] = []
    cut_short: str = ""
    several_primaries: list[Primaries] = []
    warnings: list[str] = []
    rules: list[str] = []
    meanings: dict[str, str] = {}
    guess: str = ""
    availability: list[FaultCost] = []
    fixes: list[Fix] = []
    reasons: list[Reason] = []
    incomplete: list[str] = []
    services: dict[str, str] = {}
    unreached: list[Unreached] = []
    broken_containers: dict[str, str] = {}
    assessment: list[AssessedRow] = []
    assessed: Assessed | None = None
    parts: dict[str, Results] = {}
    staleness: Staleness | None = None
    left_down: list[str] = []
    stays_down: bool = False
    cures: list[Fix] = []
    standing_risks: list[Fix] = []
    rulings: list[Ruling] = []
    new_lines: list[Wrote] = []
    rate: LoadRate | None = None

    def __post_init__(self) -> None:
        rows = [*self.assessment, *(self.assessed.episodes + self.assessed.first_tries if self.assessed else ())]
        if any(row.part not in self.parts for row in rows):  # a stored file then counts as damaged
            raise ValueError("a row of the assessment has no part")

    @property
    def names(self) -> dict[str, str]:
        """What reports call each node that has another name than n1, n2, ...: its Compose service, or else its container or host."""
        return self.nodes | self.services

    def list_reasons(self) -> list[Reason]:
        """Return the reasons as records, even if only `reason` was set, as by earlier releases."""
        return reconcile_reasons(self.reason, self.reasons)

    def set_reasons(self, *reasons: Reason) -> None:
        """Replace both `reasons` and `reason`."""
        self.reasons, self.reason = list(reasons), join_reasons(reasons)

    def add_doubt(self, doubt: Doubt) -> None:
        """Decide again with one more doubt, which must void nothing."""
        self.rulings = [*self.rulings, doubt]
        self.valid = decide(self.rulings).valid
        if self.valid == "unknown":
            self.holds = []
            self.set_reasons(doubt.reason, *self.list_reasons())

    def to_json(self) -> bytes:
        """Return the results as one line of JSON. Equal results give identical bytes."""
        return msgspec.json.encode(self, enc_hook=str)

    @property
    def label(self) -> str:
        """The verdict as a word: VALID, INVALID or UNKNOWN."""
        return "VALID" if self.valid is True else "INVALID" if self.valid is False else "UNKNOWN"

    @property
    def exit_code(self) -> int:
        """The command's exit code: 0 valid, 1 invalid, 2 unknown, 254 if the path cannot be checked."""
        return {True: 0, False: 1, None: 254}.get(self.valid, 2)  # type: ignore[arg-type]


def format_schema() -> str:
    """Return the JSON Schema of results.json."""
    components = msgspec.json.schema(Results)
    described = {"$schema": "https://json-schema.org/draft/2020-12/schema", "title": "Splitbrain's results.json", **components}
    return msgspec.json.format(msgspec.json.encode(described), indent=2).decode() + "\n"


def combine_verdicts(
    path: str, verdicts: Mapping[str, Verdict], expected: str, notes: list[str], of_rules: Sequence[Ruling] = ()
) -> Results:
    """Decide on the checkers' verdicts and the rulings of the rules. Return results with all anomalies and models that are not voided."""
    of_checkers = [ruling for name, verdict in verdicts.items() for ruling in list_rulings(name, verdict)]
    rulings = list(dict.fromkeys([*(of_checkers if verdicts else [NO_CHECKERS]), *of_rules]))
    decision = decide(rulings)
    waivers = [ruling for ruling in rulings if isinstance(ruling, Waiver)]
    remaining = {name: apply_decision(name, verdict, decision, waivers) for name, verdict in verdicts.items()}
    results = Results(SCHEMA_VERSION, path, decision.valid, expected=expected, notes=notes, rulings=rulings)
    for name, verdict in remaining.items():
        add_checker(results, name, verdict)
    for finding in decision.findings:
        if finding.rule not in verdicts:
            _add_types(results, {finding.reason.code: finding.count}, [finding.reason.code])
    if decision.valid == "unknown" and any(doubt.rule not in verdicts for doubt in decision.doubts):
        results.holds = []
    _add_reasons(results, decision, remaining, waivers)
    results.coverage = remaining["coverage"].facts if "coverage" in remaining else {}
    return results


def add_checker(results: Results, name: str, verdict: Verdict) -> None:
    """Add a checker's entry, anomalies and models. That does not change the verdict."""
    entry: dict[str, Any] = {"valid": verdict.valid}
    codes = [reason.code for reason in verdict.list_reasons()]
    for field, value in (("reason", verdict.reason), ("codes", codes), ("counts", verdict.counts), ("facts", verdict.facts)):
        if value:
            entry[field] = value
    results.checkers[name] = entry
    results.anomalies += verdict.anomalies
    results.at_end += verdict.at_end
    _add_types(results, verdict.counts, (verdict.broken or verdict.counts) if verdict.valid is False else ())
    results.not_ += [model for model in verdict.not_models if model not in results.not_]
    results.holds += [model for model in verdict.holds if model not in results.holds]


def _add_types(results: Results, counts: Mapping[str, int], broken: Iterable[str]) -> None:
    results.broken += [type_ for type_ in broken if type_ not in results.broken]
    for type_, count in counts.items():
        results.counts[type_] = results.counts.get(type_, 0) + count


def _add_reasons(results: Results, decision: Decision, verdicts: Mapping[str, Verdict], waivers: Sequence[Waiver]) -> None:
    """Give the reasons that decide first, since the first becomes the headline. In an invalid verdict, the others are notes."""
    deciding: Sequence[Finding | Doubt] = decision.findings or decision.doubts
    reasons = [ruling.reason for ruling in deciding if ruling.rule not in verdicts]
    remarks: list[Reason] = []
    for name, verdict in verdicts.items():
        if verdict.valid == decision.valid:
            reasons += verdict.list_reasons()
        elif decision.valid is not False:
            remarks += verdict.list_reasons()
        elif verdict.reason:
            results.notes.append(f"{name}: {verdict.reason}")
    refusals = [waiver.reason for waiver in waivers if not waiver.allows and not waiver.settles and decision.findings]
    results.set_reasons(*dict.fromkeys([*reasons, *refusals, *remarks]))


@contextmanager
def note_failed_explanation(title: str, results: Results) -> Iterator[None]:
    """Turn an exception in a step that only explains the verdict into an item of `incomplete`."""
    try:
        yield
    except Exception as error:
        results.incomplete.append(f"{INCOMPLETE_PREFIX}{title} failed: {summarize_error(error)}")


def make_error_results(path: str, error: str) -> Results:
    """Return the results for a path that cannot be checked, with the reason."""
    return Results(SCHEMA_VERSION, path, None, error=error)
