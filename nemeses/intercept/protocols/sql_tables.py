"""Lists the tables that a SELECT, INSERT, UPDATE, DELETE or MERGE names. Views, triggers and foreign keys can reach others.

A table follows a keyword such as FROM or JOIN, or a comma in the clause that such a keyword opens. In doubt, a name counts as a table:
one too many, such as the name of a common table expression, only costs a trial.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from .exchange import UNKNOWN_TABLES
from .names import split_words

WRITES = frozenset(("INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE"))
BEFORE_TABLES = split_words("FROM JOIN STRAIGHT_JOIN USING TABLE")
AFTER_TABLES = split_words("SELECT WITH VALUES WHERE SET RETURNING LIMIT")
SKIPPED = split_words("INTO ONLY LATERAL")
MYSQL_OPTIONS = split_words("IGNORE LOW_PRIORITY HIGH_PRIORITY DELAYED QUICK")  # directly after the verb of a write
BEFORE_CLAUSES = split_words("FOR KEY DO THEN . AS")  # FOR UPDATE, ON DUPLICATE KEY UPDATE, DO UPDATE, THEN DELETE
NOT_FUNCTIONS = split_words("CONFLICT SET RETURNING VALUE INSERT DEFAULT")


@dataclass
class Level:
    """The state inside one pair of parentheses."""

    verb: str = ""  # of the statement or subquery; "" in an expression, where FROM belongs to a function such as EXTRACT
    in_list: bool = False  # a comma is followed by a table
    has_target: bool = False


def find_tables(
    tokens: list[str], mysql: bool, name_table: Callable[[str], str], may_write: Callable[[int], bool]
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the tables that a statement reads and writes. `may_write` says whether the parenthesis at a position calls such a function."""
    reads: set[str] = set()
    writes: set[str] = set()
    levels, expects_table, target_at = [Level()], False, -1
    for at, (before, token, after) in enumerate(zip(["", *tokens], tokens, [*tokens[1:], ""], strict=False)):
        level = levels[-1]
        if token == "(":
            if at - 1 != target_at and before not in NOT_FUNCTIONS and may_write(at):
                return UNKNOWN_TABLES, UNKNOWN_TABLES
            levels.append(Level(level.verb, True, level.has_target) if expects_table else Level())  # `FROM (a JOIN b ON ...)`
        elif token == ")":
            levels, expects_table = levels[:-1] or levels, False
        elif token in WRITES and before not in BEFORE_CLAUSES and (after != "(" or token == "UPDATE") and (not level.verb or before == "("):
            levels[-1], expects_table = Level(token, token in ("UPDATE", "DELETE")), True
        elif before != "." and (token in AFTER_TABLES or (token == "BY" and tokens[at - 2] != "FOR")):
            level.verb, level.in_list, expects_table = "SELECT" if token == "SELECT" else level.verb, False, False
        elif token in BEFORE_TABLES and (level.verb or token == "TABLE") and before not in ("DISTINCT", "."):
            level.in_list, expects_table = True, (token, after) != ("USING", "(") or level.verb in ("DELETE", "MERGE")
        elif token == ",":
            expects_table = level.in_list
        elif mysql and token in MYSQL_OPTIONS and (before in WRITES or before in MYSQL_OPTIONS):
            continue
        elif expects_table and token not in SKIPPED and "." not in (token, after):
            expects_table, table = False, name_table(token) or "*"
            # MySQL's UPDATE and DELETE can change every table that they join.
            if level.verb in WRITES and (not level.has_target or (mysql and level.verb in ("UPDATE", "DELETE"))):
                writes.add(table)
                level.has_target, target_at = True, at
            if (target_at == at or after != "(") and (level.verb != "INSERT" or target_at != at or {"CONFLICT", "DUPLICATE"} & set(tokens)):
                reads.add(table)
    return tuple(sorted(reads)), tuple(sorted(writes))
