"""Decides which services get the default episodes after the rows, and plays them. They have their own time, which they share."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence

from splitbrain.harness.core.decisions.followers import is_built_in
from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.records.restarts import STAYS_DOWN
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util import clock
from splitbrain.harness.experiments.assessment.logbook import Logbook
from splitbrain.harness.experiments.assessment.parts import NOT_REACHED
from splitbrain.harness.experiments.assessment.player import Attempt, Player
from splitbrain.harness.experiments.assessment.services import Service
from splitbrain.harness.experiments.assessment.wishes import insists_on_episodes, wants_episodes
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import EPISODES, Part

MIN_EPISODES_S = 20
SAYS = "the default episodes"
WAY_OUT = "--nemesis default plays them"
ONLY_THE_PRODUCT = f"on a single server they would test only the product, and not your project; {WAY_OUT}"
FOUND_ALREADY = f"they would only find again what was found; {WAY_OUT}"
NO_TIME = f"those of the other services left no time for them; {WAY_OUT}"


def play_episodes(request: Request, services: Sequence[Service], player: Player, logbook: Logbook) -> None:
    """Play the episodes of each service for which they are due. On a cache, they would only find its losses again."""
    if not wants_episodes(request) or logbook.failed_run is not None:
        return
    due = []
    for service in services:
        if service.cache:
            continue
        if not has_episodes(request, service, any(row.service == service.name for row in logbook.list_judged_parts())):
            logbook.update(Part(service.name, EPISODES, SAYS, not_played=ONLY_THE_PRODUCT))
        else:
            due.append(service.name)
    left_s = defaults.ROUND_LIMIT
    for index, name in enumerate(due):
        share_s = math.floor(left_s / (len(due) - index))
        if would_be_found_again(logbook.list_judged_parts()):
            logbook.update(Part(name, EPISODES, SAYS, not_played=FOUND_ALREADY))
        elif share_s < MIN_EPISODES_S:
            logbook.update(Part(name, EPISODES, SAYS, not_played=NO_TIME))
        else:
            left_s -= _play_share(name, share_s, player, logbook)


def would_be_found_again(rows: Iterable[AssessedRow]) -> bool:
    """Return whether a row has a finding that the episodes could run into. An accepted one counts, but the loss of a cache does not."""
    for row in rows:
        failure = find_failure(row.failure)
        # Such a row fills a disk, or changes the deployment: its containers, which of them run, or their addresses. No episode does.
        if failure is not None and failure.spoils_copy and failure.copy_only:
            continue
        if any(not finding.is_cache_loss and finding.type != STAYS_DOWN for finding in row.findings):
            return True
    return False


def has_episodes(request: Request, service: Service, has_rows: bool) -> bool:
    """Return whether the episodes follow a service's rows. On a lone server of a built-in system, they would test only the product."""
    if not wants_episodes(request) or service.cache:
        return False
    if insists_on_episodes(request) or not has_rows:  # if the gate has withheld all rows, nothing else tests it
        return True
    setup = set_up(service.decide().make_plan())
    layout = setup.describe_layout()
    return layout.data_nodes != 1 or layout.has_front or not is_built_in(setup.target)


def _play_share(name: str, share_s: int, player: Player, logbook: Logbook) -> float:
    """Play one service's episodes. Return the seconds that they took, without the start of a fresh copy."""
    part = Part(name, EPISODES, SAYS, not_played=NOT_REACHED, is_missing=True)
    logbook.restore(part)
    if logbook.explain_refusal(part):
        return 0.0
    player.prepare(name)
    logbook.say(f"{name} now gets combined faults for at most {share_s} s; --nemesis assess omits them")
    attempt, began = Attempt.begin(part, logbook.warned), clock.monotonic()
    try:
        player.play_episodes(attempt, float(share_s), logbook.quiet)
    finally:
        logbook.enter(attempt)
    return clock.monotonic() - began
