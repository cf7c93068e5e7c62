"""Collects what a run's writes would reach on a SQL server, for the preflight check's `Survey`."""

from __future__ import annotations

from dataclasses import dataclass, field

from splitbrain.harness.core.protocols.containers import Survey


@dataclass
class Reach:
    """The findings about the servers, each one sentence. The fields are those of `Survey`; `unsafe` maps a cause to its hint."""

    unsafe: dict[str, str] = field(default_factory=dict)
    protective: set[str] = field(default_factory=set)  # the causes in `unsafe` that would harm only others
    risks: list[str] = field(default_factory=list)
    reaches: list[str] = field(default_factory=list)
    hidden: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    free_connections: list[int] = field(default_factory=list)
    may_be_starting: bool = False

    def add_to(self, survey: Survey) -> Survey:
        """Return the survey with these findings. What several servers report is said once."""
        return survey._replace(
            unsafe="; ".join(self.unsafe),
            safe_on_copy=bool(self.unsafe) and self.protective.issuperset(self.unsafe),
            may_be_starting=self.may_be_starting,
            way_out="; ".join(dict.fromkeys(self.unsafe.values())) or survey.way_out,
            risk="; ".join(dict.fromkeys(self.risks)),
            reaches=tuple(dict.fromkeys(self.reaches)),
            hidden=tuple(dict.fromkeys(self.hidden)),
            warnings=tuple(dict.fromkeys([*survey.warnings, *self.warnings])),
            free_connections=max(0, min(self.free_connections)) if self.free_connections else None,
        )
