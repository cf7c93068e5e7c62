"""Words the rows of an assessment: the cells of the table, and the line that is printed when a row is known.

A cell holds one figure or one short phrase. `figures.py` words what that leaves out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.check.assessed_row import CRASH, NOT_RECOVERED, find_main_cost
from splitbrain.harness.check.assessment_rules import lacks_only_time
from splitbrain.harness.check.restarts.left_broken import RESTARTED_UNASKED
from splitbrain.harness.check.row_verdict import UNHEALTHY
from splitbrain.harness.core.failures import get_expectation, list_failure_names
from splitbrain.harness.core.failures.declaration import Expectation
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.fault_costs import Outage
from splitbrain.harness.report.assessment.losses import format_loss_cell
from splitbrain.harness.report.fault_costs import MAX_UNSTATED_PRECISION_S, describe_accepted_loss
from splitbrain.harness.report.summary import describe_headline
from splitbrain.harness.report.unreached import GAP_LABEL
from splitbrain.harness.store.assessed_rows import Assessed, AssessedRow
from splitbrain.harness.store.assessment import EPISODES, AssessedService, Part
from splitbrain.harness.store.results import Results

HEADING = ("failure", "outage", "lost writes", "anomalies", "recovered", "verdict")
UNTIL_BACK, WHILE_IT_LASTS, STAYS_DOWN = "until it is back", "while it lasts", "stays down"
NOT_TESTED = GAP_LABEL
NO_ANOMALY, READS_UNTESTED = "none", f"reads {NOT_TESTED}"
BY_HAND, NOT_TIMED = "by hand", "not timed"
REPLICAS_DIFFER, STALE_READ = "replicas-differ", "stale-read"
NAMED_ANOMALIES = {CRASH: "a crash", REPLICAS_DIFFER: "replicas differ"}  # the findings that no figure of the table shows
DOUBTFUL_RECOVERIES = {UNHEALTHY: "unhealthy", "recovery-undecided": "unknown"}  # by the code of the doubt


class TableRow(NamedTuple):
    """A line of the table, escaped. One that was not played has no `cells`, and says `why`. `style` is its class on the page.

    `allowed_stale_s` is the age of its stalest read, if that is its only anomaly and breaks no promise.
    """

    says: str
    cells: Sequence[str]
    style: str
    why: str = ""
    allowed_stale_s: float | None = None


def get_assessed(results: Results) -> Assessed:
    """Return what the results of an assessment have besides their rows."""
    assert results.assessed is not None
    return results.assessed


def list_played(results: Results) -> list[AssessedRow]:
    """Return the rows, their first tries, and then the runs of episodes."""
    assessed = get_assessed(results)
    return [*results.assessment, *assessed.first_tries, *assessed.episodes]


def name_row(results: Results, row: AssessedRow | Part) -> str:
    """Return the failure as a clause, with its service if there are several."""
    says = "combined faults" if row.failure == EPISODES else row.says
    return f"{row.service}: {says}" if len(get_assessed(results).services) > 1 else says


def describe_service(service: AssessedService) -> str:
    """Describe a service, as in `db (PostgreSQL 15 with Patroni, 3 nodes)`."""
    facts = [service.title, format_count(service.nodes, "node")]
    if service.cache:
        facts.append("a cache")
    described = f"{service.name} ({', '.join(filter(None, facts))})"
    return f"{service.application} on {described}" if service.application else described


def describe_part(own: Results) -> str:
    """Return the headline of a part, without the name of its system."""
    return describe_headline(own)[1].removeprefix(f"{own.tested.get('subject')}: ")


def format_progress(results: Results, part: Part) -> str:
    """Return what is printed when a part has ended or was skipped: one line, and one more for each node that stayed broken."""
    for row in list_played(results):
        if row.part == part.folder:
            lines = [f"{name_row(results, row)}: {describe_figures(results, row)}"]
            lines += [f"  {line}" for line in describe_broken_nodes(results.parts[row.part])]
            return "\n".join(map(escape_line, lines))
    return escape_line(f"{name_row(results, part)}: {describe_absence(part)}")


def describe_broken_nodes(own: Results, shorten: Callable[[str], str] = str) -> list[str]:
    """Return a sentence for each node that stayed broken, as `shorten` leaves it. Nodes of which the same is said share one."""
    subjects: dict[str, list[str]] = {}
    for anomaly in own.anomalies:
        if anomaly.type == NOT_RECOVERED:
            subject, _, predicate = shorten(anomaly.message).partition(" ")
            subjects.setdefault(predicate, []).append(subject)
    return [label_nodes(f"{', '.join(nodes)} {predicate}", own.names) for predicate, nodes in subjects.items()]


def describe_absence(part: Part) -> str:
    """Say why a failure has no row."""
    if part.awaits_replay:
        return f"unknown: played, but set aside because {part.set_aside}, and not played again ({part.not_played})"
    outcome = "unknown" if part.folder and part.is_missing else NOT_TESTED
    return f"{outcome}: {part.not_played}" if part.not_played else outcome


def describe_figures(results: Results, row: AssessedRow) -> str:
    """Return a row's verdict and figures without the table's heading."""
    return describe_cells(list_cells(row, results.parts[row.part]))


def describe_cells(cells: Sequence[str]) -> str:
    *figures, verdict = cells
    titled = dict(zip(HEADING[1:], figures, strict=False))
    if titled["anomalies"] in (NO_ANOMALY, READS_UNTESTED):
        del titled["anomalies"]
    shown = [f"{title}: {cell}" for title, cell in titled.items() if cell and cell != NOT_TIMED]
    return f"{verdict} ({'; '.join(shown)})"


def list_table_rows(results: Results, service: AssessedService) -> Iterator[TableRow]:
    """Yield the lines of one service, in the order of the declared failures. Those of a later release follow.

    A failure without a row has a line only if it should have had one. The remarks name the others.
    """
    played = [row for row in (*get_assessed(results).first_tries, *results.assessment) if row.service == service.name]
    absent = {part.failure: part for part in get_assessed(results).not_played if part.service == service.name and part.is_missing}
    reason_above = ""
    absent.pop(EPISODES, None)
    for failure in dict.fromkeys([*list_failure_names(), *(row.failure for row in played), *absent]):
        for row in (row for row in played if row.failure == failure):
            cells = [escape_line(cell) for cell in list_cells(row, results.parts[row.part])]
            yield TableRow(escape_line(row.says), cells, choose_style(cells[-1]), allowed_stale_s=_find_allowed_staleness(row))
            reason_above = ""
        if part := absent.get(failure):
            why = describe_absence(part)
            shown = f"{why.partition(':')[0]}: as above" if why == reason_above else why
            yield TableRow(escape_line(part.says), (), "unknown", escape_line(shown))
            reason_above = why


def _find_allowed_staleness(row: AssessedRow) -> float | None:
    if not row.stale_reads or has_two_primaries(row):
        return None
    if any(finding.type in (STALE_READ, *NAMED_ANOMALIES) for finding in row.findings):
        return None
    return row.stale_s


def list_table_cells(results: Results) -> list[list[str]]:
    """Return the rows that were played as unescaped cells, the heading first."""
    rows = [*results.assessment, *get_assessed(results).first_tries]
    return [list(HEADING), *([name_row(results, row), *list_cells(row, results.parts[row.part])] for row in rows)]


def choose_style(verdict: str) -> str:
    """Return the page's class for the word in the column `verdict`, so that a word always has the same colour."""
    return verdict if verdict in ("valid", "invalid") else "unknown"


