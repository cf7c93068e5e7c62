"""Kafka's error codes, and which of them prove that a record was not written. The methods named here are in the source of Kafka 3.9."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from typing import TypeVar

from kafka.errors import for_code

from splitbrain.harness.core.errors import AccessError, Definite, Indefinite

T = TypeVar("T")

RETRY_PAUSE_S, MAX_RETRY_PAUSE_S = 0.01, 0.2
CURRENT_NAMES = {-1: "UNKNOWN_SERVER_ERROR", 6: "NOT_LEADER_OR_FOLLOWER", 10: "MESSAGE_TOO_LARGE"}  # kafka-python has older ones

# Any other answer to Produce may follow the append, including these:
#   NOT_LEADER_OR_FOLLOWER            Partition.checkEnoughReplicasReachOffset: deposed while it waited for its followers
#   NOT_ENOUGH_REPLICAS_AFTER_APPEND  the same method: the in-sync set shrank meanwhile
#   UNKNOWN_TOPIC_OR_PARTITION        DelayedProduce.tryComplete passes on the error of ReplicaManager.getPartitionOrError
#   KAFKA_STORAGE_ERROR               likewise, and a write or a flush may have failed halfway
#   REQUEST_TIMED_OUT                 DelayedProduce: the record stays in the leader's log
REFUSED_BEFORE_APPEND = frozenset(
    {
        "NOT_ENOUGH_REPLICAS",  # Partition.appendRecordsToLeader counts the in-sync replicas first
        "TOPIC_AUTHORIZATION_FAILED",  # KafkaApis.handleProduceRequest does not pass the records on
        "MESSAGE_TOO_LARGE",  # UnifiedLog.append checks the size before it writes
        "RECORD_LIST_TOO_LARGE",  # likewise
        "INVALID_RECORD",  # LogValidator, which UnifiedLog.append calls before it writes
        "INVALID_TIMESTAMP",  # likewise; a broker with a skewed clock may answer this
    }
)


class BrokerError(Indefinite):
    """An error code in a broker's answer, which alone does not prove that nothing happened. `name` is Kafka's name for it."""

    def __init__(self, code: int, detail: str | None = None) -> None:
        self.code = code
        self.name = name_error(code)
        super().__init__(f"{self.name}: {detail}" if detail else self.name)


REQUEST_ERRORS = (Definite, Indefinite, AccessError, TimeoutError)


def name_error(code: int) -> str:
    """Return Kafka's name for an error code, or "" for success."""
    if not code:
        return ""
    name = CURRENT_NAMES.get(code) or str(for_code(code).message)
    return f"error {code}" if name == "UNKNOWN" else name


def check_code(code: int, detail: str | None = None, allowed: Collection[str] = ()) -> None:
    """Raise BrokerError, unless the code means success or its name is allowed."""
    if code and name_error(code) not in allowed:
        raise BrokerError(code, detail)


def classify_send_error(error: BrokerError) -> Definite | Indefinite:
    """Return the outcome of a send that got this answer."""
    return Definite(error.name) if error.name in REFUSED_BEFORE_APPEND else Indefinite(error.name)


@contextlib.asynccontextmanager
async def fail_definitely(timeout_s: float | None) -> AsyncIterator[None]:
    """Limit steps that cannot make a write visible, and turn their failures into Definite."""
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError as error:
        raise Definite("timed out") from error
    except (Indefinite, AccessError) as error:
        raise Definite(str(error)) from error


async def retry(attempt: Callable[[], Awaitable[T]], patience_s: float, only: Collection[str] | None = None) -> T:
    """Repeat a step that is safe to repeat, after any failed request or `only` after these errors. In the end, raise the last error."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + patience_s
    pause_s = RETRY_PAUSE_S
    while True:
        try:
            return await attempt()
        except (Definite, Indefinite) as error:
            may_pass = only is None or (isinstance(error, BrokerError) and error.name in only)
            if not may_pass or clock() + pause_s >= deadline:
                raise
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, MAX_RETRY_PAUSE_S)
