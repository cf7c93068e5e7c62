"""What an error means that MariaDB or MySQL keeps logging while it is healthy."""

from __future__ import annotations

import re

from splitbrain.harness.core.records.repeated_errors import KnownError

ERRORS = (
    KnownError(
        re.compile("Access denied for user '"),
        "a client keeps trying a login that the server refuses",
        "Give that client a user and its password. If it is the health check, note that `mysqladmin ping` succeeds even so",
    ),
)
