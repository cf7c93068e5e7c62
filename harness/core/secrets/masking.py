"""Masks secrets in whatever is stored or printed.

Client libraries quote their URL in errors, servers log their settings, and run folders are shared as CI artifacts. Code that reads a secret
must call `register_secrets`; forked processes inherit the registered ones. Passwords in URLs and tokens are also recognized by their form.

A secret that could be an ordinary word or number is masked only as a whole word within a longer text, because the names of operations,
phases and nodes must stay as they are. All other secrets are called *distinctive*, and are masked everywhere.

A secret that is part of a registered name, or one of the COMMON_WORDS, is masked only where a text labels it as a password. A gap in a
known name or sentence would give it away, and checkers read both.
"""

from __future__ import annotations

import functools
import html.entities
import json
import re
import threading
from collections import defaultdict
from collections.abc import Callable, Container, Iterable
from typing import Any
from urllib.parse import unquote

from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.secrets.password_syntax import find_stated_passwords, is_harmless, replace_stated_passwords
from splitbrain.harness.core.secrets.substring_index import SubstringIndex
from splitbrain.harness.core.secrets.token_forms import replace_tokens

MASK = "***"
MASK_IN_COMMAND = "***masked***"  # a replay must recognize it, and commands may contain asterisks
MIN_SECRET_LINE_LENGTH = 16  # lines of a multi-line secret, such as a private key, are masked separately from this length on
MAX_CACHED_PATTERNS = 4096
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
_ENTITY_NAMES = html.entities.codepoint2name | {ord("'"): "apos"}
_JSON_STRING = re.compile(r'"(?:[^"\\\n]|\\.)*+"?')
_WORD_START = r"(?:(?<![\w-])|(?<=\W-p)|(?<=\\[nrt])|(?<=%[0-9A-Fa-f]{2}))"  # also after MySQL's option, and after an escape
_ORDINARY = re.compile(r".{,5}|[a-z_-]{,11}|[A-Z_]{,11}|[\d.]+")  # a short secret, a word or a number; any other secret is distinctive
_NAME = re.compile(r'[^\s=@"]*')  # a key, an address or another name, as opposed to a sentence


class _Forms:
    """The forms of secrets. Each has a *hint*: its longest run of letters and digits, which escaping and percent-encoding leave alone.

    Only the forms whose hints occur in a text are searched for, so hundreds of secrets cost little more than one.
    """

    def __init__(self, forms: Iterable[str]) -> None:
        self._by_hint: dict[bytes, list[str]] = defaultdict(list)
        for form in forms:
            self._by_hint[max(re.findall("[A-Za-z0-9]*", form), key=len).encode()].append(form)
        self.hints = SubstringIndex(self._by_hint.keys())

    def find(self, text: str, with_ordinary: bool) -> list[tuple[int, int]]:
        """Return where the text has secrets, in order. Those that overlap count as one."""
        forms = [form for hint in self.hints.find(text.encode(errors="replace")) for form in self._by_hint[hint]]
        patterns = [_compile_pattern(form) for form in forms if with_ordinary or not _ORDINARY.fullmatch(form)]
        spans: list[tuple[int, int]] = []
        for start, end in sorted(match.span() for pattern in patterns for match in pattern.finditer(text)):
            if spans and start < spans[-1][1]:
                spans[-1] = spans[-1][0], max(end, spans[-1][1])
            else:
                spans.append((start, end))
        return spans

    def replace(self, text: str, choose_mask: Callable[[str], str], with_ordinary: bool) -> str:
        """Replace each secret in the text by what `choose_mask` returns for it."""
        if not self._by_hint:
            return text
        pieces, position = [], 0
        for start, end in self.find(text, with_ordinary):
            pieces += [text[position:start], choose_mask(text[start:end])]
            position = end
        return "".join([*pieces, text[position:]])


class _SecretRegistry:
    """The secrets of this process.

    secrets  secret -> the forms in which it may be quoted
    names    those that must stay readable
    forms    those that are masked
    numbers  secret -> its number in `mask_value`
    """

    def __init__(self) -> None:
        self.secrets: dict[str, set[str]] = {}
        self.names: set[str] = set()
        self.forms = _Forms(())
        self.numbers: dict[str, int] = {}


_registry = _SecretRegistry()
_registering = threading.Lock()


def register_secrets(secrets: Iterable[str]) -> None:
    """Mask these values from now on, and the passwords inside them."""
    with _registering:
        if added := set(secrets) - _registry.secrets.keys():
            _registry.secrets = _registry.secrets | {secret: set(_list_variants(secret)) for secret in added}
            _index_forms()


def register_names(names: Iterable[str]) -> None:
    """Keep these names of services, hosts, users and databases readable, even if a password equals a part of one."""
    with _registering:
        if added := {name for name in names if re.fullmatch(r"[\w.-]+", name)} - _registry.names:
            _registry.names |= added
            _index_forms()


