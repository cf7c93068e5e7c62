"""The proxies, poolers and routers that Splitbrain knows by the name of their program."""

from __future__ import annotations

from typing import Literal, NamedTuple


class Proxy(NamedTuple):
    """What is known about a program that passes requests on.

    fronts        what it usually stands before; a "router" is a part of its database
    targets       those whose protocol it speaks, if it speaks only one
    port          its usual port for clients, if it also listens on ports for administration
    own_sessions  it gives each client a server session of its own, which is reset or closed afterwards
    may_cache     it can answer from a cache, so it is more than a way for requests
    """

    fronts: Literal["database", "web", "router"]
    targets: tuple[str, ...] = ()
    port: int | None = None
    own_sessions: bool = False
    may_cache: bool = False


PROXIES = {
    "haproxy": Proxy("database", own_sessions=True),
    "envoy": Proxy("database", own_sessions=True),
    "pgbouncer": Proxy("database", ("postgres",), 6432),
    "pgcat": Proxy("database", ("postgres",), 6432),
    "odyssey": Proxy("database", ("postgres",)),
    "pgpool": Proxy("database", ("postgres",), 9999, own_sessions=True, may_cache=True),
    "proxysql": Proxy("database", ("mysql", "mariadb"), 6033, may_cache=True),
    "maxscale": Proxy("database", ("mysql", "mariadb"), may_cache=True),
    "mysqlrouter": Proxy("database", ("mysql", "mariadb"), 6446),
    "nutcracker": Proxy("database", ("redis",)),
    "mongos": Proxy("router", ("mongodb",)),
    "nginx": Proxy("web", own_sessions=True),
    "traefik": Proxy("web", own_sessions=True),
    "caddy": Proxy("web"),
    "varnishd": Proxy("web", may_cache=True),
}
DATABASE_PROXIES = frozenset(name for name, proxy in PROXIES.items() if proxy.fronts == "database")
WEB_PROXIES = frozenset(name for name, proxy in PROXIES.items() if proxy.fronts == "web")
ROUTERS = frozenset(name for name, proxy in PROXIES.items() if proxy.fronts == "router")
SESSION_PROXIES = frozenset(name for name, proxy in PROXIES.items() if proxy.own_sessions)
CACHING_PROXIES = frozenset(name for name, proxy in PROXIES.items() if proxy.may_cache)
PLAIN_PROXIES = (DATABASE_PROXIES | WEB_PROXIES) - CACHING_PROXIES  # these only pass requests on
