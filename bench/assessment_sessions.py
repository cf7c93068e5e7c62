"""The probe's connections to single servers, through their ordinary drivers. Each keeps a set of numbers."""

from __future__ import annotations

import base64
import http.client
import json
import socket
from collections.abc import Callable
from typing import Any, Protocol

import psycopg
import pymysql
import redis

NAME = "independent_probe"
CONNECT_S, REQUEST_S = 0.3, 1.0


class Session(Protocol):
    """One connection. A method that fails raises its driver's error, and is not retried."""

    def takes_writes(self) -> bool:
        """Return whether the server is no replica."""

    def add(self, number: int) -> None:
        """Store a number."""

    def read(self) -> set[int]:
        """Return all numbers."""

    def remove(self) -> None:
        """Remove all that the probe has stored."""

    def close(self) -> None:
        """Disconnect."""


class _Redis:
    def __init__(self, host: str, user: str, password: str) -> None:
        self._connection: Any = redis.Connection(
            host=host, username=user or None, password=password or None, socket_connect_timeout=CONNECT_S, socket_timeout=REQUEST_S
        )

    def _call(self, *command: str | int) -> Any:
        self._connection.send_command(*command)
        return self._connection.read_response()

    def takes_writes(self) -> bool:
        return bool(self._call("ROLE")[0] == b"master")

    def add(self, number: int) -> None:
        self._call("SADD", NAME, number)

    def read(self) -> set[int]:
        return set(map(int, self._call("SMEMBERS", NAME)))

    def remove(self) -> None:
        self._call("DEL", NAME)

    def close(self) -> None:
        self._connection.disconnect()


class _Sql:
    """What PostgreSQL and MariaDB have in common. The table is created at its first use, since a failure may have taken it."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._has_table = False

    def _call(self, statement: str) -> list[Any]:
        with self._connection.cursor() as cursor:
            cursor.execute(statement)
            return [row[0] for row in cursor.fetchall()] if cursor.description else []

    def _ensure_table(self) -> None:
        if self._has_table:
            return
        if not self._call(f"select 1 from information_schema.tables where table_schema = '{NAME}'"):
            self._call(f"create schema if not exists {NAME}")
            self._call(f"create table if not exists {NAME}.items (number bigint primary key)")
        self._has_table = True

    def add(self, number: int) -> None:
        self._ensure_table()
        self._call(f"insert into {NAME}.items values ({number})")

    def read(self) -> set[int]:
        self._ensure_table()
        return set(self._call(f"select number from {NAME}.items"))

    def remove(self) -> None:
        self._call(f"drop table if exists {NAME}.items")
        self._call(f"drop schema if exists {NAME}")

    def close(self) -> None:
        self._connection.close()


class _Postgres(_Sql):
    def __init__(self, host: str, user: str, password: str) -> None:
        socket.create_connection((host, 5432), CONNECT_S).close()  # the driver waits at least 2 s
        settings = "dbname=postgres connect_timeout=2 tcp_user_timeout=1000 keepalives_idle=1 keepalives_interval=1"
        super().__init__(psycopg.connect(settings, host=host, user=user, password=password, autocommit=True))

    def takes_writes(self) -> bool:
        return not self._call("select pg_is_in_recovery()")[0]


class _Mariadb(_Sql):
    def __init__(self, host: str, user: str, password: str) -> None:
        limits: dict[str, Any] = {"connect_timeout": CONNECT_S, "read_timeout": REQUEST_S}
        super().__init__(pymysql.connect(host=host, user=user, password=password, autocommit=True, ssl_disabled=True, **limits))

    def takes_writes(self) -> bool:
        return not self._call("show replica status")  # a replica need not be read-only


class _Etcd:
    def __init__(self, host: str, _user: str, _password: str) -> None:
        self._connection = http.client.HTTPConnection(host, 2379, timeout=REQUEST_S)

    def _call(self, method: str, **fields: str) -> Any:
        body = {name: base64.b64encode(text.encode()).decode() for name, text in fields.items()}
        self._connection.request("POST", f"/v3/kv/{method}", json.dumps(body))
        response = self._connection.getresponse()
        if response.status != http.HTTPStatus.OK:
            raise ConnectionError(response.read().decode())
        return json.load(response)

    def takes_writes(self) -> bool:
        return True

    def add(self, number: int) -> None:
        self._call("put", key=f"{NAME}/{number}", value=str(number))

    def read(self) -> set[int]:
        answer = self._call("range", key=f"{NAME}/", range_end=f"{NAME}0")
        return {int(base64.b64decode(entry["value"])) for entry in answer.get("kvs", [])}

    def remove(self) -> None:
        self._call("deleterange", key=f"{NAME}/", range_end=f"{NAME}0")

    def close(self) -> None:
        self._connection.close()


SESSIONS: dict[str, Callable[[str, str, str], Session]] = {
    "redis": _Redis,
    "postgres": _Postgres,
    "mariadb": _Mariadb,
    "mysql": _Mariadb,
    "etcd": _Etcd,
}