def has_two_primaries(row: AssessedRow) -> bool:
    """Return whether two nodes claimed one role at any time."""
    return bool(row.two_primaries_s) or row.two_primaries_remain


def list_cells(row: AssessedRow, own: Results) -> list[str]:
    """Return a row's unescaped cells, from the outage to the verdict. `own` are the results of its run."""
    figures = [_format_downtime(row, own), format_loss_cell(row, own), _format_anomalies(row), _format_recovery(row, own)]
    return [*figures, format_row_verdict(row, own)]


def waits_for_node(row: AssessedRow) -> bool:
    """Return whether a row's downtime is only as long as the run kept a node away. If all are away, that goes without saying."""
    return row.down_until_healed and get_expectation(row.failure) in (Expectation.NO_OUTAGE, Expectation.TAKEOVER, Expectation.REDEPLOY)


def waits_for_end(row: AssessedRow) -> bool:
    """Return whether a row's downtime is only as long as the run kept up a failure that takes no node away."""
    return row.down_until_healed and get_expectation(row.failure) is Expectation.RECOVERY


def ignores_new_primary(row: AssessedRow) -> bool:
    """Return whether another node took over, and yet writes resumed only when the old primary was back."""
    return bool(row.new_primary) and row.down_until_healed and get_expectation(row.failure) is Expectation.TAKEOVER


