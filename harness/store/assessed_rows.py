"""The table of an assessment, as results.json stores it. The classes' docstrings are part of its JSON Schema."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.events.subject import UntestedService
from splitbrain.harness.core.records.repeated_errors import RepeatingError
from splitbrain.harness.core.verdicts.fixes import Fix, Override
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.assessment import AssessedService, Part


class RowFinding(msgspec.Struct, omit_defaults=True):
    """One type of violation under one failure.

    name      its name in the file of --accept
    kind      for a crash: which one, since each has a name of its own
    accepted  the user's reason, if it is accepted
    exceeds   how it is worse than what the user has accepted
    is_cache_loss  it is the loss of a cache, which fails nothing
    """

    name: str
    type: str
    count: int
    kind: str | None = None
    accepted: str = ""
    exceeds: str = ""
    is_cache_loss: bool = False

    @property
    def fails(self) -> bool:
        """Whether it makes its row invalid."""
        return not self.accepted and not self.is_cache_loss


class AssessedRow(msgspec.Struct):
    """What one failure cost one service.

    failure        its name, such as primary-kill
    valid          true, false or "unknown"; true also if all its findings are accepted, or are a cache's losses
    lost           how many acknowledged writes were lost; null if that is not known
    writes_down_s  the longest time in which no write succeeded; null if that was not measured
    says           the failure as a clause
    part           the folder of its run, relative to the assessment's
    loss_s         the seconds of writes that were lost; null if none were, or if the loss reaches back to the first write
    fault_s        how long the failure was kept up
    down_until_healed  writes resumed only after the failure had ended, so `writes_down_s` is no failover time
    new_primary    the node that took over
    recovered_s    the seconds from the end of the failure until all nodes were ready; null if that was not observed
    not_recovered  the nodes that stayed broken
    reasons        what is undecided; an invalid row can have some too
    risks          if nothing was lost: the settings by which this failure can lose writes all the same
    left_down      the services that Docker would have left down; `recovered_s` then counts from their start by Splitbrain
    stays_down     writes resumed only because Splitbrain started those, so `writes_down_s` is only a lower bound
    two_primaries_s  the seconds in all for which more nodes than usual were seen to claim to be primary, as far as those times ended
    two_primaries_remain  they still did at the end
    stale_reads    how many reads missed a write that was acknowledged before they began; null if that was not measured
    stale_s        the greatest age of such a write; null likewise
    cures          what would spare the project the costs of this row that fail nothing
    """

    service: str
    failure: str
    valid: bool | str
    lost: int | None = None
    writes_down_s: float | None = None
    says: str = ""
    part: str = ""
    loss_s: float | None = None
    fault_s: float | None = None
    down_until_healed: bool = False
    new_primary: str = ""
    recovered_s: float | None = None
    not_recovered: list[str] = []
    findings: list[RowFinding] = []
    reasons: list[Reason] = []
    risks: list[Fix] = []
    left_down: list[str] = []
    stays_down: bool = False
    two_primaries_s: float = 0.0
    two_primaries_remain: bool = False
    stale_reads: int | None = None
    stale_s: float | None = None
    cures: list[Fix] = []


class AssessedChore(msgspec.Struct, omit_defaults=True):
    """A piece of a service's background work that was not seen to succeed on the healthy copy.

    name        its name in the file of --accept
    work        what the server should do, such as "archive its WAL"
    says        what happened, or why it was not checked
    fix         if it has failed for a known cause: the log's line, and what to change
    is_finding  nothing about the copy explains that failure; otherwise it is a warning
    accepted    the user's reason, if that finding is accepted
    """

    name: str
    service: str
    work: str
    says: str = ""
    fix: Fix | None = None
    is_finding: bool = False
    accepted: str = ""

    @property
    def fails(self) -> bool:
        """Whether it makes the verdict invalid."""
        return self.is_finding and not self.accepted


class Assessed(msgspec.Struct):
    """What an assessment has besides its rows.

    not_played  the failures without a row, each with the reason
    episodes    the runs of the default episodes that followed the rows
    leading     the worst part; its history, events and logs are also at the top of the run's folder
    override    the fixes as a Compose override
    unused      the accepted findings that did not occur
    untested    the project's other data services
    first_tries  the earlier runs of rows that were played again, if they saw something that load does not explain
    chores      the servers' background work that was not seen to succeed
    errors      those that any service of the healthy copy kept logging; they are warnings
    """

    services: list[AssessedService]
    not_played: list[Part] = []
    episodes: list[AssessedRow] = []
    leading: str = ""
    override: Override | None = None
    unused: list[str] = []
    untested: list[UntestedService] = []
    first_tries: list[AssessedRow] = []
    chores: list[AssessedChore] = []
    errors: list[RepeatingError] = []
