"""Finds the secret values in a file of settings, by their names. The other values stay readable, since checkers and people need them.

Nobody has said that such a file holds secrets, or even settings: a source tree also has manifests, schemas and translations. So a name that
only suggests a secret, such as `maps_key` or `password_hint`, counts only for a value that is no plain text.
"""

from __future__ import annotations

import contextlib
import json
import posixpath
import re
import tomllib
from collections.abc import Iterator, Mapping
from typing import Any

from splitbrain.harness.core.secrets.masking import find_url_passwords
from splitbrain.harness.core.secrets.password_syntax import find_stated_passwords, is_secret_name, split_name
from splitbrain.harness.core.secrets.private_values import KEY_NAME, SETTING_ENDINGS, find_opaque_tokens

Setting = tuple[tuple[str, ...], str]  # the names of its sections and its own, and its value

MAX_YAML_COLLECTIONS = 2000  # nested ones would overflow the stack of the parser, which is written in C
# Every name of a secret has one of these. Most files have none, and need not be parsed.
_HINTS = ("pass", "pw", "secret", "token", "key", "auth", "credential", "cookie", "salt", "pepper", "seed", "dsn", "webhook", "://")
_HOLDS_TOKENS = re.compile(r"(?:^|_)(?:keys|dsn|webhooks?(?:_urls?)?|authorization|auths?)$")
_REFERENCES = SETTING_ENDINGS | {"url", "source", "target"}  # in a section of secrets, these only say where one is, or whose
_URL_HOST = re.compile(r"(://(?:[^/@]*@)?)[^/?]*")
# A short word, a type, a version or the name of a variable.
_NOT_A_SECRET = re.compile(
    r"[a-z]{,5}|string|boolean|integer|number|object|[~^<>=v ]*\d+\.[\d.x*]+(?:[ -].*)?|[A-Z_]+_(?:PASSWORD|TOKEN|SECRET|KEY)"
)
_SECTION = re.compile(r"\s*\[(.+)\]\s*")
_ASSIGNMENT = re.compile(r"""\s*(?:export\s+|-\s+)?["']?([\w.:/@-]{0,100}?\w)["']?(?:\s*=>?|:\s|:(?!.*=)|\s+(?![\s=:]))\s*(.*)""")
_QUOTED = re.compile(r"""(["'`])((?:\\.|(?!\1).)*)\1""")
_REMARK = re.compile(r"\s[#;].*|[,;]$")
_XML_SETTING = re.compile(r"""\s(?:key|name)="([^"]+)"\s+value="([^"]*)"|<([\w.-]+)>([^<]+)</|\s([\w.-]+)="([^"]*)\"""")


def find_file_secrets(path: str, text: str) -> list[str]:
    """Return the secrets among a file's values. Its name tells its format."""
    lowered = f"{posixpath.basename(path)}\n{text}".lower()
    settings = _list_settings(path, text) if any(hint in lowered for hint in _HINTS) else ()
    found = [secret for names, value in settings for secret in _find_value_secrets(names, value.strip())]
    if path.endswith((".conf", ".acl")):  # servers have their own syntax for accounts
        found += find_stated_passwords("\n".join(_list_lines(text)))
    return [secret for secret in found if not _NOT_A_SECRET.fullmatch(secret)]


def _find_value_secrets(names: tuple[str, ...], value: str) -> Iterator[str]:
    if "@" in value or "=" in value or " -" in value:  # a URL, a connection string or a command
        yield from (*find_url_passwords(value), *find_stated_passwords(value))
    words = split_name(names[-1])
    if is_secret_name(names[-1]) and (_names_the_secret(words) or _list_opaque(value)):
        yield value
    elif _may_hold_tokens(names[-1]) or (any(map(is_secret_name, names[-2:-1])) and _REFERENCES.isdisjoint(words[-1:])):
        yield from _list_opaque(_URL_HOST.sub(r"\1", value))


def _names_the_secret(words: list[str]) -> bool:
    """Return whether a secret's name ends with the word that makes it one, unlike `password_hint` and `secrets`."""
    return not is_secret_name("_".join(words[:-1])) and not re.search(r"[^s]s$", words[-1])


def _list_opaque(value: str) -> list[str]:
    return find_opaque_tokens(value, known=frozenset())


def _may_hold_tokens(name: str) -> bool:
    joined = "_".join(split_name(name))
    return bool(KEY_NAME.search(joined) or _HOLDS_TOKENS.search(joined))


def _list_settings(path: str, text: str) -> Iterator[Setting]:
    """Yield a file's settings. One that its format's parser rejects, such as a template or JSON with comments, is read by lines."""
    suffix = posixpath.splitext(path)[1].lower()
    if suffix in (".xml", ".config"):
        pairs = ([group for group in match.groups() if group is not None] for match in _XML_SETTING.finditer(text))
        return (((name,), value) for name, value in pairs)
    if (document := _parse(suffix, text)) is not None:
        return _flatten(document, posixpath.basename(path).partition(".")[0])
    return _list_assignments(text)


def _parse(suffix: str, text: str) -> Any:
    import yaml  # few commands need it

    with contextlib.suppress(ValueError, RecursionError, yaml.YAMLError):
        if suffix == ".json":
            return json.loads(text, parse_int=str)
        if suffix == ".toml":
            return tomllib.loads(text)
        if suffix in (".yml", ".yaml") and sum(map(text.count, ("[", "{", "- ", "? "))) < MAX_YAML_COLLECTIONS:
            return list(yaml.load_all(text, getattr(yaml, "CBaseLoader", yaml.BaseLoader)))  # these read every value as a string
    return None


def _flatten(document: Any, name: str) -> Iterator[Setting]:
    """Yield the texts of a document with their last two names. An alias is followed once for each name, so nested ones cost nothing."""
    pending, seen = [(("", name), document)], set()
    while pending:
        names, node = pending.pop()
        if (names, id(node)) in seen:
            continue
        seen.add((names, id(node)))
        if isinstance(node, Mapping):
            pending += [((names[-1], str(key)), value) for key, value in node.items()]
            if isinstance(node.get("name"), str) and "value" in node:  # as in a list of variables
                pending.append(((names[-1], node["name"]), node["value"]))
        elif isinstance(node, list):
            pending += [(names, item) for item in node]
        elif isinstance(node, str | int) and not isinstance(node, bool):
            yield names, str(node)


def _list_assignments(text: str) -> Iterator[Setting]:
    """Yield the settings of a file with one in each line: `name = value`, `name: value` or `name value`, in a [section] or none."""
    section = ""
    for line in _list_lines(text):
        if header := _SECTION.fullmatch(line):
            section = header[1]
        elif match := _ASSIGNMENT.fullmatch(line):
            yield (section, match[1]), _unquote(match[2])


def list_variables(text: str) -> Iterator[dict[str, str]]:
    """Yield each variable of a file such as `.env`. A later line of a value has no name."""
    for line in _list_lines(text):
        name, _, value = line.partition("=")
        yield {name: _unquote(value.strip())} if value.strip("= ") else {"": name}


def _list_lines(text: str) -> list[str]:
    return [line for line in text.splitlines() if not line.lstrip().startswith("#")]


def _unquote(value: str) -> str:
    """Return a value without its quotes, and without the remark after it."""
    quoted = _QUOTED.match(value)
    return quoted[2].replace(f"\\{quoted[1]}", quoted[1]) if quoted else _REMARK.sub("", value.strip()).strip()
