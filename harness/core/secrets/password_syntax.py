"""Recognizes passwords by what stands before them: a variable's name, an option, or a key of a configuration file."""

from __future__ import annotations

import re

_SECRET_WORD = re.compile(r"\w*(password|passwd|passphrase|pwd|secret|token|apikey)s?|(?!bypass|compass)\w*pass|\w*pw|credentials?")
_SECRET_ENDING = re.compile(
    r"(^|_)((api|access|account|private|master|encryption|encrypt|signing|license|app|auth|jwt|root|admin|set|gossip|fernet)_key"
    r"|(secret|access)key|(master|primary)?auth|(erlang|release)_cookie|root_token_id)$"
)
# These name a setting about a secret, as in TOKEN_TTL.
_SETTING_ENDING = re.compile(
    r"_(file|path|dir|url|uri|endpoint|host|port|name|id|user|username|type|method|mode|plugin|provider|backend|header|prefix|issuer|audience"
    r"|encryption|algorithm|format|policy|enabled?|disabled?|required|length|size|count|limit|rounds|ttl|timeout|lifetime|age|interval"
    r"|duration|validity|expir\w*|ms|secs?|seconds|minutes|hours|days|rate|capacity|cost|iterations|hasher|region|version)$"
)
_OTHER_NAME = re.compile(
    r"(old)?pwd|etcd_auth_token|wsrep_sst_auth"
    r"|\w*(proxy_pass|cgi_pass|wsgi_pass|grpc_pass|cluster_token|(num|max|input|output)_tokens|initial_token|(ssl|tls)_client_auth)"
)
_HARMLESS_VALUE = re.compile(
    r"(?i:true|false|yes|no|on|off|none|null|nil|enabled?|disabled?|required|optional|trust|md5|scram-sha-\d+|[01]|)"
    r"|\$+[A-Z_][A-Z_\d]*|\$+[a-z_]+|\$+\d|\$+[({].*|`.*|\{\{.*|env:.*"  # refers to a password
    r"|[*.…?]+|\*\*\*.*|<.*>|\[\w+\]|%s|PASSWORD"  # stands for one
    r"|/(run|etc|var|tmp|opt|usr|home|srv|mnt|data)(/[\w.-]+)*"
)

