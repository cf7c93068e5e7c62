"""The optional requests of a client program about its own node: `primary` and `ready`."""

from __future__ import annotations

import asyncio
from collections import defaultdict

from splitbrain.harness.core.decisions.role_poll import extend_role_timeout, note_role_answer
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError
from splitbrain.harness.core.protocols.capabilities import Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.program.client import PRIMARY, ProgramClient

PRIMARY_TIMEOUT_S = 1.0  # a paused node must not use up the 2 s in which a run wants all answers


async def ask_status(client: ProgramClient, request: str) -> bool:
    """Send `primary` or `ready`, and return the answer. Raise SetupError unless it is true or false: "false" must not count as true."""
    answer = await client.ask(request, {})
    value = answer.value if isinstance(answer, Result) else answer
    if not isinstance(value, bool):
        problem = f"{client.program} answered `{request}` with {value!r:.60}, not true or false"
        raise SetupError(problem, way_out='answer "ok": true or "ok": false, about the node of `open`')
    return value


class RoleClients:
    """Programs that answer only `primary`. They stay open, since a run asks several times a second, and end with the harness."""

    def __init__(self) -> None:
        self._idle: dict[str, list[ProgramClient]] = defaultdict(list)

    async def is_primary(self, cls: type[ProgramClient], access: Access) -> bool:
        """Return whether the node claims to be primary. One that does not answer in time claims nothing."""
        idle = self._idle[access.node.name]
        client = idle.pop() if idle else cls(access)
        try:
            async with asyncio.timeout(extend_role_timeout(scale_limit(PRIMARY_TIMEOUT_S))):
                if client.process is None:
                    await client.open()
                claims = await ask_status(client, PRIMARY)
        except BaseException as error:
            note_role_answer(access.node.name, False)
            if client.process is not None:  # its connection may be dead, or its answer still to come
                await client.process.kill()
            if isinstance(error, TimeoutError | Definite | Indefinite):
                return False
            raise
        note_role_answer(access.node.name, True)
        idle.append(client)
        return claims
