"""What a rule may look at."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from splitbrain.harness.check.interface.protocol import Checker
from splitbrain.harness.check.jobs.case import Case, CheckRequest
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.verdicts.checker_rulings import list_findings
from splitbrain.harness.core.verdicts.rulings import Scope
from splitbrain.harness.core.verdicts.verdict import Verdict

# The checkers whose findings need neither the clients nor their data
SEEN_WITHOUT_CLIENTS = ("unexpected-exit", "assertions", "stays-down")


class Evidence(NamedTuple):
    """A case, with what its checkers have found. A rule must not change any of it.

    checkers  the deciding checkers that have run, the workload's first
    verdicts  theirs, those of the checkers that the history does not fit, and those of the checks of a run's record
    """

    case: Case
    request: CheckRequest
    checkers: Mapping[str, Checker]
    verdicts: Mapping[str, Verdict]

    @property
    def events(self) -> Events:
        """The run's events. A file has none."""
        return self.case.context.log

    def cover_findings(self, *names: str) -> tuple[Scope, ...]:
        """Return the scopes of all findings of these checkers. Voiding them keeps a checker's figures, which `Scope(name)` discards."""
        findings = (finding for name in names for finding in list_findings(name, self.verdicts[name]))
        return tuple(dict.fromkeys(Scope(finding.rule, finding.reason.code) for finding in findings))
