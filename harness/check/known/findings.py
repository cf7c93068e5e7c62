"""Known findings about real systems, as read from targets/track/SYSTEM.toml. `splitbrain track` reproduces them, and verdicts cite them."""

from __future__ import annotations

import hashlib
import shlex
import tomllib
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import msgspec

from splitbrain.harness.check.known.key_facts import Facts
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.settings.registry import find

RISKY, SAFE = SIDES = ("risky", "safe")


class Finding(msgspec.Struct, forbid_unknown_fields=True):
    """A known finding. Its two sides are the `risky` run, which shows it, and the `safe` run, which is the control.

    name            SYSTEM/NAME, from its file and table
    about           a one-sentence description
    finds           anomaly types that `risky` must show and `safe` must not
    source          who published it, or what documents it
    stop            `risky` may end at its first anomaly; not for data loss, which only the final reads reveal
    steady          extra options for both runs, which a busy machine needs and the anomaly does not
    pinned          options for both runs that keep a default as it was when their results were recorded
    facts           how much `risky` must lose, and where
    without_faults  if the finding needs no fault: the sentence for a run whose anomalies did not coincide with faults
    held_to         the consistency model that `safe` is checked against, if only `risky` names one
    same_runs       a command's fingerprint -> that of an earlier command with the same effective settings and model, whose runs count
    """

    about: str
    risky: str
    safe: str
    finds: list[str]
    source: str = ""
    stop: bool = False
    name: str = ""
    steady: str = ""
    pinned: str = ""
    facts: Facts = msgspec.field(default_factory=Facts)
    without_faults: str = ""
    held_to: str = ""
    same_runs: dict[str, str] = {}

    @property
    def system(self) -> str:
        """The target's name in the command line."""
        return shlex.split(self.risky)[1]

    def words(self, side: str) -> list[str]:
        """Return the arguments of `splitbrain run` for this side."""
        words = [*self._line(side), *shlex.split(self.pinned)]
        return [*words, "--stop-on-anomaly"] if self.stop and side == RISKY else words

    def _line(self, side: str) -> list[str]:
        return shlex.split(f"{getattr(self, side)} {self.steady}")[1:]

    def mark(self, side: str) -> str:
        """Return a hash of what a run of this side depends on. Results with another hash are outdated. `stop` and `pinned` do not count."""
        return hashlib.sha256(msgspec.json.encode([self._line(side), sorted(self.finds)])).hexdigest()[:8]

    def schedule_mark(self, side: str) -> str:
        """Return a hash of the faults in this side's schedule, or "" if it has no readable schedule."""
        schedule_names = [value for option, value in pairwise(self._line(side)) if option == "--schedule"]
        try:
            faults = tomllib.loads(Path(find("schedules", "named")(schedule_names[-1])).read_text()) if schedule_names else {}
        except (SplitbrainError, OSError, ValueError):  # the run reports the error
            return ""
        faults.pop("says", None)
        return hashlib.sha256(msgspec.json.encode(faults, order="sorted")).hexdigest()[:8] if faults else ""


def read_findings(folder: Path, wanted: Sequence[str] = ()) -> list[Finding]:
    """Read all findings, or those of the given systems and names. Raise UsageError if one is unknown or malformed."""
    findings = []
    for path in sorted(folder.glob("*.toml")):
        try:
            tables = msgspec.convert(tomllib.loads(path.read_text()), dict[str, Finding])
        except (tomllib.TOMLDecodeError, msgspec.ValidationError) as error:
            raise UsageError(
                f"{path}: {error}", way_out="a finding needs the keys about, risky, safe, finds and source; see targets/track/README.md"
            ) from error
        for name, finding in tables.items():
            finding.name = f"{path.stem}/{name}"
            _check_lines(finding, path)
            findings.append(finding)
    names = {alias for finding in findings for alias in (finding.name, finding.name.partition("/")[0])}
    if unknown := [name for name in wanted if name not in names]:
        raise UsageError(f"unknown finding {unknown[0]!r}", way_out=f"available: {', '.join(finding.name for finding in findings)}")
    return [finding for finding in findings if not wanted or {finding.name, finding.name.partition("/")[0]} & {*wanted}]


def _check_lines(finding: Finding, path: Path) -> None:
    """Raise UsageError unless both sides of the finding are command lines of the form `run TARGET ...`."""
    for side in SIDES:
        try:
            finding.words(side)
            words = shlex.split(getattr(finding, side))
        except ValueError:
            words = []
        if words[:1] != ["run"] or len(words) < 2:
            raise UsageError(f"{path}: {side} of {finding.name} is not a command line", way_out=f'{side} = "run TARGET OPTIONS"')
