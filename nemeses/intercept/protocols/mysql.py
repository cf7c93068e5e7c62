"""Parses the protocol of MySQL and MariaDB: https://mariadb.com/kb/en/clientserver-protocol/

Answers come in the order of the commands, and their shape depends on the command and on the capabilities that both sides announced. The
statements of one command are complete together, when its last result has arrived.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

from .exchange import MAX_TEXT
from .framing import MAX_KEPT, FramedParser, Reading, Stream, Text, Unreadable, enqueue, remember
from .mysql_values import ColumnType, read_binary_row, read_bulk_rows, read_length, read_text_row, read_types, read_values
from .sql import HOUSEKEEPING, Kind, Statement, parse_query
from .transactions import Result, Session, format_rows

# Capabilities. MariaDB's own are in the upper 32 bits, and exist only if IS_MYSQL is not set.
IS_MYSQL, COMPRESS, PROTOCOL_41, SSL, DEPRECATE_EOF = 1, 1 << 5, 1 << 9, 1 << 11, 1 << 24
OPTIONAL_METADATA, ZSTD, QUERY_ATTRIBUTES, CACHE_METADATA = 1 << 25, 1 << 26, 1 << 27, 1 << 36
IN_TRANSACTION, AUTOCOMMIT, MORE_RESULTS, CURSOR_EXISTS = 1, 2, 8, 0x40  # status flags
QUERY, FIELD_LIST, CHANGE_USER, PREPARE, EXECUTE, CLOSE, FETCH, BULK_EXECUTE = 0x03, 0x04, 0x11, 0x16, 0x17, 0x19, 0x1C, 0xFA
QUIT, LONG_DATA = 0x01, 0x18
ONE_PACKET_ANSWERS = (0x02, 0x07, 0x09, 0x0C, 0x0D, 0x0E, 0x1A, 0x1B, 0x1F)  # change database, ping, reset, ...
OK, LOCAL_FILE, EOF, ERROR = 0x00, 0xFB, 0xFE, 0xFF
PROGRESS = b"\xff\xff\xff"  # MariaDB reports progress as an error with this code
MAX_PAYLOAD, LAST_PREPARED, DEADLOCK = 0xFFFFFF, 0xFFFFFFFF, 1213
RECORD_CHANGED = 1020  # a conflict under MariaDB's innodb_snapshot_isolation
SEND_TYPES, HAS_PARAMETER_COUNT = 0x80, 0x08  # flags of BULK_EXECUTE and EXECUTE


@dataclass
class Prepared:
    """A prepared statement. Types and columns are remembered, because they are not sent again."""

    statement: Statement
    parameter_count: int = 0
    types: list[ColumnType] = field(default_factory=list)
    columns: list[ColumnType] = field(default_factory=list)


@dataclass
class Command:
    """A command that waits for its answer."""

    code: int
    results: list[Result] = field(default_factory=list)
    prepared: Prepared | None = None


class MysqlParser(FramedParser):
    """Parses one MySQL or MariaDB connection."""

    # The greeting: less than 256 bytes, sequence number 0, protocol version 10, and then the server's version as text.
    server_signatures = tuple({1: b"\0\0\0\x0a%c" % first} for first in range(ord("!"), ord("~")))

    def __init__(self) -> None:
        super().__init__()
        self._session = Session(mysql=True)
        self._capabilities = 0
        self._pending: deque[Command] = deque()
        self._statements: dict[int, Prepared] = {}
        self._upload: Result | None = None  # LOAD DATA LOCAL, while the client sends the file
        self._status = AUTOCOMMIT

    def read_requests(self) -> Reading[None]:
        login = (yield from _read_packet(self.requests, 32))[1]
        self._capabilities &= int.from_bytes(login[:4] + (b"" if login[0] & IS_MYSQL else login[28:32]), "little")
        if self._capabilities & (SSL | COMPRESS | ZSTD | OPTIONAL_METADATA) or not self._capabilities & PROTOCOL_41:
            raise Unreadable(tls=bool(self._capabilities & SSL))
        while True:
            sequence, packet, _ = yield from _read_packet(self.requests, MAX_KEPT)
            if self._upload is not None:
                self._take_file(self._upload, packet)
            elif sequence == 0:  # any other packet continues a login
                self._take_command(packet)

    def _take_file(self, result: Result, packet: bytes) -> None:
        """Take a part of the file of LOAD DATA LOCAL. An empty packet ends the file, and with it the request."""
        self._upload = result if packet else None
        if result.exchange is not None and not result.announced:
            result.exchange.text += packet[: MAX_TEXT - len(result.exchange.text)].decode(errors="replace")
            if not packet:
                result.announced = True
                self.completed.append(result.exchange)

    def _take_command(self, packet: bytes) -> None:
        command, text = Command(packet[0]), Text()
        statements: tuple[Statement, ...] = ()
        if command.code == QUERY:
            statements = parse_query(packet[self._skip_attributes(packet) :], mysql=True)
        elif command.code == PREPARE:
            command.prepared = Prepared(next(iter(parse_query(packet[1:], mysql=True)), HOUSEKEEPING))
            remember(self._statements, LAST_PREPARED, command.prepared)
        elif command.code in (EXECUTE, BULK_EXECUTE):
            command.prepared = self._statements.get(int.from_bytes(packet[1:5], "little")) or Prepared(Statement(Kind.WRITE, "EXECUTE"))
            statements = (command.prepared.statement,)
            self._read_parameters(packet, command.prepared, text)
        elif command.code in (CLOSE, LONG_DATA, QUIT):  # these have no answer
            if command.code == CLOSE:
                self._statements.pop(int.from_bytes(packet[1:5], "little"), None)
            return
        elif command.code not in (FIELD_LIST, CHANGE_USER, FETCH, *ONE_PACKET_ANSWERS):
            raise Unreadable
        for statement in statements:
            result = Result(self._session.track(statement, *text.list_values()), announced=statement.kind is not Kind.COPY_IN)
            command.results.append(result)
            if result.exchange is not None and result.announced:
                self.completed.append(result.exchange)
        enqueue(self._pending, command)

    def _skip_attributes(self, packet: bytes) -> int:
        """Return the position of the SQL in a query."""
        if not self._capabilities & QUERY_ATTRIBUTES:
            return 1
        count, at = read_length(packet, 1)
        at = read_length(packet, at)[1]
        if not count:
            return at
        end = at + (count + 7) // 8
        types, start = read_types(packet, end + 1, count, named=True)
        return read_values(packet, start, types, int.from_bytes(packet[at:end], "little"), Text())

    def _read_parameters(self, packet: bytes, prepared: Prepared, text: Text) -> None:
        count, at, named = prepared.parameter_count, 10, bool(self._capabilities & QUERY_ATTRIBUTES)
        if not count and prepared is self._statements.get(LAST_PREPARED):
            count = prepared.statement.placeholders  # MariaDB lets a client execute before the answer to its PREPARE
        try:
            if packet[0] == BULK_EXECUTE:
                prepared.types, at = read_types(packet, 7, count, named=False) if packet[5] & SEND_TYPES else (prepared.types, 7)
                read_bulk_rows(packet, at, prepared.types, text)
                return
            if named and (count or packet[5] & HAS_PARAMETER_COUNT):
                count, at = read_length(packet, at)
            if count:
                end = at + (count + 7) // 8
                prepared.types, start = read_types(packet, end + 1, count, named) if packet[end] else (prepared.types, end + 1)
                read_values(packet, start, prepared.types, int.from_bytes(packet[at:end], "little"), text)
        except IndexError:
            return  # the packet was cut off; the framing does not depend on its values

    def read_answers(self) -> Reading[None]:
        greeting = (yield from self._read_answer())[0]
        at = greeting.index(b"\0", 1) + 14  # after the version, the connection's id and the first part of the nonce
        own = b"" if greeting[at] & IS_MYSQL else greeting[at + 14 : at + 18]
        self._capabilities = int.from_bytes(greeting[at : at + 2] + greeting[at + 5 : at + 7] + own, "little")
        yield from self._read_login()
        while True:
            if not self._pending:
                self._session.autocommit = bool(self._status & AUTOCOMMIT)
                self._session.correct(bool(self._status & IN_TRANSACTION))
            yield from self.answers.wait()
            if not self._pending:
                raise Unreadable
            command = self._pending[0]
            if command.code == CHANGE_USER:
                yield from self._read_login()
            elif command.code == PREPARE and command.prepared is not None:
                yield from self._read_prepared(command.prepared)
            elif command.code in (FIELD_LIST, FETCH):
                yield from self._read_rows(Result(None), None)
            elif command.code not in ONE_PACKET_ANSWERS:
                yield from self._read_results(command)
            elif (packet := (yield from self._read_answer())[0])[0] == OK:
                self._take_ok(packet)
            for result in self._pending.popleft().results:
                result.finish(self.completed)

    def _read_answer(self) -> Reading[tuple[bytes, int]]:
        """Return the start and the size of the server's next packet."""
        while True:
            _, packet, size = yield from _read_packet(self.answers, MAX_TEXT)
            if not packet.startswith(PROGRESS):
                return packet, size

    def _read_login(self) -> Reading[None]:
        while (packet := (yield from self._read_answer())[0])[:1] not in (b"\x00", b"\xff"):
            pass
        if packet[0] == OK:
            self._take_ok(packet)

    def _read_prepared(self, prepared: Prepared) -> Reading[None]:
        packet = (yield from self._read_answer())[0]
        if packet[0] != OK:
            return
        remember(self._statements, int.from_bytes(packet[1:5], "little"), prepared)
        column_count, prepared.parameter_count = int.from_bytes(packet[5:7], "little"), int.from_bytes(packet[7:9], "little")
        for count in (prepared.parameter_count, column_count):
            prepared.columns = yield from self._read_columns(count)
            if count and not self._capabilities & DEPRECATE_EOF:
                yield from self._read_answer()

    def _read_columns(self, count: int) -> Reading[list[ColumnType]]:
        columns = []
        for _ in range(min(count, 0xFFFF)):
            packet = (yield from self._read_answer())[0]
            columns.append((packet[-6], bool(packet[-5] & 0x20)))
        return columns

    def _read_results(self, command: Command) -> Reading[None]:
        """Read one result for each statement. A CALL has any number of result sets before its OK."""
        remaining = deque(command.results)
        while True:
            result = remaining[0] if remaining else Result(None)
            packet = (yield from self._read_answer())[0]
            if packet[0] == LOCAL_FILE:
                self._upload = result
                continue
            if packet[0] == ERROR:
                self._take_error(packet, result)
            elif packet[0] == OK:
                count, inserted_id = self._take_ok(packet)
                is_commit = result.exchange is not None and result.exchange.name.startswith("COMMIT")
                result.summary = "OK" if is_commit else format_rows(result.rows or count)
                result.text.add(str(inserted_id or ""))
            else:
                yield from self._read_result_set(packet, command.prepared, result)
            if not self._status & MORE_RESULTS:
                return
            if remaining and (packet[0] == OK or result.exchange is None or not result.exchange.name.startswith("CALL")):
                remaining.popleft()

    def _read_result_set(self, packet: bytes, prepared: Prepared | None, result: Result) -> Reading[None]:
        count, at = read_length(packet, 0)
        columns = prepared.columns if prepared is not None else []
        if not self._capabilities & CACHE_METADATA or packet[at]:
            columns = yield from self._read_columns(count)
        if prepared is not None:
            prepared.columns = columns
        if not self._capabilities & DEPRECATE_EOF:
            self._take_end((yield from self._read_answer())[0])
            if self._status & CURSOR_EXISTS:  # the rows come when the client fetches them
                result.summary = "OK"
                return
        yield from self._read_rows(result, columns if prepared is not None else None)

    def _read_rows(self, result: Result, columns: list[ColumnType] | None) -> Reading[None]:
        """Read rows up to their end. They are binary if `columns` is given."""
        while True:
            packet, size = yield from self._read_answer()
            if packet[0] == ERROR:
                self._take_error(packet, result)
                return
            if packet[0] == EOF and size < MAX_PAYLOAD:
                self._take_end(packet)
                result.summary = format_rows(result.rows)
                return
            result.rows += 1
            if result.exchange is not None and result.text.room > 0:
                result.has_values |= (
                    read_text_row(packet, result.text) if columns is None else read_binary_row(packet, columns, result.text)
                )

    def _take_ok(self, packet: bytes) -> tuple[int, int]:
        """Note the status, and return the number of affected rows and the generated id."""
        count, at = read_length(packet, 1)
        inserted_id, at = read_length(packet, at)
        self._status = int.from_bytes(packet[at : at + 2], "little")
        return count, inserted_id

    def _take_end(self, packet: bytes) -> None:
        if self._capabilities & DEPRECATE_EOF:
            self._take_ok(packet)
        else:
            self._status = int.from_bytes(packet[3:5], "little")

    def _take_error(self, packet: bytes, result: Result) -> None:
        """Note an error. It carries no status; only a deadlock and a write conflict are known to end the transaction."""
        code = int.from_bytes(packet[1:3], "little")
        result.summary = f"error {code}"
        self._status &= ~(MORE_RESULTS | (IN_TRANSACTION if code in (DEADLOCK, RECORD_CHANGED) else 0))


def _read_packet(stream: Stream, keep: int) -> Reading[tuple[int, bytes, int]]:
    """Return a packet's sequence number, its first `keep` bytes, and the size of its first part. A full-size part is continued."""
    yield from stream.wait()
    head = yield from stream.read(4)
    size = part = int.from_bytes(head[:3], "little")
    packet = yield from stream.read(size, keep)
    while part == MAX_PAYLOAD:
        part = int.from_bytes((yield from stream.read(4))[:3], "little")
        yield from stream.read(part, 0)
    return head[3], packet, size
