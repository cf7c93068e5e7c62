"""Keeps a user's own client from the original while it tests a copy, whose servers may advertise the original's addresses.

Python's sockets are always confined to the copy (`docker/network/endpoints.py`), which covers the built-in targets and system files. A
client program gets a gate. Any other client is refused if an advertised address or a published port is open outside the copy.
"""

from __future__ import annotations

import ast
import contextlib
import inspect
import re
import sys
from collections.abc import Iterator
from typing import Protocol, runtime_checkable

from splitbrain.harness.clusters.clients.original_addresses import OriginalAddresses, guard_original
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.addresses import MOVING_ADDRESSES
from splitbrain.harness.core.protocols.cluster import Attach, Say
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.target import Target

# These connect through Python's sockets, or, like libpq, follow no advertised address.
CONFINED_LIBRARIES = frozenset({
    "aiohttp", "aiokafka", "aiormq", "asyncpg", "consul", "httpx", "kafka", "kazoo", "msgspec", "nats", "pika", "psycopg", "psycopg2",
    "pymongo", "pymysql", "redis", "requests", "splitbrain", "urllib3",
})  # fmt: skip
WAY_OUT_OF_PYTHON = re.compile(r"subprocess|ctypes|multiprocessing|import_module|os\.(?:system|popen)")


@runtime_checkable
class RunsPrograms(Protocol):
    """A target whose clients are child processes, which it starts with `get_program_route`."""

    def explain_unconfined(self) -> str:
        """Return why they cannot run behind a gate, or "" if they can."""


def has_own_clients(target: str) -> bool:
    """Return whether the clients of this target may connect without Python's sockets."""
    cls = load_target_class(target)
    return bool(find_unconfined_library(cls)) or issubclass(cls, RunsPrograms)


def list_client_needs(target: Target, attach: Attach) -> set[str]:
    """Return that a library which cannot be diverted needs endpoints that follow their nodes, if a stranger may take their addresses."""
    return {MOVING_ADDRESSES} if attach.is_borrowed and find_unconfined_library(type(target)) else set()


@contextlib.contextmanager
def keep_from_original(target: Target, copy: Copy, say: Say) -> Iterator[None]:
    """Confine the target's clients during the block. Raise UsageError if that is impossible, and they may be sent to the original."""
    library = find_unconfined_library(type(target))
    addresses = OriginalAddresses(copy, target.ports.values())
    with contextlib.ExitStack() as guard:
        if addresses and library:
            _admit_unconfined(addresses, f"it uses {library}, which may connect without Python's sockets", say)
        if addresses and isinstance(target, RunsPrograms):
            if reason := target.explain_unconfined():
                _admit_unconfined(addresses, reason, say)
            else:
                guard.enter_context(guard_original(addresses))
                say("note: for your client program, the ports that the project publishes lead to the copy")
        yield


def _admit_unconfined(addresses: OriginalAddresses, reason: str, say: Say) -> None:
    if found := addresses.find_open():
        problem = f"{found.source} may advertise {found.host}:{found.port}, which is outside the copy, and your client cannot be confined"
        hint = f"stop what listens on port {found.port} during the run, or test a running project instead: --compose PROJECT"
        raise UsageError(f"{problem}: {reason}", "your client wrote nothing", hint)
    say(f"note: your client is not confined to the copy, and must use only the addresses that it is given: {reason}")


def find_unconfined_library(cls: type[Target]) -> str:
    """Return something that a user's target imports, and that is not known to connect only through Python's sockets; or ""."""
    for base in cls.__mro__:
        if _is_confined(base.__module__):
            continue
        try:
            source = inspect.getsource(sys.modules[base.__module__])
        except (KeyError, OSError, TypeError):
            return base.__module__
        if way_out := WAY_OUT_OF_PYTHON.search(source):
            return way_out[0]
        if unknown := [name for name in _list_imports(source) if not _is_confined(name)]:
            return unknown[0]
    return ""


def _is_confined(module: str) -> bool:
    package = module.partition(".")[0]
    return package in CONFINED_LIBRARIES or package in sys.stdlib_module_names


def _list_imports(source: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield "." * node.level + (node.module or node.names[0].name)
