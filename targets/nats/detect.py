"""Detects a NATS server in a container from its process, with its ports and logins.

An image can have any name, but the program's name is fixed. Logins come from the server's flags, from its configuration file, and from
the container's environment variables, to which such files often refer.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

from splitbrain.harness.core.protocols.containers import Container, Instance, LoginRank, OfferedLogin, find_option_value
from splitbrain.targets.database import first_env
from splitbrain.targets.logins import offer_logins
from splitbrain.targets.nats.config import Block, find_nats_config, read_nats_config
from splitbrain.targets.nats.server_programs import PROGRAM
from splitbrain.targets.nats.topology import PORT

MONITOR_PORT = 8222
SEVERAL_ACCOUNTS = "several-accounts"  # a key of `Instance.settings`, if more than one account may have streams
COMMENT = re.compile(r"(?:^|\s)(?:#|//).*")
SYNC_INTERVAL = re.compile(r"""\bsync(?:_interval)?["'\s:=]+([$\w]+)""", re.IGNORECASE)
USER_VARS = ("NATS_USER", "NATS_USERNAME", "NATS_CLIENT_USER")
PASSWORD_VARS = ("NATS_PASSWORD", "NATS_PASS", "NATS_CLIENT_PASSWORD")
TOKEN_VARS = ("NATS_TOKEN", "NATS_AUTH_TOKEN")
PASSWORD_HASH = re.compile(r"\$2[abxy]\$\d\d\$.*")  # bcrypt


def detect_nats(container: Container) -> Instance | None:
    """Return the NATS server that runs in the container, or None."""
    argv = container.process(PROGRAM)
    if argv is None:
        return None
    words = [*argv, *container.words()]
    default_port = PORT if PORT in container.ports else (*container.ports, PORT)[0]
    port = next((text for text in (find_option_value(words, "-p", "--port", "-port"),) if text.isdigit()), str(default_port))
    routes = re.search(r":(\d+)$", find_option_value(words, "--cluster", "-cluster", "--cluster_listen", "-cluster_listen"))
    ports = {"client": int(port), **({"routes": int(routes[1])} if routes else {})}
    monitor = find_option_value(words, "-m", "--http_port", "-http_port") or str(MONITOR_PORT)
    if monitor in map(str, container.ports):
        ports["monitor"] = int(monitor)
    settings = {SEVERAL_ACCOUNTS: "yes"} if _may_have_several_accounts(container, argv) else {}
    server = Instance("NATS", ports=ports, syncs=_read_syncing(container, argv), settings=settings)
    return offer_logins(server, _list_logins(container, argv, words))


def _may_have_several_accounts(container: Container, argv: tuple[str, ...]) -> bool:
    """Return False if the whole configuration was read, and gives JetStream to at most one account."""
    path = find_nats_config(argv)
    if not path:
        return False
    asked: list[str] = []

    def read(name: str) -> str | None:
        asked.append(name)
        return container.files.get(name)

    config = _lower_keys(read_nats_config(path, container.env, read))
    if not config or not container.files.keys() >= set(asked) or "operator" in config:  # an operator's accounts are in no such file
        return True
    return sum("jetstream" in _lower_keys(account) for account in _lower_keys(config.get("accounts")).values()) > 1


def _list_logins(container: Container, argv: tuple[str, ...], words: Sequence[str]) -> list[OfferedLogin]:
    path = find_nats_config(argv)
    config = _lower_keys(read_nats_config(path, container.env, container.files.get))
    given = {
        "user": find_option_value(words, "--user", "-user") or first_env(container.env, USER_VARS),
        "password": _omit_hash(find_option_value(words, "--pass", "-pass")) or first_env(container.env, PASSWORD_VARS),
        "token": _omit_hash(find_option_value(words, "--auth", "-auth")) or first_env(container.env, TOKEN_VARS),
    }
    in_file = [login for login in map(_read_account, _list_accounts(config)) if login.has_secret]
    is_complete = bool(given["token"] or (given["user"] and given["password"]))
    # With no_auth_user, a client without a login gets the account that the owner means for it.
    is_preferred = is_complete or "no_auth_user" in config
    return [OfferedLogin(given, LoginRank.PREFERRED if is_preferred else LoginRank.LAST_RESORT), *in_file]


def _list_accounts(config: Block) -> Iterator[Block]:
    """Yield the blocks that define a client's login. Those of routes, gateways and leaf nodes are elsewhere."""
    authorization = _lower_keys(config.get("authorization"))
    yield authorization
    system_accounts = ("$sys", str(config.get("system_account", "")).lower())  # they cannot have streams
    accounts = [_lower_keys(block) for name, block in _lower_keys(config.get("accounts")).items() if name not in system_accounts]
    for block in (authorization, *sorted(accounts, key=lambda account: "jetstream" not in account)):
        if isinstance(users := block.get("users"), list):
            yield from sorted(map(_lower_keys, users), key=lambda user: "permissions" in user)


def _read_account(block: Block) -> OfferedLogin:
    texts = {name: value for name, value in block.items() if isinstance(value, str)}
    options = {
        "user": first_env(texts, ("user", "username")),
        "password": _omit_hash(first_env(texts, ("password", "pass"))),
        "token": _omit_hash(texts.get("token", "")),
    }
    return OfferedLogin(options, LoginRank.POSSIBLE)


def _lower_keys(value: Any) -> Block:
    return {name.lower(): item for name, item in value.items()} if isinstance(value, dict) else {}


def _omit_hash(secret: str) -> str:
    return "" if PASSWORD_HASH.fullmatch(secret) else secret


def _read_syncing(container: Container, argv: tuple[str, ...]) -> bool | None:
    """Return whether sync_interval is always, or None if a file that was not read or a variable may decide that."""
    path = find_nats_config(argv)
    if not path:  # there is no flag for it
        return False
    text = next((text for name, text in container.files.items() if name.endswith(path)), None)
    if text is None:
        return None
    text = COMMENT.sub("", text)
    if values := SYNC_INTERVAL.findall(text):
        return None if values[-1].startswith("$") else values[-1].lower() == "always"
    return None if "include" in text.lower() else False
