"""Formats the SQL that produced an anomaly, for the summary and for the full explanation."""

from __future__ import annotations

from splitbrain.harness.core.verdicts.verdict import Anomaly, Sql, Statement

SQL_LABEL = "statements"
MAX_SUMMARY_STATEMENTS = 16


def format_sql(sql: Sql | None) -> list[str]:
    """Return the tables and all statements, each with the operation that sent it."""
    if sql is None:
        return []
    heading = f"SQL of these operations, in the order of the responses ({sql.session}; variants: {', '.join(sql.variants)}):"
    return [heading, *(f"  {text};" for text in sql.schema), *map(_format_statement, sql.statements)]


def summarize_sql(anomaly: Anomaly | None) -> list[str]:
    """Return the statements without the tables. If there are many, return only the first of those on the anomaly's keys."""
    if anomaly is None or anomaly.sql is None:
        return []
    shown = statements = anomaly.sql.statements
    if len(shown) > MAX_SUMMARY_STATEMENTS:
        keys = [anomaly.key, *(edge.get("key") for edge in anomaly.witness.get("edges") or ())]
        on_keys = [each for each in shown if each.key is not None and each.key in keys]
        shown = [each for each in shown if each.key is None or each in on_keys] if on_keys else shown
    shown = shown[:MAX_SUMMARY_STATEMENTS]
    part = f"{len(shown)} of the example's {len(statements)}" if len(shown) < len(statements) else "the example's SQL"
    return [
        f"{part}, in the order of the responses; variants used: {', '.join(anomaly.sql.variants)}",
        *map(_format_statement, shown),
        "`splitbrain explain` shows all, with the tables; `splitbrain shrink` finds which variants matter",
    ]


def count_statements(anomaly: Anomaly) -> int:
    """Return how many statements an anomaly's SQL has."""
    return len(anomaly.sql.statements) if anomaly.sql is not None else 0


def _format_statement(statement: Statement) -> str:
    return f"  {statement.by}: {statement.text};"
