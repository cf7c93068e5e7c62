"""A connection to one Kafka listener: version negotiation, SASL, and one request at a time. https://kafka.apache.org/protocol

Only kafka-python's schemas and SCRAM are used. Its clients would retry, buffer, and connect to advertised addresses.
"""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator, Mapping
from typing import Any

from kafka.net.sasl.scram import ScramClient
from kafka.protocol.metadata import ApiVersionsRequest
from kafka.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest

from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import AccessError, Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.kafka.errors import check_code, name_error
from splitbrain.targets.kafka.options import CLIENT_PORT, MECHANISMS, Login

CLIENT_ID = "splitbrain"
MAX_ANSWER_BYTES = 1 << 28  # the start of a TLS alert or of an HTTP response reads as a larger size

# The oldest and newest version in which each request means what this package expects. Kafka 3.0 has all of these ranges,
# and none has a version that Kafka 4.0 removed.
VERSIONS = {
    "AddPartitionsToTxnRequest": (0, 2),
    "CreateTopicsRequest": (4, 4),
    "DeleteGroupsRequest": (0, 1),
    "DeleteTopicsRequest": (3, 3),
    "DescribeConfigsRequest": (1, 3),
    "DescribeQuorumRequest": (0, 0),
    "EndTxnRequest": (0, 2),  # from 5, each transaction has a new epoch
    "FetchRequest": (4, 10),  # from 11, followers answer too
    "FindCoordinatorRequest": (1, 2),
    "HeartbeatRequest": (0, 3),
    "InitProducerIdRequest": (0, 1),
    "JoinGroupRequest": (4, 5),
    "LeaveGroupRequest": (0, 2),  # from 3, it takes a list of members
    "ListGroupsRequest": (0, 2),
    "ListOffsetsRequest": (4, 5),  # 4 adds the leader's epoch
    "MetadataRequest": (7, 9),  # 7 adds the leader's epoch
    "OffsetCommitRequest": (2, 7),
    "OffsetFetchRequest": (2, 5),
    "ProduceRequest": (3, 8),
    "SaslAuthenticateRequest": (0, 1),
    "SaslHandshakeRequest": (1, 1),
    "SyncGroupRequest": (0, 3),
}


def read_login(options: Mapping[str, Any]) -> Login | None:
    """Return the login in the target's options, or None without a user."""
    if not options.get("user"):
        return None
    return Login(options.get("mechanism") or "PLAIN", str(options["user"]), str(options.get("password") or ""))


