"""Redirects a client's connections through the client relay when the client learned the address from a server.

Clients of Redis Sentinel, Redis Cluster or a replica set follow addresses that servers announce (a new primary, other members), and would
otherwise bypass a partition. This module patches Python's sockets and event loops. It sees connections that are made in an operation's task
or thread, or in a task or thread started from there. The harness's own status queries run elsewhere and connect directly. Libraries that
connect from C code are not redirected.

A *diversion* uses the same patches for all connections of the process, where a node's own address would lead to somebody else.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import importlib
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures.thread import _worker
from contextvars import ContextVar, copy_context
from typing import Any

from splitbrain.harness.core.protocols.addresses import list_present_addresses
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Node, Site

Address = tuple[str, int]
_site: ContextVar[Site | None] = ContextVar("the site of the client that runs now", default=None)
_is_exempt = ContextVar("whether diversions leave the current thread alone", default=False)
_diversions: list[Callable[[str, int], Address]] = []
relay_addresses: set[Address] = set()  # these are no node's, although a container on the host's network has 127.0.0.1 too
_patch_users: list[object] = []
_patches, _patches_lock = contextlib.ExitStack(), threading.Lock()


def set_client_site(site: Site) -> None:
    """Mark the current task or thread as belonging to a client that uses `site`."""
    _site.set(site)


def node_aliases(node: Node, site: Site) -> set[str]:
    """Return all names and addresses, on any network, by which other nodes may refer to this node."""
    aliases = {node.name, node.label, node.role, *node.also, *list_present_addresses(node, site)}
    for address in (site.address, site.listen):
        with contextlib.suppress(LookupError, OSError):  # a container that is down has none
            aliases.add(address(node))
    return aliases - {""}


@contextlib.contextmanager
def divert_connections(divert: Callable[[str, int], Address]) -> Iterator[None]:
    """Inside the `with` block, make each connection go to `divert(host, port)`, which may raise OSError to refuse it."""
    _diversions.append(divert)
    try:
        with redirect_connections():
            yield
    finally:
        _diversions.remove(divert)


def exempt_from_diversions() -> None:
    """Let the current thread connect to the very addresses that it names."""
    _is_exempt.set(True)


def redirect_address(address: Any) -> Any:
    """Return the address that must be used instead of `address`, or `address` itself if it is not a node's."""
    if not isinstance(address, tuple) or not isinstance(address[0], str) or not str(address[1]).isdecimal():
        return address
    original = (address[0], int(address[1]), *address[2:])
    destination: Any = original
    if (site := _site.get()) is not None and original[:2] not in relay_addresses:
        destination = _redirect_to_relay(site, destination)
    if destination[1]:  # without a port, a name is only being resolved
        destination = (*divert_address(destination[:2]), *destination[2:])
    return address if destination == original else destination


def divert_address(address: Address) -> Address:
    """Return where the diversions lead an address, or raise OSError. A client whose library connects from C code must call this itself."""
    if _is_exempt.get():
        return address
    for divert in list(_diversions):
        address = divert(*address)
    return address


def _redirect_to_relay(site: Site, address: Any) -> Any:
    if (redirect := with_defaults(site, SiteDefaults).redirect) is not None:  # the servers of URLs are told apart by host and port
        return (*relayed, *address[2:]) if (relayed := redirect(*address[:2])) else address
    matching_nodes = [node for node in site.nodes if address[0] in node_aliases(node, site)]
    return (*site.endpoint(matching_nodes[0], address[1]), *address[2:]) if len(matching_nodes) == 1 else address


@contextlib.contextmanager
def redirect_connections() -> Iterator[None]:
    """Patch sockets, event loops and threads so that client connections are redirected inside the `with` block.

    Blocks may overlap in any order: the patches stay until the last one ends.
    """
    with _patches_lock:
        if not _patch_users:
            _patches.enter_context(_patch_all())
        _patch_users.append(user := object())
    try:
        yield
    finally:
        with _patches_lock:
            _patch_users.remove(user)
            if not _patch_users:
                _patches.close()


@contextlib.contextmanager
def _patch_all() -> Iterator[None]:
    loops = [asyncio.BaseEventLoop]
    with contextlib.suppress(ImportError):
        loops.append(importlib.import_module("uvloop").Loop)
    with contextlib.ExitStack() as patches:
        for loop in loops:
            patches.enter_context(_patched(loop, "create_connection", _wrap_create_connection))
            patches.enter_context(_patched(loop, "getaddrinfo", _wrap_loop_getaddrinfo))
        for name in ("connect", "connect_ex"):
            patches.enter_context(_patched(socket.socket, name, _wrap_connect))
        patches.enter_context(_patched(socket, "getaddrinfo", _wrap_getaddrinfo))
        patches.enter_context(_patched(threading.Thread, "start", _wrap_thread_start))
        yield


@contextlib.contextmanager
def _patched(owner: Any, name: str, wrap: Callable[[Any], Any]) -> Iterator[None]:
    """Replace the attribute with `wrap(original)` inside the `with` block. An inherited attribute is restored by deleting the override."""
    defined_here, original = name in vars(owner), getattr(owner, name)
    setattr(owner, name, functools.wraps(original)(wrap(original)))
    try:
        yield
    finally:
        if defined_here:
            setattr(owner, name, original)
        else:
            delattr(owner, name)


def _wrap_create_connection(create: Any) -> Any:
    async def create_connection(loop: Any, factory: Any, host: Any = None, port: Any = None, **more: Any) -> Any:
        destination = redirect_address((host, port))
        if destination != (host, port) and more.get("ssl") and not more.get("server_hostname"):
            # TLS must still check the certificate against the node's name, not the relay's.
            more["server_hostname"] = host
        return await create(loop, factory, *destination, **more)

    return create_connection


def _wrap_connect(connect: Any) -> Any:
    def redirected_connect(sock: socket.socket, address: Any) -> Any:
        destination = redirect_address(address) if sock.type == socket.SOCK_STREAM else address
        if destination != address and sock.family == socket.AF_INET6 and ":" not in destination[0]:
            destination = (f"::ffff:{destination[0]}", destination[1])  # the relay listens on IPv4 alone
        return connect(sock, destination)

    return redirected_connect


def _wrap_getaddrinfo(resolve: Any) -> Any:
    def getaddrinfo(host: Any, port: Any, *more: Any, **named: Any) -> Any:
        return resolve(*redirect_address((host, port)), *more, **named)

    return getaddrinfo


def _wrap_loop_getaddrinfo(resolve: Any) -> Any:
    async def getaddrinfo(loop: Any, host: Any, port: Any, **named: Any) -> Any:
        return await resolve(loop, *redirect_address((host, port)), **named)

    return getaddrinfo


def _wrap_thread_start(start: Any) -> Any:
    def start_in_context(thread: threading.Thread) -> None:
        if _site.get() is not None and getattr(thread, "_target", None) is not _worker:  # pool threads are shared by all clients
            thread.run = functools.partial(copy_context().run, thread.run)  # type: ignore[method-assign]
        start(thread)

    return start_in_context
