"""Finds the variables of a copy that name a server outside it. The copy cannot reach one, which often explains a failed start."""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Collection, Sequence

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.isolation.networks import list_fixed_subnets

URL = re.compile(r"\b([a-z][a-z0-9+]*)://(?:[^\s@]*@)?([\w.-]+)(?=$|[:/?,;\s])")
DOTTED_HOST = re.compile(r"([\w-]+(?:\.[\w-]+)+)(?::\d+)?")
HOST_VARIABLE = re.compile(r"(HOST|HOSTNAME|ADDR|ADDRESS|SERVER|ENDPOINT|BROKER)S?$")
# A web address or a host name is as often the service's own public one, so it counts only in a variable that is about a store.
STORE_VARIABLE = re.compile(r"DB|DATABASE|^PG|POSTGRES|SQL|MONGO|REDIS|VALKEY|CACHE|ETCD|CONSUL|ELASTIC|S3|KAFKA|RABBIT|AMQP|NATS|BROKER")
WEB_SCHEMES, FILE_SCHEMES = ("http", "https", "ws", "wss"), ("file", "sqlite", "sqlite3", "unix")


def describe_outside_hosts(model: Model) -> list[str]:
    """Return a note for an isolated project, if it has such variables. It quotes no value, since a URL may have a password."""
    names, subnets = _list_own_names(model), list_fixed_subnets(model)
    found = []
    for name, service in model["services"].items():
        for variable, value in (service.get("environment") or {}).items():
            if any(_is_outside(host, names, subnets) for host in _list_hosts(variable.upper(), str(value).lower())):
                found.append(f"{variable} in {name}")
    return [f"these variables seem to name a server outside the copy, which it cannot reach: {', '.join(found)}"] if found else []


def _list_hosts(variable: str, value: str) -> list[str]:
    is_about_store = STORE_VARIABLE.search(variable)
    ignored_schemes = FILE_SCHEMES if is_about_store else FILE_SCHEMES + WEB_SCHEMES
    hosts = [host for scheme, host in URL.findall(value) if scheme not in ignored_schemes]
    if is_about_store and HOST_VARIABLE.search(variable):
        hosts += [match[1] for part in re.split(r"[,\s]+", value) if (match := DOTTED_HOST.fullmatch(part))]
    return hosts


def _list_own_names(model: Model) -> set[str]:
    names = {"localhost"}
    subnets = list_fixed_subnets(model)
    for name, service in model["services"].items():
        hostname = service.get("hostname", name)
        names |= {name, hostname, f"{hostname}.{service.get('domainname', '')}"}
        names |= {link.rpartition(":")[2] for key in ("links", "external_links") for link in service.get(key, ())}
        names |= {alias for settings in service.get("networks", {}).values() for alias in settings.get("aliases", ())}
        entries = service.get("extra_hosts", ())
        pairs = entries.items() if isinstance(entries, dict) else [entry.partition(":")[::2] for entry in entries]
        names |= {host for host, address in pairs if not _is_outside(str(address), (), subnets)}
    return {name.lower() for name in names}


def _is_outside(host: str, names: Collection[str], subnets: Sequence[str]) -> bool:
    with contextlib.suppress(ValueError):  # it is a name
        address = ipaddress.ip_address(host)
        is_local = address.is_loopback or address.is_unspecified
        return not is_local and not any(address in ipaddress.ip_network(subnet, strict=False) for subnet in subnets)
    return host.rstrip(".") not in names
