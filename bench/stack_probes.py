"""The writes with which `stacks.py` probes an application and its database. They use no code of Splitbrain."""

from __future__ import annotations

import base64
import contextlib
import json
import threading
import uuid
from http.client import HTTPConnection
from typing import Any

import psycopg
import redis
from failover_cases import Project, Write
from redis.backoff import NoBackoff
from redis.retry import Retry

TIMEOUT_S = 2  # as long as Splitbrain's clients wait
GITEA_LOGIN = "ann:ann-password"


def post(address: str, path: str, body: object = None, **headers: str) -> Any:
    """Send a request on a new connection, and return the JSON answer. Raise unless its status is 201."""
    with contextlib.closing(HTTPConnection(address, 8000, timeout=TIMEOUT_S)) as connection:
        connection.request("POST", path, json.dumps(body) if body else None, {"Content-Type": "application/json", **headers})
        answer = connection.getresponse()
        if answer.status != 201:
            raise RuntimeError(f"{answer.status} {answer.read()!r}")
        return json.load(answer)


def open_notes_probe(address: str) -> Write:
    """Return a probe of examples/notes."""
    return lambda attempt: post(address, "/notes", {"title": f"probe{attempt}"})


def open_stack_probe(address: str) -> Write:
    """Return a probe of the API in stacks/api.toml."""
    return lambda attempt: post(address, f"/notes/probe{attempt}")


def open_gitea_probe(address: str) -> Write:
    """Create a token and a repository, and return a probe that adds labels to it."""
    name = f"probe{uuid.uuid4().hex}"
    basic = "Basic " + base64.b64encode(GITEA_LOGIN.encode()).decode()
    token = "token " + post(address, "/api/v1/users/ann/tokens", {"name": name, "scopes": ["all"]}, Authorization=basic)["sha1"]
    post(address, "/api/v1/user/repos", {"name": name}, Authorization=token)
    path = f"/api/v1/repos/ann/{name}/labels"
    return lambda attempt: post(address, path, {"name": f"probe{attempt}", "color": "#000000"}, Authorization=token)


class PostgresProbe:
    """Writes to one server. It keeps its connection, because a new one for each write would load the machine."""

    def __init__(self, address: str) -> None:
        self.conninfo = f"host={address} user=postgres password=example-password connect_timeout={TIMEOUT_S}"
        self.connection = psycopg.connect(self.conninfo, autocommit=True)
        self.lock = threading.Lock()

    def __call__(self, attempt: int) -> None:
        if not self.lock.acquire(blocking=False):
            raise TimeoutError("the previous write is still pending")
        try:
            if self.connection.closed:
                self.connection = psycopg.connect(self.conninfo, autocommit=True)
            self.connection.execute("insert into probe values (%s)", [attempt])
        finally:
            self.lock.release()


def open_patroni_probes(project: Project) -> dict[str, Write]:
    """Create a table, and return a probe of each server."""
    with PostgresProbe(project.find_address("haproxy")).connection as primary:
        primary.execute("create table if not exists probe (attempt int)")
    return {service: PostgresProbe(project.find_address(service)) for service in ("pg1", "pg2", "pg3")}


def open_redis_probes(project: Project) -> dict[str, Write]:
    """Return a probe of each server."""

    def open_probe(service: str) -> Write:
        server = redis.Redis(project.find_address(service), socket_timeout=TIMEOUT_S, retry=Retry(NoBackoff(), 0))
        return lambda attempt: server.set("probe", attempt)

    return {service: open_probe(service) for service in ("redis1", "redis2", "redis3")}
