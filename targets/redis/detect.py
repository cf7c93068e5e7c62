"""Detects Redis, Valkey or a Sentinel in a container from its process, with its port and logins.

An image can have any name, but there are only four programs. The port comes from the process title (`redis-server *:6379 [sentinel]`), else
from the command-line options.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from splitbrain.harness.core.protocols.containers import Container, Instance, LoginRank, OfferedLogin, find_option_value
from splitbrain.targets.database import first_env
from splitbrain.targets.logins import list_loose_passwords, offer_logins
from splitbrain.targets.redis.config import PROGRAMS, TITLE_ADDRESS, Directive, list_redis_words, read_redis_config

PASSWORD_VARS = ("REDIS_PASSWORD", "VALKEY_PASSWORD", "REDIS_MASTER_PASSWORD", "VALKEY_PRIMARY_PASSWORD", "REDISCLI_AUTH")
USER_VARS = ("REDIS_USERNAME", "VALKEY_USERNAME")  # not REDIS_USER: images use that for their Unix account
# Helm charts give Sentinels the servers' password. A Sentinel that has none is connected to without it.
SENTINEL_PASSWORD_VARS = ("REDIS_SENTINEL_PASSWORD", "VALKEY_SENTINEL_PASSWORD", "REDIS_PASSWORD", "VALKEY_PASSWORD")
DEFAULT_USER, ALL_COMMANDS = "default", {"+@all", "allcommands"}

Candidate = tuple[LoginRank, str, str]  # with a user, which is "" for the default one, and a password


def detect_redis(container: Container) -> Instance | None:
    """Return the server or Sentinel that runs in the container, or None. A server has the port of a Sentinel beside it too."""
    processes = [argv for argv in container.processes if argv and argv[0].rpartition("/")[2] in PROGRAMS]
    if not processes:
        return None
    sentinels = list(filter(_is_sentinel, processes))
    servers = [argv for argv in processes if argv not in sentinels]
    if not sentinels or not servers:
        return _describe_process(container, processes[0], bool(sentinels) or "--sentinel" in container.words())
    server, sentinel = _describe_process(container, servers[0], False), _describe_process(container, sentinels[0], True)
    ports, options = {**server.ports, **sentinel.ports}, {**server.options, **sentinel.options}
    return Instance(server.system, ports=ports, options=options, logins=(*server.logins, *sentinel.logins))


def _is_sentinel(argv: tuple[str, ...]) -> bool:
    return argv[0].endswith("sentinel") or "[sentinel]" in argv or "--sentinel" in argv


def _describe_process(container: Container, argv: tuple[str, ...], is_sentinel: bool) -> Instance:
    system = PROGRAMS[argv[0].rpartition("/")[2]]
    words = list_redis_words(container, argv)
    title_port = next((found[1] for word in argv[1:2] if (found := TITLE_ADDRESS.fullmatch(word))), "")
    default_port = (*container.ports, 26379 if is_sentinel else 6379)[0]
    port = int(next(text for text in (title_port, find_option_value(words, "--port"), str(default_port)) if text.isdigit()))
    candidates = _list_candidates(container, read_redis_config(words, container.files.get, is_sentinel), is_sentinel)
    logins = [_build_login(candidate, is_sentinel) for candidate in candidates]
    if is_sentinel:
        return offer_logins(Instance(system, "sentinel", serves=False, ports={"sentinel": port}), logins)
    options: dict[str, object] = {"topology": "cluster"} if "[cluster]" in argv else {}
    if find_option_value(words, "--tls-port") == str(port):
        options["tls"] = True
    return offer_logins(Instance(system, ports={"client": port}, options=options), logins)


def _list_candidates(container: Container, directives: Sequence[Directive], is_sentinel: bool) -> list[Candidate]:
    users = {directive[1]: directive[2:] for directive in directives if directive[0] == "user" and len(directive) > 2}
    default_rules = users.pop(DEFAULT_USER, [])
    required = [directive[1] for directive in reversed(directives) if directive[0] == "requirepass" and len(directive) > 1]
    candidates = [(LoginRank.PREFERRED, "", password) for password in (*_list_passwords(default_rules), *required) if password]
    candidates += _read_variables(container, is_sentinel)
    if not candidates:  # with a password, the client tries this by itself
        candidates.append((LoginRank.POSSIBLE, "", ""))
    candidates += [(LoginRank.LAST_RESORT, "", password) for password in list_loose_passwords(container)]
    for user, rules in sorted(users.items(), key=lambda each: ALL_COMMANDS.isdisjoint(each[1])):
        if "on" in rules:
            candidates += [(LoginRank.LAST_RESORT, user, password) for password in _list_passwords(rules)]
    if "off" in default_rules:
        return [(rank, user, password) for rank, user, password in candidates if user] or candidates
    return candidates


def _list_passwords(rules: Sequence[str]) -> list[str]:
    """Return the passwords in an ACL user's rules, without those that are given as hashes."""
    return [rule[1:] for rule in rules if rule.startswith(">")]


def _read_variables(container: Container, is_sentinel: bool) -> Iterator[Candidate]:
    passwords = filter(None, map(container.env.get, SENTINEL_PASSWORD_VARS if is_sentinel else PASSWORD_VARS))
    user = "" if is_sentinel else first_env(container.env, USER_VARS)
    for password in passwords:
        if user:
            yield LoginRank.POSSIBLE, user, password
        yield LoginRank.POSSIBLE, "", password


def _build_login(candidate: Candidate, is_sentinel: bool) -> OfferedLogin:
    rank, user, password = candidate
    prefix, port = ("sentinel_", "sentinel") if is_sentinel else ("", "client")
    options = {f"{prefix}password": password}
    if user:
        options[f"{prefix}user"] = user
    return OfferedLogin(options, rank, port)
