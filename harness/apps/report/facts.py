"""Reads the findings and the coverage of a run of scenarios from its results, with their types checked.

The results may be somebody else's. A witness that is damaged gives a finding without a trial, and a stored command is shown only if it has
the form that this release writes.
"""

from __future__ import annotations

import re
import shlex
from typing import NamedTuple

import msgspec

from splitbrain.harness.core.decisions.sweep import Coverage
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.store.kinds import SCENARIO_RUN
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.trials import FROM_BROWSER, FROM_TESTS, Recorded, TrialRecord

GUIDE = "docs/guides/applications.md"
# Not --agent-image: somebody else's run folder must not choose the image that runs as root on the user's nodes.
REPLAY_OPTIONS = frozenset(
    {"--compose", "--label", "--containers", "--context", "--namespace", "--service", "--agent-namespace", "--trial", "--scope", "--shard"}
    | {"--env-file", "--project-directory", "--profile", "--without", "--read-as", "--hosts"}
)
PYTHON_CALL = re.compile(r"splitbrain\.run_scenarios\(\.\.\., trial='([^'\\]*)'\)")


class PatternText(NamedTuple):
    """A pattern's heading in the guide, and its usual fix."""

    title: str
    fix: str

    @property
    def link(self) -> str:
        """The guide's section about it."""
        return f"{GUIDE}#{self.title.lower().replace(' ', '-')}"


PATTERNS = {
    "read-modify-write": PatternText("read-modify-write", "change the value in one conditional statement, or lock it when reading"),
    "cache-aside-race": PatternText("cache-aside race", "fill the cache only if the entry has not been invalidated since the read"),
    "retry-without-key": PatternText("retry without an idempotency key", "send the same key with every attempt, and deduplicate by it"),
    "early-acknowledgement": PatternText("early acknowledgement", "acknowledge a job only after its work is done"),
    "lost-job": PatternText("lost job", "keep a job in the broker until it is acknowledged"),
    "dual-write": PatternText("dual write", "record the second effect in the first one's transaction (an outbox)"),
}


class Finding(msgspec.Struct):
    """A broken rule, or a warning of a built-in check. If its witness is damaged, `trial` is None and only `message` describes it."""

    rule: str
    values: str
    cause: str
    trial: TrialRecord | None
    expression: str = ""
    confirmed: bool = False
    within: float = 0.0
    replay: str = ""
    also: list[str] = []
    cleared: bool = False  # it was repeated, and nothing went wrong then
    accepted: str = ""
    title: str = ""  # only for a difference in the effects
    effects: list[tuple[str, str, str]] = []  # (place, without a fault, in the trial)
    names: list[str] = []  # of a finding in recorded requests, and of those that were merged into it
    routes: list[str] = []
    fix: str = ""
    decided_by: str = ""  # the built-in rule that found it
    grounds: list[str] = []
    guessed: list[str] = []  # where only a name makes it a warning
    statements: list[str] = []  # a stale read, and the write that made it so
    kind: str = ""
    message: str = ""


class Facts(msgspec.Struct):
    """What a run tried. `faults` counts the verified single faults by kind, and `command` repeats the run."""

    coverage: Coverage
    faults: dict[str, int] = {}
    scenarios: list[str] = []
    untested: list[str] = []  # those among them that never worked, or were not reached
    without_rules: list[str] = []
    trials: int = 0
    seconds: float = 0.0
    blocked: list[tuple[str, str, int]] = []
    warnings: list[Anomaly] = []
    command: str = ""
    recorded: Recorded | None = None
    pairs: int = 0  # of recorded requests
    unrestored_run: str = ""

    @property
    def only(self) -> str:
        """The one trial or scenario that was asked for, or ""."""
        if self.recorded:
            return ""
        match = PYTHON_CALL.fullmatch(self.command) or re.search(r" --trial '?(.+?)'?$", self.command)
        return match[1] if match else ""


def read_facts(results: Results) -> Facts | None:
    """Return what the run tried, or None if that part of the results is damaged."""
    try:
        return msgspec.convert(results.checkers[SCENARIO_RUN.checker].get("facts"), Facts)
    except (msgspec.ValidationError, RecursionError):
        return None


def read_finding(anomaly: Anomaly) -> Finding:
    """Return the finding that an anomaly's witness holds."""
    try:
        finding = msgspec.convert({**anomaly.witness, "kind": anomaly.kind or "", "message": anomaly.message}, Finding)
    except (msgspec.ValidationError, RecursionError):
        return Finding("", "", "", None, message=anomaly.message)
    return msgspec.structs.replace(finding, replay=sanitize_command(finding.replay))


def sanitize_command(command: str) -> str:
    """Return a stored command, quoted afresh, if all it does is test a project with a scenario file or a recording; otherwise ""."""
    if PYTHON_CALL.fullmatch(command):
        return command
    try:
        program, verb, source, *options = words = shlex.split(command)
    except ValueError:
        return ""
    if ending := next((each for each in (FROM_TESTS, FROM_BROWSER) if command.endswith(f" {each}")), ""):
        options = words[2 : -len(ending.split())]
        source = ""
    is_file = ending or (source.lower().endswith(".toml") and not source.startswith("-"))
    has_known_options = len(options) % 2 == 0 and REPLAY_OPTIONS.issuperset(options[::2])
    return shlex.join(words) if (program, verb) == ("splitbrain", "run") and is_file and has_known_options else ""
