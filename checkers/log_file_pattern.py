"""Log-file pattern: searches the nodes' logs for lines that should not be there.

Like Jepsen's log-file-pattern, it reports each line that matches a Python regular expression (a panic, a failed assertion) as the anomaly
`log-pattern`, which rules out no consistency model. The verdict is `unknown` if there are no logs, or none with the requested name. A
history file without a run has no logs.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from fnmatch import fnmatch
from functools import partial
from typing import ClassVar

from splitbrain.checkers.findings import Findings
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

MATCH = "log-pattern"
DEFAULT_PATTERN = r"(?i)\bpanic(ked|:)|\bassert(ion)? (failed|failure)|\bSIGSEGV\b|segmentation fault|fatal error:|AddressSanitizer"


def find_matching_lines(lines: Iterable[str], pattern: str) -> Iterator[tuple[int, str]]:
    """Yield (line number, text) for each line that matches. Lines are numbered from 1."""
    compiled = re.compile(pattern)
    return ((number, line) for number, line in enumerate(lines, 1) if compiled.search(line))


class LogFilePattern:
    """Checks the logs of a run, which it gets from the context."""

    name: ClassVar[str] = "log-file-pattern"
    options: ClassVar[dict[str, Option]] = {
        "pattern": Option(
            DEFAULT_PATTERN, "regular expression that no log line may match; by default panics, failed assertions and crashes"
        ),
        "file": Option("*", "log files to search: a name or a glob, such as *.log"),
    }

    def __init__(self, pattern: str = DEFAULT_PATTERN, file: str = options["file"].default) -> None:
        try:
            re.compile(pattern)
        except (re.error, TypeError) as error:
            raise UsageError(
                f"{pattern!r} is not a regular expression: {error}", way_out="fix the pattern, or omit it to use the default"
            ) from error
        self.pattern, self.file = pattern, file

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with one finding per matching line. Facts: {"files", "lines"}."""
        findings = Findings("", [MATCH])
        facts = {"files": 0, "lines": 0}
        for node in context.logs:
            for name, lines in context.logs[node].items():
                if not fnmatch(name, self.file):
                    continue
                facts["files"] += 1
                facts["lines"] += len(lines)
                for number, text in find_matching_lines(lines, self.pattern):
                    findings.add(MATCH, (), partial(self._build_anomaly, node, name, number, text))
        name_clause = "" if self.file == "*" else f" matching {self.file}"
        return findings.verdict(facts, "" if facts["files"] else f"there are no node logs{name_clause}")

    def _build_anomaly(self, node: str, name: str, number: int, text: str) -> Anomaly:
        witness = {"node": node, "file": name, "line": number, "text": text, "pattern": self.pattern}
        return Anomaly(MATCH, f"{node}, {name}, line {number}: {text.strip()[:300]}", witness=witness)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted line matches the quoted pattern. A history has no logs, so the file itself cannot be checked."""
    return re.search(anomaly.witness["pattern"], anomaly.witness["text"]) is not None
