"""Masks secrets in whatever is stored or printed.

Client libraries quote their URL in errors, servers log their settings, and run folders are shared as CI artifacts. Code that reads a secret
must call `register_secrets`; forked processes inherit the registered ones. A password inside a URL is also recognized by its position.

A secret that could be an ordinary word or number is masked only as a whole word within a longer text, because the names of operations,
phases and nodes must stay as they are. All other secrets are called *distinctive*, and are masked everywhere.

A secret that is part of a registered name, or one of the COMMON_WORDS, is masked only where a text labels it as a password. A gap in a
known name or sentence would give it away, and checkers read both.
"""

from __future__ import annotations

import html
import json
import re
import threading
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import unquote

from splitbrain.harness.core.password_syntax import find_stated_passwords, is_harmless, replace_stated_passwords
from splitbrain.harness.core.util.colours import strip_colours

MASK = "***"
MASK_IN_COMMAND = "***masked***"  # a replay must recognize it, and commands may contain asterisks
MIN_SECRET_LINE_LENGTH = 16  # lines of a multi-line secret, such as a private key, are masked separately from this length on
# Words of servers' messages and of Splitbrain's own.
COMMON_WORDS = frozenset({
    "true", "false", "null", "none", "default", "root", "admin", "user", "guest", "pass", "password", "token", "test", "local", "localhost",
    "postgres", "postgresql", "patroni", "mysql", "mariadb", "redis", "valkey", "sentinel", "mongo", "mongodb", "etcd", "nats", "kafka",
    "rabbit", "rabbitmq", "minio", "docker", "java", "python", "splitbrain", "database", "data", "system", "server", "client", "cluster",
    "node", "service", "connection", "process", "primary", "master", "leader", "replica", "slave", "standby", "replication", "snapshot",
    "read", "write", "start", "stop", "kill", "error", "fatal", "panic", "fault", "failed", "signal", "crash", "main", "code", "memory",
    "administrator", "authentication", "role", "send", "receive", "connect", "streaming", "frontend", "backend", "protocol", "worker",
})  # fmt: skip

_KEYWORD = r"(?i:password|passwd|pwd|secret|token|api_?key)=(?!env:)"
# In free text: the password in scheme://user:password@, or in a query parameter. The groups hold the text before it.
_IN_TEXT = re.compile(
    r"""(://[^\s/:@"<>]{0,256}:)[^\s/"<>]{1,512}(?=@)|([?&](?:amp;)?\w{0,20}""" + _KEYWORD + r""")[^\s&"'<>\\]{1,512}""",
)
_IN_URL = (
    re.compile(r"(://[^\s/:@]{0,256}:)(?!\d+/)((?:(?!://).){1,512})(?=@)"),  # scheme://user:password@host
    re.compile(r"(^[\w.-]+:)(.+)(?=@(?:tcp|unix)\()"),  # user:password@tcp(host)
    re.compile(r"([?&]\w{0,20}" + _KEYWORD + r")([^\s&;]+)"),  # ?password=...
    re.compile(r"(; ?(?i:pwd)=(?!env:))([^\s;]+)"),  # ODBC
    re.compile(r"(nats://)([^\s/:@]{1,512})(?=@)"),  # a token; in other schemes, a user name
)
_IN_OPTION = (  # an option's value has no surrounding text, so its password may contain anything
    *_IN_URL,
    re.compile(r"((?:^|[;\s])[\w-]{0,20}(?i:password|passwd)(?:=| = ?)(?!env:))('[^']*'|[^\s;]+)"),  # password=... among other settings
)
_NOT_A_PASSWORD = re.compile(r"\$\$?(?:\{\w+\}|[A-Z_]+)|" + re.escape(MASK_IN_COMMAND))
_JSON_STRING = re.compile(r'"(?:[^"\\\n]|\\.)*+"?')
_WORD_START = r"(?:(?<![\w-])|(?<=\W-p)|(?<=\\[nrt])|(?<=%[0-9A-Fa-f]{2}))"  # also after MySQL's option, and after an escape
_ORDINARY = re.compile(r".{,5}|[a-z_-]{,11}|[A-Z_]{,11}|[\d.]+")  # a short secret, a word or a number; any other secret is distinctive
_NAME = re.compile(r'[^\s=@"]*')  # a key, an address or another name, as opposed to a sentence


