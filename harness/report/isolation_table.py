"""Formats the isolation table for the terminal and as Markdown, and each cell's statements as a runnable SQL example."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator

from splitbrain.harness.core.protocols.isolation import Cell, IsolationTable, Statement
from splitbrain.harness.core.util.formatting import escape_line, format_count

OUTCOME_WORDS = {"occurred": "OCCURRED", "prevented": "prevented", "not-seen": "not seen", "not-applicable": "n/a", "unknown": "unknown"}
LEGEND = "* The manual rules this out at this level; elsewhere it promises nothing."
SCOPE_NOTE = (
    "Each cell is one fixed interleaving of simple statements, and no fault was injected. To test other statements, and races such as a "
    "long fork between a primary and a replica, run a workload: omit --isolation-table."
)
LINE_CHARS = 100
COLUMN_CHARS = 13


def format_level(name: str) -> str:
    """Return a level as SQL spells it: READ COMMITTED."""
    return name.replace("-", " ").upper()


def format_cell(cell: Cell) -> str:
    """Return a cell's outcome, with a star if the manual rules the anomaly out."""
    word = OUTCOME_WORDS[cell.outcome]
    return f"{word} *" if cell.ruled_out else word


def name_example(cell: Cell) -> str:
    """Return the path of a cell's example, relative to the table's folder."""
    return f"examples/{cell.anomaly}.{cell.level}.sql"


def has_example(cell: Cell) -> bool:
    """Return whether the cell's statements were all sent, and so make an example."""
    return cell.outcome in ("occurred", "prevented", "not-seen")


def format_text(table: IsolationTable) -> str:
    """Return the table with its legend, the manual's words, and the verdict."""
    width = max(len(row.title) for row in table.rows) + 2
    headings = [["", *format_level(level.name).split()][-2:] for level in table.levels]
    grid = [["", *(words[line] for words in headings)] for line in (0, 1)]
    if table.default in (level.name for level in table.levels):
        grid.append(["", *("(default)" if level.name == table.default else "" for level in table.levels)])
    grid += [[row.title, *(format_cell(table.find_cell(row.name, level.name)) for level in table.levels)] for row in table.rows]
    lines = [table.system, *((first.ljust(width) + "".join(each.ljust(COLUMN_CHARS) for each in rest)).rstrip() for first, *rest in grid)]
    lines += ["", LEGEND]
    for level in table.levels:
        lines += [*_wrap(f'{format_level(level.name)}: "{level.quote}"', "  ", "    "), f"    {level.source}"]
    lines += ["", *(line for note in _list_notes(table) for line in _wrap(note, "", "  ")), "", *_wrap(format_verdict(table), "", "  ")]
    return "\n".join(map(escape_line, lines))


def _wrap(text: str, first_indent: str, indent: str) -> list[str]:
    return textwrap.wrap(
        text, LINE_CHARS, initial_indent=first_indent, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def _list_notes(table: IsolationTable) -> Iterator[str]:
    """Yield why cells have no answer, each reason once, and then the general notes."""
    unanswered = [cell for cell in table.cells if cell.outcome not in ("occurred", "prevented")]
    for outcome, detail in dict.fromkeys((cell.outcome, cell.detail) for cell in unanswered):
        count = sum((cell.outcome, cell.detail) == (outcome, detail) for cell in unanswered)
        yield f"{OUTCOME_WORDS[outcome]} ({format_count(count, 'cell')}): {detail}"
    yield from (*table.notes, SCOPE_NOTE)


def format_verdict(table: IsolationTable) -> str:
    """Return one sentence that compares the server with its manual."""
    titles = {row.name: row.title for row in table.rows}
    if broken := [f"{titles[cell.anomaly]} at {format_level(cell.level)}" for cell in table.cells if cell.breaks_promise]:
        return f"INVALID: the manual rules out what occurred: {'; '.join(broken)}."
    if unknown := sum(cell.outcome == "unknown" for cell in table.cells):
        return f"UNKNOWN: {format_count(unknown, 'cell')} could not be tested. No other cell contradicts the manual."
    return "VALID: no cell contradicts the manual."


def format_markdown(table: IsolationTable) -> str:
    """Return the table as a page whose cells link to their examples."""

    def link(cell: Cell) -> str:
        text = format_cell(cell).replace("*", r"\*")
        return f"[{text}]({name_example(cell)})" if has_example(cell) else text

    headings = [format_level(level.name) + (" (default)" if level.name == table.default else "") for level in table.levels]
    lines = [f"# Isolation table of {_escape_markdown(table.system)}", "", format_verdict(table), ""]
    lines += [f"| anomaly | {' | '.join(headings)} | meaning |", "|---" * (len(headings) + 2) + "|"]
    for row in table.rows:
        lines.append(f"| {row.title} | {' | '.join(link(table.find_cell(row.name, level.name)) for level in table.levels)} | {row.about} |")
    lines += ["", f"\\{LEGEND}", "", *(f'- [{format_level(each.name)}]({each.source}): "{each.quote}"' for each in table.levels)]
    return "\n".join([*lines, *(f"\n{_escape_markdown(note)}" for note in _list_notes(table))]) + "\n"


def _escape_markdown(text: str) -> str:
    """Keep a server's text from becoming markup."""
    return "".join(f"&#{ord(each)};" if each in "<>&[]`*|\\" else each for each in escape_line(text))


def format_example(table: IsolationTable, cell: Cell) -> str:
    """Return the cell's statements in the order in which they were sent, each with its session and what happened."""
    row = next(row for row in table.rows if row.name == cell.anomaly)
    outcome = OUTCOME_WORDS[cell.outcome] + (f" ({cell.detail})" if cell.detail else "")
    header = [f"{row.title} at {format_level(cell.level)} on {table.system}: {outcome}", f"The anomaly: {row.about}", *table.notes]
    header.append("Open two sessions, A and B, and enter each line in the session that its comment names.")
    statements = [*(Statement("A", sql) for sql in table.set_up), *cell.statements, *(Statement("A", sql) for sql in table.tear_down)]
    width = max(len(each.sql) for each in cell.statements) + 1
    lines = [*(f"-- {line}" for line in header), *(f"{each.sql + ';':<{width}} -- {_describe(each)}" for each in statements)]
    return "\n".join(map(escape_line, lines)) + "\n"


def _describe(statement: Statement) -> str:
    events = []
    if statement.waited:
        events.append("waits for a lock")
    if statement.error:
        events.append(f"fails with {statement.error}")
    elif statement.result is not None:
        events.append(f"returns {', '.join(map(str, statement.result))}")
    return statement.session + (f": {', then '.join(events)}" if events else "")
