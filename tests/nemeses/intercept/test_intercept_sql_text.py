"""What the relay says about a statement beyond its name: its text without values, and its keys."""

import pytest

from splitbrain.nemeses.intercept.protocols.sql import parse_query

COLUMNS = ", ".join(f'"t"."column{number}"' for number in range(40))


@pytest.mark.parametrize(
    ("query", "mysql", "shown"),
    [
        ("select a FROM t /* ann */ WHERE t.b >= 7 AND c = 'ann''s'::text -- ann", False, "select a FROM t WHERE t.b >= ? AND c = ?::text"),
        ("INSERT INTO t (a, b) VALUES (E'ann\\'', $x$ann$x$)", False, "INSERT INTO t (a, b) VALUES (?, ?)"),
        ('UPDATE `t` SET a = "ann", b = 0x616e6e WHERE c <> \'ann', True, "UPDATE `t` SET a = ?, b = ? WHERE c <> ?"),
        (f'SELECT {COLUMNS} FROM "t" WHERE id IN ($1, $2, $3, $4, $5)', False, 'SELECT … FROM "t" WHERE id IN (?, …)'),
    ],
)
def test_a_statement_is_shown_without_values_and_comments(query, mysql, shown):
    assert parse_query(query.encode(), mysql)[0].shown == shown


def test_a_long_statement_keeps_its_condition():
    shown = parse_query(f"UPDATE t SET {COLUMNS.replace(',', ' = 1,')} = 1 WHERE id = 7".encode())[0].shown
    assert shown.endswith("… WHERE id = ?") and len(shown) < 200


@pytest.mark.parametrize(
    ("query", "keys"),
    [
        ("SELECT 1 FROM t WHERE a = 1 AND b IN (1, 2) AND c > 3 ORDER BY d LIMIT 1", "t.a t.b"),
        ('SELECT * FROM "t" JOIN u ON u.id = t.u_id WHERE ("t"."a" = $1::uuid AND (u.b = 1 OR u.c = 2) AND u.d = 3 AND e = 4)', "t.a u.d"),
        ("UPDATE t SET a = 1 WHERE id = 2 RETURNING a", "t.id"),
        ("DELETE FROM t AS x WHERE x.id = 2", "t.id"),
        ("SELECT 1 FROM t WHERE a = 1 AND b = 2 OR c = 3", ""),
        ("SELECT 1 FROM t WHERE (a = 1) OR (b = 2)", ""),
        ("SELECT 1 FROM t WHERE NOT (a = 1 AND b = 2) AND c = 1 + d", ""),
        ("SELECT 1 FROM t, t other WHERE t.a = 1", ""),
        ("SELECT 1 FROM t WHERE a = 1 AND b > (SELECT max(b) FROM t)", ""),
        ("SELECT count(*) FILTER (WHERE a = 1 AND b = 2) FROM t", ""),
    ],
)
def test_a_key_is_a_column_that_every_used_row_has_fixed(query, keys):
    assert parse_query(query.encode())[0].keys == tuple(keys.split())