class _SecretRegistry:
    """The secrets of this process, as patterns.

    names        those that must stay readable
    all          matches every secret; ordinary words only as whole words
    distinctive  matches only the distinctive secrets
    hints        byte strings for a quick test: every line with a secret contains one of them
    numbers      secret -> its number in `mask_value`
    """

    def __init__(self) -> None:
        self.secrets: set[str] = set()
        self.names: set[str] = set()
        self.all: re.Pattern[str] | None = None
        self.distinctive: re.Pattern[str] | None = None
        self.hints: tuple[bytes, ...] = (b"://",)
        self.numbers: dict[str, int] = {}


_registry = _SecretRegistry()
_registering = threading.Lock()


def register_secrets(secrets: Iterable[str]) -> None:
    """Mask these values from now on, and the passwords inside them."""
    with _registering:
        if added := set(secrets) - _registry.secrets:
            _registry.secrets |= added
            _compile_patterns()


def register_names(names: Iterable[str]) -> None:
    """Keep these names of services, hosts, users and databases readable, even if a password equals a part of one."""
    with _registering:
        if added := {name for name in names if re.fullmatch(r"[\w.-]+", name)} - _registry.names:
            _registry.names |= added
            _compile_patterns()


def _can_be_hidden(secret: str) -> bool:
    if not secret.strip() or secret == MASK or secret.lower() in COMMON_WORDS:
        return False
    if _ORDINARY.fullmatch(secret):
        return not any(secret in (name, *name.split(".")) for name in _registry.names)
    return not any(secret in name for name in _registry.names)


def _compile_patterns() -> None:
    variants = {variant for secret in _registry.secrets for variant in _list_variants(secret) if _can_be_hidden(variant)}
    ordered = sorted(variants, key=lambda secret: (-len(secret), secret))  # one may contain another
    distinctive = [_build_pattern(secret) for secret in ordered if not _ORDINARY.fullmatch(secret)]
    ordinary = [rf"{_WORD_START}{_build_pattern(secret)}(?![\w-])" for secret in ordered if _ORDINARY.fullmatch(secret)]
    _registry.distinctive = re.compile("|".join(distinctive)) if distinctive else None
    _registry.all = re.compile("|".join([*distinctive, *ordinary])) if ordered else None
    # Escaping and percent-encoding leave letters and digits alone, so a secret's longest run of them is in all its forms.
    _registry.hints = (b"://", *{max(re.findall("[A-Za-z0-9]*", secret), key=len).encode() for secret in ordered})


def get_registered_secrets() -> set[str]:
    """Return the registered secrets, for a child process that does not inherit them."""
    return set(_registry.secrets)


def clear_secrets() -> None:
    """Drop all registered secrets and names."""
    global _registry
    _registry = _SecretRegistry()


def _list_variants(secret: str) -> list[str]:
    """Return the forms in which programs may quote a secret: its parts, URL-decoded, and escaped as in common languages."""
    lines = [line for line in secret.splitlines() if len(line) >= MIN_SECRET_LINE_LENGTH]
    parts = [secret, secret.strip(), *lines, *find_passwords(secret)]
    forms = []
    for part in parts:
        in_json = json.dumps(part, ensure_ascii=False)[1:-1]
        forms += [part, unquote(part), repr(part)[1:-1], html.escape(part), html.escape(part, quote=False)]
        forms += [json.dumps(part)[1:-1], in_json, in_json.replace("/", r"\/"), json.dumps(in_json)[1:-1]]
        forms += [part.replace("'", quote) for quote in ("''", r"'\''", "'\"'\"'")]  # SQL and shells
    return forms


def _build_pattern(secret: str) -> str:
    """Return a regex that matches the secret, with any of its special characters percent-encoded, as a Unicode escape, or plain."""

    def alternatives(letter: str) -> str:
        encoded = "".join(f"%{byte:02x}" for byte in letter.encode(errors="replace"))
        plus = r"|\+" if letter == " " else ""
        return rf"(?:{re.escape(letter)}|(?i:{encoded}|\\u{ord(letter):04x}){plus})"

    return "".join(letter if letter.isascii() and letter.isalnum() else alternatives(letter) for letter in secret)


def find_passwords(option: str) -> list[str]:
    """Return the passwords inside a URL or connection string."""
    return [match[2].strip("'") for pattern in _IN_OPTION for match in pattern.finditer(option)]