class Connection:
    """An open connection. It closes itself if a request ends without an answer, so that no later request gets that answer."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._offered: dict[int, tuple[int, int]] = {}  # API key -> the server's oldest and newest version
        self._correlation_id = 0
        self._turn = asyncio.Lock()

    @classmethod
    async def open(cls, endpoint: tuple[str, int], login: Login | None) -> Connection:
        """Connect and log in. Raise AccessError if the login is refused, and Definite if there is no connection."""
        try:
            connection = cls(*await asyncio.open_connection(*endpoint))
        except OSError as error:
            raise Definite(f"no connection: {explain_error(error)}") from error
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(connection.close)
            try:
                await connection._read_versions()
                if login is not None:
                    await connection._log_in(login)
            except Indefinite as error:
                raise Definite(f"no connection: {error}") from error
            on_failure.pop_all()
        return connection

    @property
    def is_open(self) -> bool:
        """Whether neither side is known to have closed it."""
        return not self._writer.is_closing() and not self._reader.at_eof()

    def close(self) -> None:
        """Close the connection without waiting."""
        self._writer.close()

    def supports(self, request_class: Any) -> bool:
        """Return whether this listener offers any version of a request."""
        return request_class.API_KEY in self._offered

    async def ask(self, request: Any) -> Any:
        """Send a request once, in the newest common version, and return the answer. Raise Indefinite if the connection breaks."""
        return await self._exchange(request, self._choose_version(request))

    def _choose_version(self, request: Any) -> int:
        if not self.supports(request):
            raise Definite(f"this listener takes no {request.name}")
        oldest, newest = VERSIONS[request.name]
        oldest_offered, newest_offered = self._offered[request.API_KEY]
        if newest_offered < oldest or oldest_offered > newest:
            offered = f"the broker takes versions {oldest_offered} to {newest_offered} of {request.name}"
            raise AccessError(f"{offered}, but Splitbrain needs one from {oldest} to {newest}", way_out="use Kafka 3 or 4")
        return min(newest, newest_offered)

    async def _exchange(self, request: Any, version: int) -> Any:
        async with self._turn:
            self._correlation_id += 1
            request.API_VERSION = version
            request.with_header(correlation_id=self._correlation_id, client_id=CLIENT_ID)
            try:
                self._writer.write(request.encode(header=True, framed=True))
                body = await self._read_answer()
            except BaseException:
                self.close()
                raise
        try:
            return request.header.get_response_class().decode(body, header=True)
        except (struct.error, ValueError, IndexError) as error:
            raise Indefinite(f"the answer to {request.name} is malformed") from error

    async def _read_answer(self) -> bytes:
        try:
            size = int.from_bytes(await self._reader.readexactly(4))
            if size > MAX_ANSWER_BYTES:
                raise Indefinite("the answer is not in Kafka's protocol; the listener may need TLS")
            body = await self._reader.readexactly(size)
        except (OSError, asyncio.IncompleteReadError) as error:
            raise Indefinite("the connection was closed") from error
        if int.from_bytes(body[:4]) != self._correlation_id:
            raise Indefinite("the answer belongs to another request")
        return body

    async def _read_versions(self) -> None:
        answer = await self._exchange(ApiVersionsRequest(), 0)  # every release takes version 0, also before a login
        check_code(answer.error_code)
        self._offered = {api.api_key: (api.min_version, api.max_version) for api in answer.api_keys}

    async def _log_in(self, login: Login) -> None:
        answer = await self.ask(SaslHandshakeRequest(mechanism=login.mechanism))
        if name_error(answer.error_code) == "ILLEGAL_SASL_STATE":
            raise AccessError("a user is given, but Kafka's listener does not use SASL", way_out="leave out -o user")
        if name_error(answer.error_code) == "UNSUPPORTED_SASL_MECHANISM":
            usable = [name for name in answer.mechanisms if name in MECHANISMS]
            hint = f"add -o mechanism={usable[0]}" if usable else f"enable one of {', '.join(MECHANISMS)} on it"
            raise AccessError(f"Kafka's listener offers {', '.join(answer.mechanisms)}, but not {login.mechanism}", way_out=hint)
        check_code(answer.error_code)
        if login.mechanism == "PLAIN":
            await self._authenticate(login, f"\0{login.user}\0{login.password}".encode())
        else:
            await self._log_in_with_scram(login)

    async def _log_in_with_scram(self, login: Login) -> None:
        escaped_user = login.user.replace("=", "=3D").replace(",", "=2C")  # RFC 5802, section 5.1
        scram = ScramClient(escaped_user, login.password, login.mechanism)
        try:
            scram.process_server_first_message(await self._authenticate(login, scram.first_message()))
            scram.process_server_final_message(await self._authenticate(login, scram.final_message()))
        except (ValueError, KeyError) as error:
            raise AccessError(f"the broker did not prove that it knows the password of {login.user}") from error

    async def _authenticate(self, login: Login, message: bytes) -> bytes:
        answer = await self.ask(SaslAuthenticateRequest(auth_bytes=message))
        if answer.error_code:
            hint = "give the login with -o user=NAME -o password=env:VARIABLE"
            raise AccessError(f"Kafka refused the login of {login.user} with {login.mechanism}", way_out=hint)
        return bytes(answer.auth_bytes)


def get_endpoint(access: Access) -> tuple[str, int]:
    """Return where clients reach the broker of this access."""
    return access.endpoint(access.node.port("client", CLIENT_PORT))


@contextlib.asynccontextmanager
async def connect_to(endpoint: tuple[str, int], login: Login | None, timeout_s: float) -> AsyncIterator[Connection]:
    """Yield a connection to any listener. The time limit covers the whole block."""
    async with asyncio.timeout(timeout_s):
        with contextlib.closing(await Connection.open(endpoint, login)) as connection:
            yield connection


def connect(access: Access) -> contextlib.AbstractAsyncContextManager[Connection]:
    """Return `connect_to` for the broker, the login and the time limit of an access."""
    return connect_to(get_endpoint(access), read_login(access.options), access.timeout_s)
