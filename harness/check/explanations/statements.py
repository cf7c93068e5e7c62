"""Adds to each anomaly the SQL of the operations that it cites, from what a run with varied SQL recorded (protocols/varied_sql.py).

Only the tables and variants that these statements use are kept. This changes no verdict.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.subject import SqlCatalog, SqlPrepared
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.protocols.varied_sql import SQL
from splitbrain.harness.core.verdicts.verdict import Anomaly, Sql, Statement
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import Results

MAX_CITED_OPS = 24  # invocations and completions
MAX_LINES_TO_COMPLETION = 2_000
PARAMETER = re.compile(r"\$([1-9])")


def annotate_statements(history: History, events: Events, results: Results) -> None:
    """Set `sql` on the anomalies, and list the run's variants in `tested`. Do nothing if the run's SQL was fixed."""
    event = events.first(SqlPrepared)
    if event is None:
        return
    catalog = event.catalog
    results.tested["variants"] = catalog.variants
    results.tested.get("options", {}).pop(SQL, None)
    for anomaly in results.anomalies:
        anomaly.sql = _collect_sql(anomaly, history, catalog)


def _collect_sql(anomaly: Anomaly, history: History, catalog: SqlCatalog) -> Sql | None:
    """Return the statements of an anomaly's operations in the order of their responses, or None if none were recorded."""
    names = {index: txn["name"] for txn in anomaly.witness.get("txns") or () for index in txn["ops"]}
    sent: dict[int, tuple[str, int, list[Any]]] = {}  # by order; an operation may be cited twice, as its invocation and its completion
    for index in [*anomaly.ops[:MAX_CITED_OPS], *anomaly.failed]:
        done = _find_completion(history, index)
        if done is not None and isinstance(done.ext, dict):
            for order, position, *values in done.ext.get(SQL, ()):
                sent.setdefault(order, (names.get(index, f"#{index}"), position, values))
    if not sent:
        return None
    templates = [catalog.statements[position] for _, position, _ in sent.values()]
    tables = {table for template in templates for table in template.tables}
    schema = [template for template in catalog.schema if tables.issuperset(template.tables)]
    used = {variant for template in (*schema, *templates) for variant in template.variants}
    statements = [
        Statement(name, _insert_values(catalog.statements[position].text, values), values[0] if values else None)
        for _, (name, position, values) in sorted(sent.items())
    ]
    return Sql([each for each in catalog.variants if each in used], catalog.session, [template.text for template in schema], statements)


def _find_completion(history: History, index: int) -> Op | None:
    """Return the completion at this index, or that of the invocation there."""
    (op,) = history.ops[index : index + 1]
    if op.type != INVOKE:
        return op
    for start in range(index + 1, min(len(history), index + MAX_LINES_TO_COMPLETION), 50):
        for later in history.ops[start : start + 50]:
            if later.process == op.process:
                return later
    return None


def _insert_values(text: str, values: Sequence[Any]) -> str:
    """Replace the parameters by SQL literals."""

    def format_literal(match: re.Match[str]) -> str:
        value = values[int(match[1]) - 1]
        return str(value) if isinstance(value, int) else "'" + str(value).replace("'", "''") + "'"

    return PARAMETER.sub(format_literal, text)
