"""Draws anomalies as report.html does, and reads the pictures back as element trees."""

from xml.etree.ElementTree import fromstring

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.report.page.finding import build_finding
from splitbrain.harness.store.results import combine_verdicts


def make_history(*rows, step_ns=1_000_000):
    """Return a history of rows (process, type, f, value) or (process, type, f, value, node)."""
    return History([Op(i, i * step_ns, *row[:4], node=row[4] if len(row) > 4 else None) for i, row in enumerate(rows)])


def run_in_turn(*calls):
    """Return the rows of successful calls (process, f, argument, result) that do not overlap."""
    return [row for process, f, argument, result in calls for row in ((process, "invoke", f, argument), (process, "ok", f, result))]


def check(checker, history, expected="", path="history.jsonl", **context):
    """Return the results of one checker."""
    return combine_verdicts(path, {"checker": checker.check(history, CheckContext(expected=expected, **context))}, expected, [])


def draw(anomaly, history, results, events=()):
    """Return an anomaly's picture as a tree. Parsing it as XML proves that it is well formed."""
    return fromstring(f"<div>{build_finding(anomaly, Timeline(history, events), results).picture}</div>")


def select(tree, css, tag=None):
    """Return the elements that have all of these CSS classes."""
    return [element for element in tree.iter(tag) if set(css.split()) <= set(element.get("class", "").split())]


def read_text(element):
    return "".join(element.itertext())


def read_texts(tree, css, tag=None):
    return [read_text(element) for element in select(tree, css, tag)]
