"""Copies and restores the users and roles of MySQL and MariaDB, which a dump of the databases leaves out."""

from __future__ import annotations

import contextlib
from typing import Any

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.mysql_table import fetch, quote

HEADING = "-- account "
# The image of MariaDB draws the password of `healthcheck`, and keeps it in a file. After a new volume, the old one would be wrong.
NAMES = "SELECT user, host FROM mysql.user WHERE user <> 'healthcheck' ORDER BY host <> '', user, host"
PUBLIC = "ROLE PUBLIC"  # MariaDB's role of everybody, which is neither created nor dropped
Accounts = dict[str, list[str]]  # such as "USER `ann`@`%`" -> the statement that creates it, and then its grants


def dump_accounts(connection: Any) -> bytes:
    """Return a script with one statement on each line, and a heading for each account."""
    lines = []
    for account, statements in _read_accounts(connection).items():
        lines += [f"{HEADING}{account}\n", *(f"{statement};\n" for statement in statements)]
    return "".join(lines).encode()


def restore_accounts(connection: Any, script: bytes) -> None:
    """Make the accounts those of a script. A statement that fails is skipped, and the caller compares the result."""
    wanted = _parse_script(script)
    user, _, host = fetch(connection, "SELECT CURRENT_USER()")[0][0].rpartition("@")
    own = f"USER {quote(user)}@{quote(host)}"
    for account in _read_accounts(connection).keys() - wanted.keys() - {own, PUBLIC}:
        _try(connection, f"DROP {account}")
    # An account may need a role that comes after it, and creating a role grants it to our own account.
    for _ in range(2):
        present = _read_accounts(connection)
        for account, statements in {PUBLIC: [""], **wanted}.items():
            if statements != present.get(account, [""]):
                _correct_account(connection, account, present.get(account, [""]), statements, is_own=account == own)


def _correct_account(connection: Any, account: str, present: list[str], wanted: list[str], is_own: bool) -> None:
    """Apply only the differences. A grant on a table that is gone could not be given again."""
    if wanted[0] and present[0] != wanted[0]:
        if is_own:  # without it, nobody could finish an interrupted restore
            _try(connection, wanted[0].replace("CREATE", "ALTER", 1))
        else:
            _try(connection, f"DROP {account}")
            _try(connection, wanted[0])
    grantee = account.partition(" ")[2]
    for grant in set(present[1:]) - set(wanted):
        granted = grant.removeprefix("GRANT ").rpartition(f" TO {grantee}")[0]
        if is_own and granted.endswith(" ON *.*"):
            continue
        _try(connection, f"REVOKE {granted} FROM {grantee}")
        if " WITH GRANT OPTION" in grant:
            _try(connection, f"REVOKE GRANT OPTION ON {granted.rpartition(' ON ')[2]} FROM {grantee}")
    for grant in wanted[1:]:
        _try(connection, grant)


def _read_accounts(connection: Any) -> Accounts:
    _try(connection, "SET print_identified_with_as_hex = ON")  # MySQL's password hashes are binary
    is_mariadb = "MariaDB" in connection.get_server_info()
    accounts = {}
    for user, host in fetch(connection, NAMES):
        if is_mariadb and not host:
            name = user if user == "PUBLIC" else quote(user)
            account = f"ROLE {name}"
            creation = f"CREATE ROLE {name}"
        else:
            name = f"{quote(user)}@{quote(host)}"
            account = f"USER {name}"
            creation = fetch(connection, f"SHOW CREATE USER {name}")[0][0]
        grants = sorted(grant for (grant,) in fetch(connection, f"SHOW GRANTS FOR {name}"))
        if grants or account != PUBLIC:
            accounts[account] = [creation, *grants]
    return accounts


def _parse_script(script: bytes) -> Accounts:
    accounts = {}
    for section in f"\n{script.decode()}".split(f"\n{HEADING}")[1:]:
        account, *lines = section.rstrip("\n").split("\n")
        accounts[account] = [line.removesuffix(";") for line in lines]
    return accounts


def _try(connection: Any, statement: str) -> None:
    with contextlib.suppress(queries.import_driver("mariadb").DatabaseError):
        connection.query(statement)