def find_url_passwords(text: str) -> list[str]:
    """Return the passwords inside the URLs of a command or a file."""
    words = re.findall(r"""(?:; |[^\s"'])+""", text)
    return [match[2] for word in words for pattern in _IN_URL for match in pattern.finditer(word) if not is_harmless(match[2])]


def has_secret(text: str) -> bool:
    """Return whether a command or a file has a registered secret, or states a password. A reference such as ${NAME} is none."""
    if _registry.all and _registry.all.search(text):
        return True
    return bool(find_stated_passwords(text) or find_url_passwords(text))


def mask_option(value: Any) -> Any:
    """Mask the passwords inside an option's value."""
    return _map_strings(value, _mask_option)


def _mask_option(text: str) -> str:
    for pattern in _IN_OPTION:
        text = pattern.sub(rf"\g<1>{MASK}", text)
    return text


def mask_urls(text: str, marker: str = MASK) -> str:
    """Mask the passwords inside URLs. JSON, TOML and HTML stay well-formed."""

    def replace(match: re.Match[str]) -> str:
        before = match[1] or match[2]
        return match[0] if _NOT_A_PASSWORD.fullmatch(match[0].removeprefix(before)) else before + marker

    return _IN_TEXT.sub(replace, text) if "://" in text else text


def mask(text: str) -> str:
    """Mask the secrets in an error message, or in any other text that may also be a single name."""
    return mask_distinctive(text) if _NAME.fullmatch(text) else mask_output(text)


def mask_output(text: str) -> str:
    """Mask the secrets in a program's output. A text with a secret loses its colours, which may stand within a word."""
    plain = strip_colours(text)
    if plain != text and (masked := _mask_plain_output(plain)) != plain:
        return masked
    return _mask_plain_output(text)


def _mask_plain_output(text: str) -> str:
    if _registry.all and may_hold_secret(text.encode(errors="replace")):
        text = _registry.all.sub(MASK, text)
    return replace_stated_passwords(mask_urls(text), MASK)


def mask_command(command: str) -> str:
    """Mask the secrets in a user's command so that a replay notices it."""
    pattern = _registry.distinctive if _NAME.fullmatch(command) else _registry.all
    return mask_urls(pattern.sub(MASK_IN_COMMAND, command) if pattern else command, MASK_IN_COMMAND)


def mask_json(text: str) -> str:
    """Mask the secrets in the strings of encoded JSON. Its numbers and names stay as they are."""

    def replace(match: re.Match[str]) -> str:
        try:
            value = json.loads(match[0])
        except ValueError:
            return mask_output(match[0])
        masked = mask(value)
        return match[0] if masked == value else json.dumps(masked)

    return text if mask_output(text) == text else _JSON_STRING.sub(replace, text)


def mask_distinctive(text: str) -> str:
    """Mask the secrets in Splitbrain's own text, except ordinary words, which may be part of a command or a path."""
    return mask_urls(_registry.distinctive.sub(MASK, text) if _registry.distinctive else text)


def mask_bytes(data: bytes) -> bytes:
    """Mask the secrets in lines of a log, keeping bytes that are not UTF-8."""
    return mask_output(data.decode(errors="surrogateescape")).encode(errors="surrogateescape")


def may_hold_secret(data: bytes) -> bool:
    """Return False if there is certainly no registered secret and no URL. This is a cheap test."""
    for hint in _registry.hints:  # noqa: SIM110 (runs for every operation, and a generator takes twice as long)
        if hint in data:
            return True
    return False


def mask_data(value: Any) -> Any:
    """Mask the secrets in all strings of JSON data."""
    return _map_strings(value, mask)


def mask_value(value: Any) -> Any:
    """Mask distinctive secrets in a value that checkers compare. Masks are numbered, so different values stay different."""

    def numbered_mask(match: re.Match[str]) -> str:
        return f"{MASK}{_registry.numbers.setdefault(match[0], len(_registry.numbers) + 1)}{MASK}"

    pattern = _registry.distinctive
    return _map_strings(value, lambda text: pattern.sub(numbered_mask, text)) if pattern else value


def _map_strings(value: Any, transform: Callable[[str], str]) -> Any:
    if isinstance(value, str):
        return transform(value)
    if isinstance(value, dict):
        return {_map_strings(key, transform) if isinstance(key, str) else key: _map_strings(item, transform) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_map_strings(item, transform) for item in value]
    return value
