"""What a run tests: the system, its settings, and what it promises with them."""

from __future__ import annotations

from typing import Literal

import msgspec

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.records.chores import ChoreOutcome
from splitbrain.harness.core.records.shared_data import SharedData
from splitbrain.harness.core.verdicts.fixes import RecordedRisks
from splitbrain.harness.core.verdicts.verdict import Reason

GAP_CODES = {"store": "store-not-tested", "member": "member-absent"}


class UntestedService(msgspec.Struct, omit_defaults=True):
    """A service of the project that holds data, or might seem to, but got no rows; or a member that its cluster lacks.

    why         as a clause
    holds_data  false if it is known to store nothing
    gap         what it is, if the verdict cannot be valid without it
    way_out     the step that settles that
    """

    name: str
    why: str
    holds_data: bool = True
    gap: Literal["", "store", "member"] = ""
    way_out: str = ""

    def describe_gap(self) -> Reason:
        """Return the reason for the verdict."""
        headline = f"the store {self.name} was not tested" if self.gap == "store" else f"the cluster was tested without {self.name}"
        return Reason(GAP_CODES[self.gap], headline, self.why, self.way_out)


class Template(msgspec.Struct, frozen=True, omit_defaults=True):
    """A statement with the parameters $1, $2, ..., the tables that it uses, and the variants that it stands for."""

    text: str
    tables: tuple[str, ...] = ()
    variants: tuple[str, ...] = ()


class SqlCatalog(msgspec.Struct):
    """The SQL of one run: its variants, the settings of its sessions, the statements that create its tables, and all others."""

    variants: list[str]
    session: str
    schema: list[Template]
    statements: list[Template]


class Subject(Event, frozen=True, tag="subject"):
    """The system of a project that the run tests, and where it keeps its data.

    with_data           its services that have data; None if that is not recorded
    data_folders        service -> the folders that its server names
    data_files          service -> the files in those, in the order of its target's `Survey.data_paths`
    named_by_host       the services whose data depends on a generated host name
    host_named_folders  service -> the folder that has that name
    first_shells        node -> the shell that is the first process of its container
    cache               the setting by which it stores nothing, or evicts any key
    """

    says: str = ""
    with_data: list[str] | None = None
    data_folders: dict[str, list[str]] = {}
    data_files: dict[str, list[str]] = {}
    named_by_host: list[str] = []
    host_named_folders: dict[str, str] = {}
    shared_data: list[SharedData] = []
    cache: str = ""
    first_shells: dict[str, str] = {}


class Gaps(Event, frozen=True, tag="gaps"):
    """The services without which the verdict cannot be valid."""

    services: list[UntestedService]


class Promised(Event, frozen=True, tag="promised"):
    """The system, as it runs, promises this model instead of the plan's."""

    model: str


class Overwrites(Event, frozen=True, tag="overwrites"):
    """The system's promise allows one write to overwrite another."""


class Waived(Event, frozen=True, tag="waived"):
    """A setting gives up a promise of the system."""

    says: str
    loses_writes: bool = False


class SettingsOverridden(Event, frozen=True, tag="overrides"):
    """The `settings` of an attached system that the run's clients override, and the options that have its `own` values."""

    settings: list[str] = []
    own: list[str] = []


class ClientAssumptions(Event, frozen=True, tag="client-assumptions"):
    """The settings that the run's clients use, and the application's are assumed to use."""

    settings: list[str]


class RisksRead(Event, frozen=True, tag="risks"):
    """The settings that can lose writes or give stale reads."""

    inlined = "risks"

    risks: RecordedRisks


class ChoreTried(Event, frozen=True, tag="chore"):
    """A server of a copy was asked for a piece of its background work. That `began` at this time of the run."""

    node: str
    began: int
    outcome: ChoreOutcome


class OtherWorkloads(Event, frozen=True, tag="other-workloads"):
    """The target's workloads that this run does not use."""

    names: list[str]


class SqlPrepared(Event, frozen=True, tag="sql"):
    """The SQL that the run's clients send."""

    inlined = "catalog"

    catalog: SqlCatalog
