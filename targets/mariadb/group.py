"""Reads a MySQL server's view of its Group Replication group.

Members need their own check: they have no row in SHOW REPLICA STATUS and secondaries are read-only, so they would look like replicas that
receive nothing. The state comes from performance_schema.replication_group_members. For a user who may not read that table, only the
server's variables are used.
"""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.core.errors import Definite
from splitbrain.targets.mariadb.connection import MariadbConnection
from splitbrain.targets.mariadb.variables import is_on, read_variables

MEMBERS_SQL = "select member_id = @@server_uuid, member_state from performance_schema.replication_group_members"
FAILURE_DETECTION_S = (
    5.0  # before the expel timeout begins: https://dev.mysql.com/doc/refman/8.4/en/group-replication-responses-failure-expel.html
)


class Member(NamedTuple):
    """A server's view of its group.

    group           the group's name
    state           its own state: ONLINE, RECOVERING, OFFLINE or ERROR; "" if the user may not read it, and then `size` and `reached` are 0
    size            the number of members
    reached         the number of members that it can reach, including itself
    single_primary  only one member accepts writes
    expel_s         how long the group waits before it expels an unresponsive member
    rejoins         an expelled member tries to rejoin automatically
    can_wait        it has group_replication_consistency (from MySQL 8.0.14 on)
    """

    group: str
    state: str
    size: int
    reached: int
    single_primary: bool
    expel_s: float
    rejoins: bool
    can_wait: bool = True

    @property
    def problem(self) -> str:
        """The reason why it cannot serve clients; "" if it can."""
        if self.state not in ("ONLINE", ""):
            return f"is {self.state} in its replication group"
        return f"reaches only {self.reached} of the {self.size} members of its group" if 0 < 2 * self.reached <= self.size else ""


async def read_member(connection: MariadbConnection) -> Member | None:
    """Return the server's view of its group, or None if it is not configured for one."""
    if connection.is_mariadb:
        return None
    variables = await read_variables(connection, "group_replication_%")
    settings = {name.removeprefix("group_replication_"): value for name, value in variables.items()}
    if not settings.get("group_name"):
        return None
    try:
        rows = await connection.ask(MEMBERS_SQL)
        state = next((str(state) for is_self, state in rows if is_self), "OFFLINE")
    except Definite as error:
        if not str(error).startswith("1142"):  # 1142: the user may not read the table
            raise
        rows, state = [], ""
    return Member(
        settings["group_name"],
        state,
        len(rows),
        sum(each != "UNREACHABLE" for _, each in rows),
        is_on(settings["single_primary_mode"]),
        FAILURE_DETECTION_S + float(settings.get("member_expel_timeout", 0)),  # MySQL 5.7 has neither this nor the next
        int(settings.get("autorejoin_tries", 0)) > 0,
        "consistency" in settings,
    )