def _format_downtime(row: AssessedRow, own: Results) -> str:
    cost = find_main_cost(own)
    if cost is None or cost.writes is None:
        return NOT_TIMED
    if row.stays_down:
        return STAYS_DOWN
    outage = cost.writes
    if not outage.ended and any(reason.code == RESTARTED_UNASKED for reason in own.list_reasons()):  # the load ended with the faults
        return NOT_TIMED
    if not outage.down_s and has_two_primaries(row):  # "0 s" would look like the best of outcomes
        return "split brain"
    if not outage.down_s and row.lost:
        return "writes lost"
    if outage.ended and waits_for_node(row):
        return UNTIL_BACK
    if outage.ended and waits_for_end(row):
        return WHILE_IT_LASTS
    return format_outage_cell(outage)


def format_outage_cell(outage: Outage) -> str:
    """Return the length of an outage, or its upper bound if it was not measured well."""
    if not outage.ended:
        return "did not end"
    if outage.precision_s > MAX_UNSTATED_PRECISION_S:
        return f"up to {format_seconds(outage.at_most_s or outage.down_s + outage.precision_s)}"
    return f"{format_seconds(outage.down_s)} (some keys)" if outage.keys else format_seconds(outage.down_s)


def _format_anomalies(row: AssessedRow) -> str:
    """Return the worst one."""
    named = {finding.type for finding in row.findings}
    if has_two_primaries(row):
        return "two primaries"
    if words := next((words for type_, words in NAMED_ANOMALIES.items() if type_ in named), ""):
        return words
    if row.stale_reads is None:
        return READS_UNTESTED
    return "stale reads" if row.stale_reads else NO_ANOMALY


def format_brief_time(seconds: float) -> str:
    """Format the time of something that did occur, so never as 0."""
    return format_seconds(max(seconds, 0.1))


def _format_recovery(row: AssessedRow, own: Results) -> str:
    if row.not_recovered or NOT_RECOVERED in own.broken:
        return "never"
    if doubt := name_doubtful_recovery(row):
        return doubt
    if row.left_down:  # the time would count from Splitbrain's start of them
        return BY_HAND
    return NOT_TIMED if row.recovered_s is None else format_seconds(row.recovered_s)


def name_doubtful_recovery(row: AssessedRow) -> str:
    """Return in a word or two why a row was not seen to recover, or "". A node that stayed broken is a finding, and no doubt."""
    codes = {reason.code for reason in row.reasons}
    return "" if row.not_recovered else next((words for code, words in DOUBTFUL_RECOVERIES.items() if code in codes), "")


def format_row_verdict(row: AssessedRow, own: Results) -> str:
    """Return a row's verdict in a word or two."""
    if row.valid is False:
        return "invalid"
    if row.valid is not True:
        return "too short to tell" if lacks_only_time(row) else "unknown"
    if row.findings and all(finding.is_cache_loss for finding in row.findings):
        return "allowed"
    if any(finding.accepted for finding in row.findings) or describe_accepted_loss(own):
        return "accepted"
    return "warning" if has_two_primaries(row) or row.left_down or row.cures or ignores_new_primary(row) else "valid"


def format_seconds(seconds: float) -> str:
    """Format a time with at most one decimal."""
    return f"{seconds:.1f}".removesuffix(".0") + " s"
