"""The settings that can lose writes or give stale reads (risks), and those of them that explain a run's anomalies (fixes)."""

from __future__ import annotations

from typing import Literal

import msgspec

from splitbrain.harness.core.verdicts.fix_steps import Step, format_steps

# How a setting does harm. harness/check/losses/mechanisms.py has the evidence that each one needs.
Mechanism = Literal[
    "failover",
    "lone-primary",
    "lone-copy",
    "crash",
    "power-cut",
    "torn-page",
    "full-disk",
    "replica-crash",
    "partition",
    "replica-read",
    "paused-read",
    "stale-read",
    "outage",
]
Outcome = Literal["cured", "partly cured", "not cured", "harms", "unproven", "not tried"]


class Change(msgspec.Struct, frozen=True, omit_defaults=True):
    """How a Compose override makes a fix.

    program   what it configures: the `program` of a target's `FixWriter`, or "volume"
    settings  each as NAME=VALUE; for "volume", each is a mount point
    caution   what needs care when it is applied to existing data, in one sentence without a period
    obstacle  why no override can make it safely, as a clause
    """

    program: str = ""
    settings: tuple[str, ...] = ()
    caution: str = ""
    obstacle: str = ""


class Risk(msgspec.Struct, frozen=True, omit_defaults=True):
    """A setting that can lose writes or give stale reads. A verdict names it only if the evidence fits one of its mechanisms.

    mechanisms  how it does harm: "failover", "lone-primary", "lone-copy", "crash", "power-cut", "torn-page", "full-disk",
                "replica-crash", "partition", "replica-read", "paused-read", "stale-read" or "outage"; see targets/FIXES.md
    says        the setting's current value and its consequence, in one sentence without a period
    action      what to change, likewise
    options     the target's options that make this change, each as NAME=VALUE
    cost        what the change costs, such as latency or availability, as a clause without a period
    change      how a Compose override makes the change, if a `FixWriter` can
    saved_line  a regular expression for what a server logs if it has saved everything as it was stopped; the setting then lost nothing
    """

    mechanisms: tuple[Mechanism, ...]
    says: str
    action: str
    options: tuple[str, ...] = ()
    cost: str = ""
    change: Change | None = None
    saved_line: str = ""


class FoundRisk(msgspec.Struct):
    """A risk, and the nodes that have it. `client` is True if it lies in how clients use the system, and False for a server's setting."""

    risk: Risk
    client: bool
    nodes: list[str]


class RecordedRisks(msgspec.Struct):
    """The fields of the event `risks`. `unread` maps each node whose settings could not be read to the reason."""

    found: list[FoundRisk] = []
    unread: dict[str, str] = {}
    fails_over: bool = False  # something should replace a failed primary
    standing: list[FoundRisk] = []  # those that no run provokes, so they never explain a violation


class Fix(msgspec.Struct, omit_defaults=True):
    """A setting of the tested system that explains the violations.

    says       the setting's current value and its consequence, in one sentence
    action     what to change, in one sentence
    mechanism  how the setting did harm, such as "failover"
    client     true if the change is to the clients, and false if it is to the servers
    options    the target's options that make this change in a run, each as NAME=VALUE
    cost       what the change costs, such as latency or availability
    nodes      with `change`: the nodes that need it
    change     how a Compose override makes it
    """

    says: str
    action: str
    mechanism: str = ""
    client: bool = False
    options: list[str] = []
    cost: str = ""
    nodes: list[str] = []
    change: Change | None = None

    def describe(self) -> str:
        """Return the fix as a verdict shows it."""
        advice = f"{self.says}. {self.action}"
        return f"{advice}. Cost: {self.cost}" if self.cost else advice


class Proof(msgspec.Struct, omit_defaults=True):
    """What the rehearsal has shown about one fix.

    action        that of the fix
    outcome       "cured" or "partly cured" if all or some of its rows that were decided are rid of what it explains; "not cured" if none
                  is; "harms"; "unproven" if its rows were played and show nothing either way; or "not tried"
    says          the evidence, or why there is none, in a sentence for each group of rows
    is_withdrawn  it has been taken out of the file, and of the command that tries it
    not_replayed  if it is cured, wholly or partly: the rows that had passed and were not judged again with it, so it might break them
    """

    action: str
    outcome: Outcome
    says: list[str] = []
    is_withdrawn: bool = False
    not_replayed: list[str] = []


class Rehearsal(msgspec.Struct, omit_defaults=True):
    """How a run has tried its own fixes. This has no bearing on its verdict.

    proofs    one for each fix
    applying  what it cost to apply the last file that was tried to a copy under load; "" if none was
    runs      the folder of each assessment that has tried some fixes, relative to the run's
    """

    proofs: list[Proof] = []
    applying: str = ""
    runs: list[str] = []

    def list_withdrawn(self) -> list[str]:
        """Return the actions of the fixes that have been withdrawn."""
        return [proof.action for proof in self.proofs if proof.is_withdrawn]


class Override(msgspec.Struct, omit_defaults=True):
    """What became of a run's fixes as a Compose override.

    file       its name in the run's folder; "" if no fix could be written
    command    the command that tests the project with it, and with the clients' fixes; "" if there is nothing to try
    applied    the `action` of each fix that it makes
    unapplied  the `action` of each other fix -> why it is not in the file
    cautions   what needs care when it is applied to existing data
    steps      the commands that apply it to a project with data; none if a plain `up` does
    compose    with `steps`: the words with which a Compose command for the project and this file begins
    costs      the `action` of each fix -> its `cost`
    steps_command  the shell command that makes the file a part of the project, and runs `steps` or `up`; "" for a stack
    rehearsal  whether each fix has worked; null if the run has not looked into that
    """

    file: str = ""
    command: str = ""
    applied: list[str] = []
    unapplied: dict[str, str] = {}
    cautions: list[str] = []
    steps: list[Step] = []
    compose: list[str] = []
    costs: dict[str, str] = {}
    steps_command: str = ""
    rehearsal: Rehearsal | None = None

    def list_step_lines(self) -> list[str]:
        """Return the lines of the shell command that applies it. A stored run may have only the steps themselves."""
        return [self.steps_command] if self.steps_command else format_steps(self.steps, self.compose)
