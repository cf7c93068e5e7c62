"""Judges the background work that a part of an assessment has asked for.

A failure is a finding only if the log blames the server's own files, and the copy has made those as the original would. Any other
absolute path that is missing gives a warning. A missing program does not, since the isolated copy may have failed to download it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from msgspec.structs import replace

from splitbrain.harness.check.timeline.log_evidence import quote_text
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.node_names import get_nodes
from splitbrain.harness.core.events.projects import CopyAttached
from splitbrain.harness.core.events.subject import ChoreTried
from splitbrain.harness.core.protocols.chores import CHORE_FAILED, Chore
from splitbrain.harness.core.settings.registry import collect_from_targets
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.rulings import Finding, Ruling, Scope, Waiver
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.accepted_rows import name_finding
from splitbrain.harness.store.assessed_rows import AssessedChore
from splitbrain.harness.store.assessment import AssessmentRecord, locate_part
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.logs import ServiceLines

LOG_DELAY_NS = 1_000_000_000  # a line reaches the controller after the server's answer
NETWORK_FAILURE = re.compile(
    r"(?:not|unable to|failed to) (?:connect|resolve)|name resolution|name or service|no such host|unreachable|timed out", re.IGNORECASE
)
MISSING_PATH = re.compile(r"""[\s'"]/\S+.*(?:no such file|does not exist)""", re.IGNORECASE)
SUPPLY = "Provide what this line says is missing, or switch that work off"


def list_chores(folder: Path, record: AssessmentRecord, checked: Iterable[str]) -> list[AssessedChore]:
    """Return the chores that were not seen to succeed in the checked parts: the worst outcome of each, for each service."""
    worst: dict[str, AssessedChore] = {}
    services = {part.folder: part.service for part in (*record.parts, *record.first_tries)}
    for name in checked:
        if (run := locate_part(folder, name)) is None or name not in services:
            continue
        for chore in _read_chores(run, services[name]):
            worst[chore.name] = max(worst.get(chore.name, chore), chore, key=lambda each: (each.is_finding, each.fix is not None))
    reasons = {name: acceptance.reason for name, acceptance in record.accepted.items()}
    return [replace(chore, accepted=reasons.get(chore.name, "")) if chore.is_finding else chore for chore in worst.values()]


def judge_chores(chores: Iterable[AssessedChore]) -> Iterator[Ruling]:
    """Yield a finding for each chore that fails in the original too, and a waiver for each that a line of --accept allows."""
    for chore in chores:
        if chore.is_finding:
            yield Finding(chore.name, Reason(CHORE_FAILED, f"{chore.service} cannot {chore.work}"))
        if chore.accepted:
            yield Waiver(chore.name, Reason("finding-accepted", f'"{chore.name}" fails nothing', chore.accepted), (Scope(chore.name),))


def _read_chores(run: Path, service: str) -> Iterator[AssessedChore]:
    events = read_events(run / "events.jsonl")
    undone = [tried for tried in events.select(ChoreTried) if tried.outcome.state != "done"]
    if not undone:  # so that no target is imported in vain
        return
    declared: Mapping[str, Chore] = {chore.name: chore for chore in collect_from_targets("chores")}
    logs = ServiceLines(run / "logs", events)
    for tried in undone:
        if (chore := declared.get(tried.outcome.name)) is not None:
            lines = [line.text.strip() for line in logs.read_node(tried.node, tried.began, tried.time + LOG_DELAY_NS)]
            yield _assess(chore, tried, lines, service, events)


def _assess(chore: Chore, tried: ChoreTried, lines: list[str], service: str, events: Events) -> AssessedChore:
    assessed = AssessedChore(name_finding(CHORE_FAILED, chore.name, service), service, chore.work)
    if tried.outcome.state == "unknown":
        return replace(assessed, says=tried.outcome.why)
    owner = get_nodes(events).roles.get(tried.node, service)
    cause = next(filter(chore.local_cause.search, lines), "")
    says = f"it was asked to do that once while healthy, and failed; {chore.consequence}"
    has_network_error = any(map(NETWORK_FAILURE.search, lines))
    if not cause:
        errors = list(filter(chore.error_line.search, lines))
        if not has_network_error and (lack := next(filter(MISSING_PATH.search, errors), "")):
            fix = Fix(f"{owner} logged: {quote_text(lack)}", SUPPLY, cost="it depends on the repair")
            return replace(assessed, says=f"{says}. Look whether the original fails too: it may have that from elsewhere", fix=fix)
        error = next(iter(errors), "")
        quote = f"; {owner} logged: {quote_text(error)}" if error else ", and the log does not say why"
        return replace(assessed, says=f"that failed, but nothing shows that the original would fail too{quote}")
    copy = events.first(CopyAttached)
    difference = copy.differences.get(owner, "") if copy is not None else "the run was on no copy"
    if has_network_error:  # the local error may follow from that
        difference = difference or "it also logged a network error, and the copy is isolated"
    if difference:
        says += f". Look whether the original fails too: {difference}"
    fix = Fix(f"{owner} logged: {quote_text(cause)}", chore.action, cost=chore.cost)
    return replace(assessed, says=says, fix=fix, is_finding=not difference)
