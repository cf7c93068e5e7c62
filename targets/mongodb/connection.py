"""One connection to one MongoDB server through PyMongo, and which errors rule out that a command took effect.

The connection is direct: PyMongo would otherwise follow the members' host names, which usually resolve only inside their network. Its
retries are off. Everything is sent by `Database.command`, because PyMongo repeats `commit_transaction` whatever its settings are.

A reply can be `ok` and still carry a write error or a write concern error. The latter means that the write was applied on this server and
may or may not survive, so it is never definite.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.util.command_record import get_temporary_prefix
from splitbrain.targets.database import import_library
from splitbrain.targets.preflight_errors import AccessError
from splitbrain.targets.tls import get_tls_files, get_verify_mode, uses_tls

PORT = 27017
APP_NAME = "splitbrain"  # followed by the run's id; it marks the run's connections and sessions on the server
PRIMARY, SECONDARY, ARBITER, UNINITIATED, OTHER = "RSPrimary", "RSSecondary", "RSArbiter", "RSGhost", "RSOther"
STANDALONE, ROUTER = "Standalone", "Mongos"
UNAUTHORIZED, AUTHENTICATION_FAILED, DUPLICATE_KEY = 13, 18, 11000
# A server returns these before it executes a command. PyMongo's NotPrimaryError also covers 91, 189, 11600 and 11602, which interrupt a
# command that may have written already.
NOT_PRIMARY_CODES = frozenset({10107, 13435, 13436})
REFUSED_CODES = NOT_PRIMARY_CODES | {UNAUTHORIZED, AUTHENTICATION_FAILED, DUPLICATE_KEY}
ABORTED_CODES = frozenset({112, 251})  # WriteConflict and NoSuchTransaction: the commit found the transaction aborted
HEARTBEAT_MS, HANDSHAKE_POLL_S, END_SESSION_S = 1000, 0.003, 0.3


class Refused(Definite):
    """The server answered with an error which shows that the command had no effect."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


class Member(NamedTuple):
    """What a server reports about itself without a login.

    role      PRIMARY, SECONDARY, ..., or another of PyMongo's names for a type of server
    primary   the primary's `host:port` within the replica set, "" if it knows none; `me` is its own
    size      the number of members, except hidden ones
    election  for a primary, a hexadecimal id that grows with the term
    """

    role: str
    set_name: str
    primary: str
    me: str
    size: int
    election: str


def load_library() -> Any:
    """Import PyMongo. Raise UsageError if it is not installed."""
    return import_library("pymongo", library_name="PyMongo", requirement="pymongo>=4.13", target="mongodb")


def check_reply(reply: Mapping[str, Any], definite_codes: frozenset[int] = REFUSED_CODES) -> None:
    """Raise Refused or Indefinite if the reply reports an error."""
    error = (reply.get("writeErrors") or [None])[0] if reply.get("ok") else reply
    unconfirmed = reply.get("writeConcernError")
    if (reported := unconfirmed or error) is None:
        return
    message = f"{reported.get('codeName') or reported.get('code')}: {reported.get('errmsg', '')}"
    if unconfirmed is None and reported.get("code") in definite_codes:
        raise Refused(reported["code"], message)
    raise Indefinite(message)


