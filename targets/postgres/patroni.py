"""Patroni: finds its login and port in a container, and asks it for its settings and members.

Patroni keeps its settings in its own coordination service, but every member serves them at GET /config without a login:
https://patroni.readthedocs.io/en/latest/rest_api.html
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Site
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.http_get import get_json_object

MANAGER, PORT = "patroni", 8008
LOGIN_VARS = ("PATRONI_SUPERUSER_USERNAME", "PATRONI_SUPERUSER_PASSWORD")
DEFAULT_TTL_S = 30.0
PROMOTION_S = 3.0  # after the leader's key has expired


def has_started_server(container: Container, flags: Mapping[str, str]) -> bool:
    """Return whether Patroni runs the server that has these flags, under whatever name. It always passes these three, and opens a port."""
    return {"cluster_name", "wal_log_hints", "config_file"} <= flags.keys() and find_port(container) in container.ports


def find_port(container: Container) -> int:
    """Return the port of the REST API."""
    address = container.env.get("PATRONI_RESTAPI_LISTEN") or _read_setting(container, "restapi", "listen")
    port = address.rpartition(":")[2]
    # An entry script may override either.
    if port.isdecimal() and (int(port) in container.ports or PORT not in container.ports):
        return int(port)
    return PORT


def find_login(container: Container) -> dict[str, str]:
    """Return the superuser's name and password, or {}. Patroni's variables override its file, which Spilo writes from its own."""
    env, section = container.env, ("postgresql", "authentication", "superuser")
    user = env.get(LOGIN_VARS[0]) or _read_setting(container, *section, "username") or env.get("PGUSER_SUPERUSER", "")
    password = env.get(LOGIN_VARS[1]) or _read_setting(container, *section, "password") or env.get("PGPASSWORD_SUPERUSER")
    return {"user": user, "password": password} if password else {}


def _read_setting(container: Container, *path: str) -> str:
    """Return a setting from Patroni's file, or from the variable that may replace that; "" if there is none."""
    import yaml

    for text in (*container.files.values(), container.env.get("PATRONI_CONFIGURATION", "")):
        with contextlib.suppress(yaml.YAMLError, LookupError, TypeError, ValueError, RecursionError):
            value = yaml.safe_load(text)
            for key in path:
                value = value[key]
            if isinstance(value, str | int):
                return str(value)
    return ""


async def ask_any_member(site: Site, path: str) -> dict[str, Any] | None:
    """Return the first answer to a GET request, or None if no member gives one."""
    for node in serving_nodes(site):
        if port := node.port(MANAGER, 0):
            with contextlib.suppress(Definite, OSError):
                return await get_json_object(site.endpoint(node, port), path)
    return None


def compute_failover_s(settings: Mapping[str, Any]) -> float:
    """Return the failover time: how long a partitioned primary keeps the leader key, plus the promotion of a standby."""
    return float(settings.get("ttl") or DEFAULT_TTL_S) + PROMOTION_S


def can_rejoin(settings: Mapping[str, Any]) -> bool:
    """Return whether an old primary whose timeline has diverged rejoins automatically. Otherwise it must be rebuilt by hand."""
    postgres_settings = settings.get("postgresql") or {}
    return bool(postgres_settings.get("use_pg_rewind") or postgres_settings.get("remove_data_directory_on_diverged_timelines"))


async def list_members(site: Site) -> tuple[str, ...]:
    """Return the address of each member, also of one that is still copying the data."""
    cluster = await ask_any_member(site, "/cluster") or {}
    return tuple(f"[{each.get('host') or each.get('name')}]:{each.get('port') or 0}" for each in cluster.get("members", ()))
