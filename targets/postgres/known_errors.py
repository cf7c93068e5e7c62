"""What an error means that PostgreSQL keeps logging while it is healthy."""

from __future__ import annotations

import re

from splitbrain.harness.core.records.repeated_errors import KnownError

ERRORS = (
    KnownError(
        re.compile(r'FATAL: +(role|database) ".*" does not exist'),
        "a client keeps asking for a user or a database that the server does not have",
        "Create it, or correct the client. If that is the health check, give pg_isready an existing user and database, with -U and -d",
    ),
    KnownError(
        re.compile("password authentication failed for user"),
        "a client keeps logging in with a password that the server refuses",
        "Give that client the user's password, or create the user. POSTGRES_PASSWORD takes effect only on an empty data folder",
    ),
    KnownError(
        re.compile("no pg_hba.conf entry for"),
        "pg_hba.conf has no line for a client that keeps connecting",
        "Add a line for that user, database and network; a standby needs one for the database `replication`",
        "that user can then log in from the whole network",
    ),
    KnownError(
        re.compile(r'replication slot ".*" does not exist'),
        "a standby or another consumer asks for a replication slot that the server does not have",
        "Create that slot on the primary, or correct its name in the consumer",
        "a slot holds WAL while its consumer is away",
    ),
)