_VALUE = r"""(?:\\?"(?P<double>[^"\n]{1,512}?)\\?"|'(?P<single>[^'\n]{1,512})'|(?P<bare>[^\s"'\\;=-][^\s"'\\;]{0,511}))"""
_NAME = r"(?P<name>\w[\w.-]{0,80})"
_NEXT_SETTING = re.compile(r"[,&]\w+=|,$")
# Each looks ahead for its value, since a value may have further settings in it.
_STATEMENTS = [
    re.compile(rf"{before}(?={_VALUE})", re.MULTILINE)
    for before in (
        rf"(?<![\w.-])-*{_NAME}(?:=| += *)",  # NAME=x, --name=x, name = x
        rf"(?<!\S)--{_NAME} +",  # --name x
        rf"""(?<![\w.-]){_NAME}\\?["']?: *(?=\\?["'])""",  # "name": "x"
        rf"^[ \t]*(?:- )?{_NAME}:? +(?=\S+[ \t\r]*(?:#.*)?$|[\"'])",  # a line of YAML or of redis.conf
        r"\b(?P<name>requirepass|masterauth|primaryauth|sentinel-pass) +",
        r"\b(?P<name>auth-pass) +\S+ +",  # Sentinel
        r"""(?P<name>)(?i:identified (?:with \w+ )?by|(?<![\w$"'-])password) +(?=\\?["'])""",  # SQL
        r"(?P<name>)\b(?:redis|valkey)-cli [^\n;|&]{0,200}?(?<= )-a +",
        r"(?P<name>)\b(?:mysql|mariadb)(?:-?admin|-?dump)? [^\n;|&]{0,200}?(?<= )-p",
        r"(?P<name>)\b(?:mongo|mongosh|cqlsh) [^\n;|&]{0,200}?(?<= )-p +",
        r"(?P<name>)\b(?i:(?:set)?user) \S+ on (?:[~&+a-z]\S+ ){0,9}[\"']?>",  # Redis's access lists
        r"(?P<name>)\bsqlcmd [^\n;|&]{0,200}?(?<= )-P +",
        r"""(?P<name>)\b(?:curl|etcdctl) [^\n;|&]{0,200}?(?<= )(?:-[a-zA-Z]*u *|--user[ =])["']?[^\s:]{1,80}:""",
        r"(?P<name>)\brabbitmqctl (?:add_user|change_password) \S+ +",
        r"(?P<name>)\bmc (?:alias set|config host add) \S+ http\S+ \S+ +",  # MinIO
        r"""(?P<name>)\bwsrep[_-]sst[_-]auth *= *["']?\w+:""",  # Galera
        r"(?P<name>)\bPASSWORD\((?=')",  # MariaDB
        r"(?P<name>)\b(?i:authorization: *(?:basic|bearer)) ",
        r"""(?P<name>)(?<![^\s"'])[\w.*-]+:(?:[56]\d{3}|\*):[\w*-]+:[\w*-]+:(?![^\s:]*:)""",  # .pgpass
    )
]
_JAAS_ACCOUNT = re.compile(rf"(?<!\S)user_[\w.@-]{{1,80}} *= *{_VALUE}")  # of Kafka or ZooKeeper
# In these, a bracket ends the value.
_ENCLOSED_STATEMENTS = [
    re.compile(rf"<{_NAME}>(?P<value>[^<\n]{{1,512}})</"),  # XML
    re.compile(rf"""[{{,] *{_NAME}: +(?P<value>[^\s"',{{}}]{{1,512}})(?= *[,}}])"""),  # {name: x} in YAML and for NATS
    re.compile(rf"""(?<![\w.-])-*{_NAME}="?\$\{{\w+:?[-=](?P<value>[^{{}}\s"']{{1,512}})\}}"""),  # a default in a script
]
# The header has a password in Base64, or a token that was issued during the run. A word in lower case is prose.
_AUTHORIZATION = re.compile(r"""((?i:authorization[\\"']{0,2}[:=] ?[\[\\"']{0,3}(?:basic|bearer)) )(?![a-z]+(?![\w=-]))[\w.~+/-]{8,}=*""")
# Output is mostly prose, so only the unmistakable forms count there. No value has a double quote, so JSON stays well-formed.
_IN_OUTPUT = re.compile(
    r"""(?i:password|passwd|(?<=[;_])pwd)(?:"""
    r"""=(?P<bare>[^\s"'\\;&<=]{0,511}[^\s"'\\;&<=,)}\]])"""
    r"""|'? ?[=:] ?'(?P<single>[^"'\\\n]{1,512})(?=')"""
    r"""|(?:\\?")? ?[=:] ?\\?"(?![\s,:}\]])(?P<double>[^"\\\n]{1,512})(?=\\?"))"""
)


def split_name(name: str) -> list[str]:
    """Return the words of a variable's or setting's name, in lower case."""
    return [word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])", name)]


def is_secret_name(name: str) -> bool:
    """Return whether a variable or setting of this name holds a secret."""
    words = split_name(name)
    joined = "_".join(words)
    if _OTHER_NAME.fullmatch(joined):
        return False
    if _SECRET_ENDING.search(joined):
        return True
    return any(map(_SECRET_WORD.fullmatch, words)) and not _SETTING_ENDING.search(joined)


def is_harmless(value: str) -> bool:
    """Return whether what stands in a password's place is a switch, a reference or a placeholder."""
    return _HARMLESS_VALUE.fullmatch(value) is not None


def find_stated_passwords(text: str) -> list[str]:
    """Return the passwords in a command, a script or a configuration file."""
    text = text.replace("\\\n", " ")
    values = [match["value"] for pattern in _ENCLOSED_STATEMENTS for match in pattern.finditer(text) if is_secret_name(match["name"])]
    if "LoginModule" in text:
        values += [match["double"] or match["single"] or match["bare"] for match in _JAAS_ACCOUNT.finditer(text)]
    for pattern in _STATEMENTS:
        for match in pattern.finditer(text):
            if match["name"] in ("", "pwd") or is_secret_name(match["name"]):  # MongoDB's `pwd` is not the shell's PWD
                values.append(match["double"] or match["single"] or _NEXT_SETTING.split(match["bare"])[0])
    return [value for value in values if not is_harmless(value)]


def replace_stated_passwords(output: str, marker: str) -> str:
    """Replace the passwords that a program's output labels as such."""

    def replace(match: re.Match[str]) -> str:
        value = match["double"] or match["single"] or match["bare"]
        return match[0] if is_harmless(value) else match[0].removesuffix(value) + marker

    lowered = output.lower()
    if "authorization" in lowered:
        output = _AUTHORIZATION.sub(rf"\g<1>{marker}", output)
    return _IN_OUTPUT.sub(replace, output) if "passw" in lowered or "pwd" in lowered else output
