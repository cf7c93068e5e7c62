"""Separates the log lines that sentences quote from what they say, so that a finding can show each line once."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from splitbrain.harness.check.timeline.log_evidence import quote_text
from splitbrain.harness.core.util.log_tail import LAST_LINE_MARKER
from splitbrain.harness.core.util.log_templates import make_log_template
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER, Names, label_nodes
from splitbrain.harness.core.verdicts.verdict import Anomaly

SHAPE_CHARS = 76  # what is left of any template without such a prefix
LAST_LINES = re.compile(rf'{LAST_LINE_MARKER}"(?P<last>.*?)"(?:, after "(?P<error>.*)")?$')
QUOTING_CLAUSE = re.compile(rf'(?:(?: and|; at its last crash it){LOGGED_MARKER}|{LAST_LINE_MARKER}|: it keeps logging ").*', re.DOTALL)


class Quote(NamedTuple):
    """A line that a node has logged. The node has the user's name for it."""

    node: str
    line: str


def find_quote(anomaly: Anomaly, names: Names) -> Quote | None:
    """Return the line that says most about a node that crashed or stayed broken, if its anomaly has one."""
    witness = anomaly.witness
    says = str(witness.get("says", ""))
    line = witness.get("text") or says.partition(LOGGED_MARKER)[2]
    if not line and (match := LAST_LINES.search(says)):
        line = match["error"] or match["last"]
    if not line and isinstance(witness.get("line"), str) and f'"{witness["line"]}"' in says:  # otherwise that is a reply
        line = witness["line"]
    return Quote(label_nodes(str(witness.get("node", "")), names), str(line)) if line else None


def drop_quote(sentence: str) -> str:
    """Return a sentence about a crashed or broken node without the log line at its end."""
    return QUOTING_CLAUSE.sub("", sentence)


def find_shape(line: str) -> str:
    """Return what is equal in all quotes of a line, however they were shortened."""
    return make_log_template(quote_text(line)).removeprefix("# ")[:SHAPE_CHARS]  # a quote may lack the thread and the level


def tell_quotes(quotes: Iterable[Quote]) -> list[str]:
    """Return a sentence for each kind of line, with all the nodes that logged one."""
    alike: dict[str, list[Quote]] = {}
    quotes = list(quotes)
    for node, line in quotes:
        fullest = next((other.line for other in quotes if other.line.startswith(f"{line} (in ")), line)  # an exception with its place
        alike.setdefault(find_shape(fullest), []).append(Quote(node, fullest))
    return [f"{', '.join(sorted({each.node for each in group}))}{LOGGED_MARKER}{quote_text(group[0].line)}" for group in alike.values()]
