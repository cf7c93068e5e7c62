"""Decides what to mask of a value that comes from a private place, such as `.env`, whatever its variable is called.

Such a value is a secret, unless it reads as a setting. Masking `everysec` or `db:5432` would make logs unreadable, and checkers read them.

A value consists of *tokens*. A token is *plain* if it has only words, numbers and quantities, as `allkeys-lru` and `Xmx512m` do, and
otherwise *opaque*. An opaque token is always masked, also where it stands alone, since programs log parts of a URL or of a JSON document.
Tokens that are *known*, because the project spells them out in public, count for nothing.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Set

from splitbrain.harness.core.secrets.password_syntax import split_name

MIN_LENGTH = 8
MIN_KEY_LENGTH = 6
MAX_ORDINARY_WORDS = 2  # more are a passphrase
# The last word of a variable whose value is a name or a setting.
SETTING_ENDINGS = frozenset({
    "name", "names", "user", "username", "email", "db", "database", "schema", "table", "index", "bucket", "queue", "topic", "exchange",
    "stream", "channel", "subject", "group", "namespace", "scope", "prefix", "host", "hosts", "hostname", "domain", "nodes", "cluster",
    "image", "tag", "version", "path", "dir", "file", "level", "mode", "type", "method", "policy", "strategy", "handling", "plugin",
    "plugins", "driver", "class", "backend", "module", "roles", "profiles", "protocol", "map", "mechanisms", "tz", "timezone", "region",
    "args", "opts", "options", "flags", "command",
})  # fmt: skip

KEY_NAME = re.compile(
    r"(?<!routing_)(?<!partition_)(?<!cache_)(?<!sort_)(?<!shard_)(?<!primary_)"  # these name a column or an entry
    r"(?<![a-z])(key|salt|pepper|seed|pin|passcode|phrase|signature)$"
)
_TOKEN = re.compile(r"[^\W_](?:[\w.+~-]*[^\W_])?")
_ESCAPED_SPACE = re.compile(r"\\[nrt]")
_PIECE = re.compile(r"[^\W_]+")
_PLAIN_PIECE = re.compile(
    r"(?:[a-z]{1,15}|[A-Z]{1,15}|[a-z]{0,15}(?:[A-Z][a-z]{2,14}(?:[A-Z]{2,4})?)+)"  # a word, or several in camel case
    r"(?:\d{1,3}(?:[a-z]{1,2}\d?)?)?"  # as in sha256 and utf8mb4
    r"|\d{1,12}|(?:\d{1,9}(?i:[kmgt]i?b?|[mnu]?s|min|[bhd])){1,3}"  # a number, a size or a duration
)
_UNPRONOUNCEABLE = re.compile(r"[b-df-hj-np-tv-xz]{6}|[B-DF-HJ-NP-TV-XZ]{6}")
_GROUPED_CODE = re.compile(r"[A-Z\d]{4,6}(?:-[A-Z\d]{4,6}){2,}")  # as of a licence or a card
_WORD = re.compile(r"[A-Za-z]{3,}")
_UNUSUAL_SYMBOL = re.compile(r"[!#$%^|<>`]")
_PATH = re.compile(r"[.~]{0,2}/[\w./-]*")
_OPTION = re.compile(r"--?([A-Za-z][\w.-]*)(?:[=:\s]|$)")
_ADDRESS = re.compile(r"\w:\d{2,5}\b|://(?:[^/@]*@)?[\w-]+(?:/|$)")  # one with a port, or the URL of a service


def list_tokens(text: str) -> list[str]:
    """Return the tokens of a text."""
    return _TOKEN.findall(_ESCAPED_SPACE.sub(" ", text))


def find_opaque_tokens(text: str, known: Set[str]) -> list[str]:
    """Return the tokens of a text that are secrets."""
    return [token for token in list_tokens(text) if len(token) >= MIN_LENGTH and token not in known and not _is_plain(token)]


def find_private_parts(name: str, value: str, known: Set[str]) -> Iterator[str]:
    """Yield what must be masked of a variable's value. Each line counts by itself, as it does in a log."""
    for line in value.splitlines():
        text = line.strip().strip("\"'")
        yield from find_opaque_tokens(text, known)
        unknown = set(list_tokens(text)) - known
        if unknown and not _is_readable(split_name(name), text, unknown):
            yield text


def _is_readable(name: list[str], text: str, unknown: Set[str]) -> bool:
    """Return whether a line may stay, apart from its opaque tokens. `name` has the words of its variable."""
    is_plain = all(map(_is_plain, unknown))
    if is_plain and _PATH.fullmatch(text):
        return True
    if KEY_NAME.search("_".join(name)):
        return len(text) < MIN_KEY_LENGTH or (is_plain and text.isalpha())
    if len(text) < MIN_LENGTH:
        return True
    if _UNUSUAL_SYMBOL.search(text):
        return False
    option = _OPTION.match(text)
    if (option and _is_plain(option[1])) or _ADDRESS.search(text) or SETTING_ENDINGS.intersection(name[-1:]):
        return True
    return is_plain and len(_WORD.findall(" ".join(unknown))) <= MAX_ORDINARY_WORDS


def _is_plain(token: str) -> bool:
    if _UNPRONOUNCEABLE.search(token) or _GROUPED_CODE.fullmatch(token):
        return False
    return all(map(_PLAIN_PIECE.fullmatch, _PIECE.findall(token)))
