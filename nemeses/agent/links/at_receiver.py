"""Chooses how to block links on an ssh host, which has no bridge of ours: with an nft table at the receiver, or else policy rules there.

These rules affect the machine itself, not a separate namespace. So the harness's ssh connections are accepted first, and the host's own
addresses are never blocked. The fault backend sends each host the pairs of which it is the receiver. The mechanisms are in
`receiver_table.py` and `blackhole.py`.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from ..network.nft import NftError
from ..undo.changes import UNDO_FUNCTIONS
from ..undo.ledger import Ledger
from .blackhole import BlackholeRules, host_rules_unavailable_reason
from .receiver_table import InetTable, SshConnection

SSH_CONNECTION_VARIABLE = "SPLITBRAIN_SSH"  # environment variable with the agent's own ssh connection, as in SSH_CONNECTION


def choose_at_receiver(
    run: str, lease_s: float, ledger: Ledger, protected: Sequence[SshConnection]
) -> tuple[InetTable | BlackholeRules | None, str]:
    """Return (the first mechanism that works on this host or None, why the better ones do not work or "").

    `protected` lists the harness's ssh connections, which must never be blocked.
    """
    connections = [*protected, *([own_connection] if (own_connection := own_ssh_connection()) else [])]
    try:
        table = InetTable(run, lease_s, connections)
        ledger.record_change("inet-table", run, None)
        table.create()
        return table, ""
    except (NftError, OSError, ValueError) as error:
        ledger.record_undone("inet-table", run)
        nft_error = str(error)
    rules_error = host_rules_unavailable_reason()
    return (BlackholeRules(connections), nft_error) if not rules_error else (None, f"{nft_error}; {rules_error}")


def own_ssh_connection() -> list[str]:
    """Return the agent's own ssh connection as [client address, port, server address, port], or [] if it has none."""
    own_connection = os.environ.get(SSH_CONNECTION_VARIABLE, "").split()
    return own_connection if len(own_connection) == 4 else []


def _remove_table(run: str, how: object) -> None:
    try:
        InetTable(run, 0).remove()
    except NftError as error:
        raise OSError(str(error)) from error


UNDO_FUNCTIONS["inet-table"] = _remove_table
