"""The optional requests of a client program about its own node: `ready`, `primary` and `setup`."""

from __future__ import annotations

import asyncio
import os.path
from collections import defaultdict
from collections.abc import Sequence

from splitbrain.harness.core.decisions.primary_support import NoPrimary
from splitbrain.harness.core.decisions.role_poll import extend_role_timeout, note_role_answer
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, Indefinite, NotLeader, SetupError
from splitbrain.harness.core.protocols.capabilities import Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.program.client import DOCS_PAGE, PRIMARY, READY, SET_UP, ProgramClient

PRIMARY_TIMEOUT_S = 1.0  # a paused node must not use up the 2 s in which a run wants all answers
OPEN_TIMEOUT_S = 4.0  # shorter than the run's timeout for a call of `ready`
SET_UP_TIMEOUT_S = 15.0  # on each node


async def ask_status(client: ProgramClient, request: str) -> bool:
    """Send `primary` or `ready`, and return the answer. Raise SetupError unless it is true or false: "false" must not count as true."""
    answer = await client.ask(request, {})
    value = answer.value if isinstance(answer, Result) else answer
    if not isinstance(value, bool):
        problem = f"{client.program} answered `{request}` with {value!r:.60}, not true or false"
        raise SetupError(problem, way_out='answer "ok": true or "ok": false, about the node of `open`')
    return value


async def check_ready(client: ProgramClient) -> str | None:
    """Return None if a new client can connect to its node and finds it ready, else the reason."""
    try:
        await asyncio.wait_for(client.open(), OPEN_TIMEOUT_S)
        if READY in client.status_requests and not await ask_status(client, READY):
            return f"{client.program} answers `ready` with false"
    except TimeoutError:
        return f"{client.program} has not answered `open`{client.format_startup_stderr()}"
    except (SetupError, NotLeader):
        raise
    except Exception as error:  # any error that the program reports
        return str(error) or name_error(error)
    finally:
        await client.close()
    return None


async def request_set_up(cls: type[ProgramClient], accesses: Sequence[Access]) -> None:
    """Send `setup` to one node after the other until it succeeds, if the program declares it. Otherwise raise the most telling error."""
    if not cls.wants_set_up:
        return
    errors: list[Exception] = []
    for access in accesses:
        client = cls(access)
        try:
            async with asyncio.timeout(scale_limit(SET_UP_TIMEOUT_S)):
                await client.open()
                await client.ask(SET_UP, {"prefix": f"{access.site.run_id}-"})
            return
        except TimeoutError:
            errors.append(Indefinite(f"{cls.program} did not answer `{SET_UP}`"))
        except (Definite, Indefinite) as error:
            errors.append(error)
        finally:
            await client.close()
    raise next((error for error in errors if not isinstance(error, NotLeader)), errors[0])


def explain_undeclared_primary(cls: type[ProgramClient]) -> NoPrimary | None:
    """Return why the program can name no primary, or None if it declares that request."""
    if PRIMARY in cls.status_requests:
        return None
    reason = f"{os.path.basename(cls.program)} does not list `primary` in its answer to `describe`"
    return NoPrimary(reason, f"let it answer that request ({DOCS_PAGE})")


class RoleClients:
    """Programs that answer only `primary`. They stay open, since a run asks several times a second, and end with the harness."""

    def __init__(self, timeout_s: float = PRIMARY_TIMEOUT_S) -> None:
        self._timeout_s = timeout_s
        self._idle: dict[str, list[ProgramClient]] = defaultdict(list)

    async def find_primaries(self, cls: type[ProgramClient], accesses: Sequence[Access]) -> list[str]:
        """Return the nodes that claim to be primary; none if the program does not declare that request."""
        if PRIMARY not in cls.status_requests:
            return []
        answers = await asyncio.gather(*(self._is_primary(cls, access) for access in accesses))
        return [access.node.name for access, claims in zip(accesses, answers, strict=True) if claims]

    async def close(self) -> None:
        """Stop the programs."""
        await asyncio.gather(*(client.close() for clients in self._idle.values() for client in clients))
        self._idle.clear()

    async def _is_primary(self, cls: type[ProgramClient], access: Access) -> bool:
        """Return whether the node claims to be primary. One that does not answer in time claims nothing."""
        idle = self._idle[access.node.name]
        client = idle.pop() if idle else cls(access)
        try:
            async with asyncio.timeout(extend_role_timeout(scale_limit(self._timeout_s))):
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
