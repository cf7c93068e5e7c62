"""The ways in which applications spell a connection URL: prefixes and drivers in the scheme, and libpq's `key=value` strings."""

from __future__ import annotations

import re
from urllib.parse import quote

JDBC, UNIX = "jdbc", "unix"  # the drivers that change how a URL is read
# Words around the system's name, as in jdbc:aws-wrapper:postgresql, jdbc:mysql:replication and Celery's db+mysql.
WRAPPERS = frozenset(
    {
        JDBC,
        "r2dbc",
        "db",
        "pool",
        "aws-wrapper",
        "p6spy",
        "otel",
        "replication",
        "loadbalance",
        "load-balance-read",
        "sequential",
        "failover",
    }
)
SQL_SCHEMES = {
    **{name: name for name in ("postgresql", "postgres", "mysql", "mariadb")},
    **dict.fromkeys(("postgis", "pgsql", "psql", "pgx", "pgx5", "pdo-pgsql", "timescale", "timescalegis"), "postgresql"),
    **dict.fromkeys(("mysql2", "mysqlgis", "mysql-connector", "trilogy", "pdo-mysql"), "mysql"),
}
OTHER_SCHEMES = {
    **dict.fromkeys(("unix", "redis+unix", "redis+socket", "redis-socket", "valkey+unix"), ("redis", UNIX)),
    "hiredis": ("redis", ""),
    "pyamqp": ("amqp", ""),
}
KEYWORD_START = re.compile(r"\s*(?:host|hostaddr|port|dbname|user|password|service|sslmode)\s*=")
_KEYWORD_PAIR = re.compile(r"\s*([a-z_]+)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s'\\])(?:\\.|[^\s\\])*|\Z))", re.DOTALL)

# Parameters by their folded names. Whatever concerns security or what a transaction sees is never taken for mere tuning.
_SEMANTIC = re.compile(r"ssl|tls|cert|auth|gss|krb|verif|isolation|readonly|transaction|commit|concern|stale|passw|secret|token")
_TUNING = re.compile(
    r"timeout|pool|keepalive|cach|prep(are|stmt)|batch|fetch|buffer|encoding|charset|character|collation|unicode|timezone|datetime"
    r"|retr(y|ies)|reconnect|^log|(app|application|client|program)name|compress|lifetime|maxage|idle|heartbeat|healthcheck|^tcp"
    r"|(max|min)conn|connectionlimit"
)


def read_scheme(text: str) -> tuple[str, str]:
    """Return the system's own scheme for a URL's scheme, and the driver that it names, or ""."""
    text = text.lower()
    words = re.split(r"[:+]", text)
    system, *drivers = [word for word in words if word not in WRAPPERS] or [""]
    if system in SQL_SCHEMES and len(drivers) <= (JDBC not in words) and drivers != ["srv"]:
        return SQL_SCHEMES[system], JDBC if JDBC in words else "".join(drivers)
    return OTHER_SCHEMES.get(text, (text, ""))


def convert_keywords(text: str) -> str | None:
    """Return the URL that means the same as a connection string of libpq, or None if that is malformed."""
    pairs, at, text = dict[str, str](), 0, text.strip()
    while at < len(text):
        if (match := _KEYWORD_PAIR.match(text, at)) is None:
            return None
        value = re.sub(r"\\(.)", r"\1", match[2] or match[3] or "", flags=re.DOTALL)
        if match[1] != "options" and "password" not in match[1] and "=" in value:  # as in `host=a;password=b`, or `user= password=b`
            return None
        pairs[match[1]] = f"{match[1]}={quote(value, safe='/,', errors='surrogateescape')}"  # the last one wins, as in libpq
        at = match.end()
    return f"postgresql://?{'&'.join(pairs.values())}"


def fold_name(name: str) -> str:
    """Return a parameter's name without what differs between drivers: ssl-mode, ssl_mode and sslMode are the same."""
    return re.sub(r"[-_.]", "", name).lower()


def is_tuning(name: str) -> bool:
    """Return whether a parameter only tunes a driver: its timeouts, pools, caches, encodings and logs."""
    return _TUNING.search(fold_name(name)) is not None and _SEMANTIC.search(fold_name(name)) is None