class MongoConnection:
    """A connection to one server, with one server session.

    `broken` means that it is not open, a command got no answer, or the server refused one as not being the primary.
    """

    def __init__(self, address: tuple[str, int], options: Mapping[str, Any], timeout_s: float, run_id: str = "") -> None:
        self.address, self.options, self.timeout_s, self.run_id = address, options, timeout_s, run_id
        self.broken = True
        self.session: Any = None
        self._mongo: Any = None
        self._is_hidden = self._is_router = False

    def _make_client(self) -> Any:
        timeout_ms = max(1, int(self.timeout_s * 1000))
        with _tls_arguments(self.options) as tls:
            return load_library().AsyncMongoClient(
                f"[{self.address[0]}]" if ":" in self.address[0] else self.address[0],
                self.address[1],
                directConnection=True,
                retryWrites=False,
                retryReads=False,
                maxPoolSize=1,
                serverMonitoringMode="poll",  # streaming needs one more connection
                heartbeatFrequencyMS=HEARTBEAT_MS,
                serverSelectionTimeoutMS=0,  # never wait for a server that is down: `open` reports the reason at once
                connectTimeoutMS=timeout_ms,
                socketTimeoutMS=timeout_ms,
                appname=f"{APP_NAME} {self.run_id}".strip(),
                **_login_arguments(self.options),
                **tls,
            )

    async def open(self) -> None:
        """Connect and wait for the handshake, which needs no login. Raise Definite if it fails."""
        if not self.address[0]:  # a stopped container
            raise Definite("not sent: the node has no address")
        try:
            self._mongo = self._make_client()
        except (load_library().errors.PyMongoError, ValueError) as error:
            raise AccessError(f"PyMongo rejects the connection settings: {error}", way_out="check the host, user and password") from error
        await self._mongo.aconnect()
        try:
            async with asyncio.timeout(self.timeout_s):
                while not self._description.is_server_type_known and self._description.error is None:
                    await asyncio.sleep(HANDSHAKE_POLL_S)
        except TimeoutError as error:
            raise Definite("not sent: the handshake timed out") from error
        if self._description.error is not None:
            raise Definite(f"not sent: {_summarize(self._description.error)}")
        if self._description.is_readable:  # other members have no sessions
            self.session = self._mongo.start_session(causal_consistency=False)  # the client sets afterClusterTime itself
        self._is_router = self.role == ROUTER
        if self.role == OTHER:  # PyMongo does not tell a hidden secondary from a member that is recovering
            try:
                self._is_hidden = bool((await self.ask("admin", {"isMaster": 1})).get("secondary"))
            except Indefinite as error:
                raise Definite(f"not sent: {error}") from error
        self.broken = False

    @property
    def _description(self) -> Any:
        """PyMongo's ServerDescription of this server."""
        return next(iter(self._mongo.topology_description.server_descriptions().values()))

    @property
    def role(self) -> str:
        """The server's role, which PyMongo refreshes every second."""
        role = str(self._description.server_type_name)
        return SECONDARY if role == OTHER and self._is_hidden else role

    def describe(self) -> Member:
        """Return what the server last reported about itself."""
        known = self._description
        primary, me = (":".join(map(str, address or ())) for address in (known.primary, known.me))
        return Member(self.role, known.replica_set_name or "", primary, me, len(known.all_hosts), str(known.election_id or ""))

    async def ask(self, database: str, command: Mapping[str, Any], definite_codes: frozenset[int] = REFUSED_CODES) -> dict[str, Any]:
        """Send a command once, and return the reply. Raise Definite if it certainly had no effect, else Indefinite."""
        errors = load_library().errors
        self.broken = True  # until the reply is there, since the caller may be cancelled
        try:
            reply: dict[str, Any] = await self._mongo[database].command(dict(command), check=False, session=self.session)
        except (errors.ServerSelectionTimeoutError, errors.ConfigurationError) as error:
            raise Definite(f"not sent: {_summarize(error)}") from error
        except errors.PyMongoError as error:
            if getattr(error, "code", None) == AUTHENTICATION_FAILED:  # the login precedes the first command
                raise Refused(AUTHENTICATION_FAILED, "authentication failed") from error
            raise Indefinite(_summarize(error)) from error
        self.broken = reply.get("code") in NOT_PRIMARY_CODES
        if self._is_router:  # it reports the last of its attempts, and an earlier one may have written
            definite_codes -= NOT_PRIMARY_CODES
        check_reply(reply, definite_codes)
        return reply

    async def fetch(self, database: str, command: Mapping[str, Any]) -> list[dict[str, Any]]:
        """Send a command that returns a cursor, and return all of its documents."""
        cursor = (await self.ask(database, command))["cursor"]
        documents = list(cursor["firstBatch"])
        while cursor["id"]:
            cursor = (await self.ask(database, {"getMore": cursor["id"], "collection": cursor["ns"].partition(".")[2]}))["cursor"]
            documents += cursor["nextBatch"]
        return documents

    async def close(self) -> None:
        """End the session if the server answers soon, and close the connection."""
        mongo, self._mongo, self.broken = self._mongo, None, True
        if mongo is None:
            return
        if self.session is not None:
            await self.session.end_session()
        try:
            await asyncio.wait_for(mongo.close(), END_SESSION_S)
        except TimeoutError:
            await mongo.close()  # only the first call sends endSessions


def _summarize(error: BaseException) -> str:
    """Return PyMongo's message without the list of timeouts and the description of the topology."""
    return str(error).partition(" (configured timeouts")[0].partition(", Timeout: ")[0].rstrip(": ") or type(error).__name__


def _login_arguments(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return PyMongo's arguments for the login."""
    mechanism = {"authMechanism": options["auth_mechanism"]} if options.get("auth_mechanism") else {}
    if options.get("auth_mechanism") == "MONGODB-X509":
        return mechanism
    if not options.get("user"):
        return {}
    return {"username": options["user"], "password": options.get("password", ""), "authSource": options["auth_database"], **mechanism}


@contextlib.contextmanager
def _tls_arguments(options: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield PyMongo's arguments for TLS. It takes certificate and key as one file, so separate files are joined."""
    if not uses_tls(options):
        yield {}
        return
    files = get_tls_files(options)
    verify = get_verify_mode(options)
    arguments = {"tls": True, "tlsAllowInvalidCertificates": verify == "none", "tlsAllowInvalidHostnames": verify != "full"}
    paths = {name: path for name, path in (("tlsCAFile", files.ca), ("tlsCertificateKeyFile", files.cert)) if path}
    if files.key == files.cert:
        yield {**arguments, **paths}
        return
    with _open_private_file(Path(files.cert).read_bytes() + b"\n" + Path(files.key).read_bytes()) as joined:
        yield {**arguments, **paths, "tlsCertificateKeyFile": joined}


@contextlib.contextmanager
def _open_private_file(content: bytes) -> Iterator[str]:
    """Yield the path of a file that only this user can read, and that exists only inside the block. On Linux it is only in memory."""
    if sys.platform == "linux":
        with open(os.memfd_create("certificate"), "wb", buffering=0) as in_memory:
            in_memory.write(content)
            yield f"/proc/self/fd/{in_memory.fileno()}"
    else:
        with tempfile.NamedTemporaryFile(buffering=0, prefix=get_temporary_prefix()) as file:
            file.write(content)
            yield file.name


async def ask_if_allowed(connection: MongoConnection, command: Mapping[str, Any], database: str = "admin") -> dict[str, Any]:
    """Return the reply to an administrative command, or {} if the server answers with an error."""
    try:
        return await connection.ask(database, command)
    except (Definite, Indefinite):
        if connection.broken:
            raise
        return {}