def _can_be_hidden(secret: str) -> bool:
    if not secret.strip() or secret == MASK or secret.lower() in COMMON_WORDS:
        return False
    if _ORDINARY.fullmatch(secret):
        return not any(secret in (name, *name.split(".")) for name in _registry.names)
    return not any(secret in name for name in _registry.names)


def _index_forms() -> None:
    _registry.forms = _Forms(filter(_can_be_hidden, set().union(*_registry.secrets.values())))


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
        forms += [part, unquote(part), repr(part)[1:-1]]
        forms += [json.dumps(part)[1:-1], in_json, in_json.replace("/", r"\/"), json.dumps(in_json)[1:-1]]
        forms += [part.replace("'", quote) for quote in ("''", r"'\''", "'\"'\"'")]  # SQL and shells
    return forms


@functools.lru_cache(MAX_CACHED_PATTERNS)
def _compile_pattern(secret: str) -> re.Pattern[str]:
    """Return a regex that matches the secret, with any of its special characters plain or escaped. An ordinary one must be a whole word."""
    pattern = "".join(letter if letter.isascii() and letter.isalnum() else _build_alternatives(letter) for letter in secret)
    return re.compile(rf"{_WORD_START}{pattern}(?![\w-])" if _ORDINARY.fullmatch(secret) else pattern)


def _build_alternatives(letter: str) -> str:
    code = ord(letter)
    encoded = letter.encode(errors="replace")
    escapes = ["".join(f"%{byte:02x}" for byte in encoded), rf"\\u{code:04x}", f"&#0*{code};", f"&#x0*{code:x};"]
    if not letter.isascii():  # as bytes or Latin-1 are printed by Python, C and Go; within JSON, each backslash is doubled
        escapes += ["".join(rf"\\{{1,2}}(?:x{byte:02x}|{byte:03o})" for byte in encoded), rf"\\{{1,2}}x{code:02x}"]
    if name := _ENTITY_NAMES.get(code):
        escapes.append(f"&{name};")
    if letter == " ":
        escapes.append(r"\+")
    return f"(?:(?i:{'|'.join(escapes)})|{re.escape(letter)})"


def find_passwords(option: str) -> list[str]:
    """Return the passwords inside a URL or connection string."""
    return [match[2].strip("'") for pattern in _IN_OPTION for match in pattern.finditer(option)]


def find_url_passwords(text: str) -> list[str]:
    """Return the passwords inside the URLs of a command or a file."""
    words = re.findall(r"""(?:; |[^\s"'])+""", text)
    return [match[2] for word in words for pattern in _IN_URL for match in pattern.finditer(word) if not is_harmless(match[2])]


def has_secret(text: str) -> bool:
    """Return whether a command or a file has a registered secret, a token or a stated password. A reference such as ${NAME} is none."""
    if _registry.forms.find(text, with_ordinary=True) or replace_tokens(text, MASK) != text:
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


def _mask_by_form(text: str, marker: str = MASK) -> str:
    """Mask passwords in URLs, and tokens. That is only for texts: values that checkers compare could become equal."""
    return replace_tokens(mask_urls(text, marker), marker)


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
    text = _registry.forms.replace(text, lambda _: MASK, with_ordinary=True)
    return replace_stated_passwords(_mask_by_form(text), MASK)


def mask_command(command: str) -> str:
    """Mask the secrets in a user's command so that a replay notices it."""
    masked = _registry.forms.replace(command, lambda _: MASK_IN_COMMAND, with_ordinary=not _NAME.fullmatch(command))
    return _mask_by_form(masked, MASK_IN_COMMAND)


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
    return _mask_by_form(_registry.forms.replace(text, lambda _: MASK, with_ordinary=False))


def mask_bytes(data: bytes) -> bytes:
    """Mask the secrets in lines of a log, keeping bytes that are not UTF-8."""
    return mask_output(data.decode(errors="surrogateescape")).encode(errors="surrogateescape")


def may_hold_secret(data: bytes) -> bool:
    """Return False if there is certainly no registered secret and no URL. This is a cheap test."""
    return b"://" in data or b"?" in data or bool(_registry.secrets and _registry.forms.hints.find(data))


def mask_data(value: Any, keep: Container[str] = ()) -> Any:
    """Mask the secrets in all strings of JSON data, except in those to `keep`."""
    return _map_strings(value, lambda text: text if text in keep else mask(text))


def mask_value(value: Any) -> Any:
    """Mask distinctive secrets in a value that checkers compare. Masks are numbered, so different values stay different."""

    def numbered_mask(secret: str) -> str:
        return f"{MASK}{_registry.numbers.setdefault(secret, len(_registry.numbers) + 1)}{MASK}"

    if not _registry.secrets:
        return value
    return _map_strings(value, lambda text: _registry.forms.replace(text, numbered_mask, with_ordinary=False))


def _map_strings(value: Any, transform: Callable[[str], str]) -> Any:
    if isinstance(value, str):
        return transform(value)
    if isinstance(value, dict):
        return {_map_strings(key, transform) if isinstance(key, str) else key: _map_strings(item, transform) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_map_strings(item, transform) for item in value]
    return value
