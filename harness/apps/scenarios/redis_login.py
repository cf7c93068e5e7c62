"""Logs in to a Redis server with a password that was found among its container's variables."""

from __future__ import annotations

from typing import Any

NO_PASSWORD_PHRASES = ("without any password", "no password is set", "invalid username-password pair")


def log_in(connection: Any) -> None:
    """Open a redis.Connection, without its login if the server wants none. The official images ignore REDIS_PASSWORD."""
    import redis

    try:
        connection.connect()
    except redis.RedisError as refusal:
        if not any(phrase in str(refusal) for phrase in NO_PASSWORD_PHRASES):
            raise
        login = connection.username, connection.password
        connection.username = connection.password = None
        try:
            connection.send_command("PING")
            connection.read_response()
        except redis.RedisError:
            connection.disconnect()
            connection.username, connection.password = login
            raise refusal from None
