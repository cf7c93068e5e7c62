"""Connection URLs: their syntax, and the servers that a target finds in them.

A URL may contain a password, and in a malformed one nobody knows which part that is. So no error message here quotes a URL. The standard
library's parser is not used, because it accepts only one host and silently cuts a password at an unescaped `#`, `/` or `?`.
"""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import unquote

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.url_dialects import JDBC, KEYWORD_START, convert_keywords, fold_name, is_tuning, read_scheme

URL_CLUSTER = "url"  # the cluster in the plan of a run by URL
SERVER_NAME = "server_name"  # the key under which a connection's options have the URL's host
SECRET_NAME = re.compile(r"password|passwd|secret|token|pwd|credential|authMechanismProperties", re.IGNORECASE)
TOKEN_SCHEMES = ("nats", "tls", "redis", "rediss", "valkey", "valkeys")  # in these, the part before a lone `@` is a secret, not a user
URL_HINT = "use the form SCHEME://USER@HOST:PORT/DATABASE; in a password, write @ / ? # % as %40 %2F %3F %23 %25"
_URL = re.compile(
    r"(?P<scheme>[A-Za-z][A-Za-z0-9+.-]*|(?i:jdbc|r2dbc)(?::[A-Za-z][A-Za-z0-9+.-]*)+)://(?P<authority>[^/?]*)(?P<path>/[^?]*)?(?:\?(?P<query>.*))?"
)
_LOGIN_PARAMETER = re.compile(r"(?<=[?&])(?:user|username|password)=[^&]*")  # JDBC's may have a bare @
_SHORT_JDBC = re.compile(r"^(jdbc:postgresql:)(?=\w[\w-]*(\?|$))")  # jdbc:postgresql:DATABASE
SWITCH_VALUES = {**dict.fromkeys(("true", "1", "on", "yes"), True), **dict.fromkeys(("false", "0", "off", "no"), False)}
_HOST = re.compile(r"(?:\[(?P<ipv6>[0-9A-Fa-f:.]+)\]|(?P<name>[\w.%~-]*))(?::(?P<port>[0-9]{0,5}))?")


class Url(NamedTuple):
    """A parsed connection URL. All parts are percent-decoded, and "" if absent.

    scheme        the system's own, such as `postgresql` for jdbc:postgresql and postgis; `driver` is `jdbc`, or the word after a `+`
    hosts         (host, port) pairs, at least one; a missing host is "" and a missing port is 0
    path          without its leading slash
    parameters    the query; of a repeated name, the last value, except that hosts are joined by commas
    has_password  a colon follows the user, even if nothing follows that
    """

    scheme: str
    user: str
    password: str
    hosts: Sequence[tuple[str, int]]
    path: str
    parameters: Mapping[str, str]
    has_password: bool = False
    driver: str = ""

    def __repr__(self) -> str:
        return f"Url({self.scheme}://…)"

    def check_parameters(self, *known: str) -> None:
        """Raise UsageError for any other parameter. Ignoring one could weaken TLS, or test something else than the user's setup."""
        for name in self.parameters:
            if name not in known:
                raise self._refuse_parameter(name, known)

    def select_parameters(
        self, known: Sequence[str], unapplied: Sequence[str] = (), foreign: Sequence[str] = ()
    ) -> tuple[dict[str, str], list[str]]:
        """Return the `known` and `foreign` parameters under those spellings, and the names of those that only tune a driver.

        `unapplied` adds to the latter. Raise UsageError for any other parameter; its hint lists only the `known` ones.
        """
        spellings, accepted = {fold_name(name): name for name in (*foreign, *known)}, set(map(fold_name, unapplied))
        others = [name for name in self.parameters if fold_name(name) not in spellings]
        for name in others:
            if fold_name(name) not in accepted and not is_tuning(name):
                raise self._refuse_parameter(name, known)
        return {spellings[fold_name(name)]: value for name, value in self.parameters.items() if name not in others}, others

    def _refuse_parameter(self, name: str, known: Sequence[str]) -> UsageError:
        supported = f"remove it; supported: {', '.join(known)}" if known else "remove it"
        names = list(self.parameters)
        if (at := names.index(name)) and SECRET_NAME.search(names[at - 1]):  # it may be the rest of that secret
            return UsageError(
                f"the parameter after {names[at - 1]!r} is not supported", way_out=f"write & in a value as %26, or {supported}"
            )
        return UsageError(f"the parameter {name!r} is not supported in {self.scheme}:// URLs", way_out=supported)


def read_switch(parameters: Mapping[str, str], name: str) -> bool | None:
    """Return the value of a parameter that is true or false, or None if it is absent. Raise UsageError for any other value."""
    if name in parameters and parameters[name].lower() not in SWITCH_VALUES:
        raise UsageError(f"the URL's {name} is neither true nor false", way_out=f"write {name}=true or {name}=false")
    return SWITCH_VALUES.get(parameters.get(name, "").lower())


class Server(NamedTuple):
    """A server that a URL names, with the options for connecting to it: user, password, TLS.

    socket     the path of its Unix socket, if it is reached through one; the host is then `localhost`
    unapplied  the names of the URL's parameters that a run accepts but does not apply
    """

    host: str
    port: int
    options: Mapping[str, Any] = {}
    socket: str = ""
    unapplied: Sequence[str] = ()

    def __repr__(self) -> str:
        return f"Server({self.label})"

    @property
    def label(self) -> str:
        """Its address, as `host:port`, or the path of its socket."""
        if self.socket:
            return self.socket
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def socket_address(self) -> str:
        """The address of its Unix socket. A name that begins with @ is in Linux's abstract namespace."""
        return re.sub(r"^@", "\0", self.socket)

    @property
    def is_loopback(self) -> bool:
        """Whether its host is `localhost` or a loopback address. Other names are not resolved, since what they mean can change."""
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host.lower() == "localhost"


def is_by_url(options: Mapping[str, Any]) -> bool:
    """Return whether these are the options of a target whose servers were given by URL."""
    return SERVER_NAME in options


def is_url(argument: str) -> bool:
    """Return whether a command's argument is meant as a URL, even a malformed one, rather than as a target or a file."""
    is_like_url = re.search(r"^[\w+.:-]*:/|^jdbc:|://|:.*@|(?i:password|pwd)\s*=", argument) or KEYWORD_START.match(argument)
    return bool(is_like_url) and not os.path.exists(argument)


def normalize_url(text: str) -> str:
    """Return a connection string of libpq, or JDBC's form without a host, as a URL. Any other text is returned as it is."""
    if KEYWORD_START.match(text) is None:
        return _SHORT_JDBC.sub(r"\1//localhost/", text)
    if (url := convert_keywords(text)) is None:
        hint = 'write "host=HOST dbname=DATABASE user=USER", with single quotes around a value that has spaces, or give a URL'
        raise UsageError("the connection string is malformed", way_out=hint)
    return url


def parse_url(text: str) -> Url:
    """Parse a URL. Raise UsageError if it is malformed."""
    match = _URL.fullmatch(text := normalize_url(text))
    if match is None:
        raise _malformed("it does not begin with a scheme and ://")
    if re.search(r"[\s#\x00-\x1f\x7f]", text):
        raise _malformed("it contains a space, a control character or #")
    # Such an @ is probably the rest of a password, so what looks like the host may be its beginning.
    if "@" in _LOGIN_PARAMETER.sub("", text[match.end("authority") :]):
        raise _malformed("it has an @ after its host")
    if re.search(r"%(?![0-9A-Fa-f]{2})|%00", text):
        raise _malformed("it has a % that does not encode a character")
    login, _, hosts = match["authority"].rpartition("@")
    user, colon, password = map(unquote, login.partition(":"))
    scheme, driver = read_scheme(match["scheme"])
    words = ["ssl=true" if each == "ssl" and driver == JDBC else each for each in (match["query"] or "").split("&")]
    pairs = [each.partition("=") for each in words if each]
    if not all(name and equals for name, equals, _ in pairs):
        raise _malformed("a parameter is not of the form NAME=VALUE")
    parameters = {unquote(name): unquote(value) for name, _, value in pairs}
    public = [match["path"] or "", *(value for name, value in parameters.items() if not SECRET_NAME.search(name))]
    if any(re.search(r"[;&?](password|pwd)=", each, re.IGNORECASE) for each in public):
        raise _malformed("its parameters do not begin with ? or are not separated by &")
    if "host" in parameters:
        parameters["host"] = ",".join(unquote(value) for name, _, value in pairs if name == "host")
    addresses = [parse_host(each) for each in hosts.split(",")]
    return Url(scheme, user, password, addresses, unquote((match["path"] or "/")[1:]), parameters, bool(colon), driver)


def parse_host(text: str) -> tuple[str, int]:
    """Parse `host`, `host:port` or `[IPv6 address]:port`. Raise UsageError if it is malformed."""
    match = _HOST.fullmatch(text)
    if match is None or (match["port"] and not 0 < int(match["port"]) < 65536):
        raise _malformed("its host or port is not valid")
    return match["ipv6"] or unquote(match["name"]), int(match["port"] or 0)


def _malformed(why: str) -> UsageError:
    return UsageError(f"the URL is malformed: {why}", way_out=URL_HINT)


def strip_credentials(text: str) -> str:
    """Return a URL without its password, token and secret parameters. Of a malformed one, nothing is kept."""
    try:
        scheme = parse_url(text).scheme
    except UsageError:
        return "URL"
    spelling, _, rest = normalize_url(text).partition("://")
    address, _, query = rest.partition("?")
    login, _, location = address.rpartition("@")
    user, colon, _ = login.partition(":")
    if scheme in TOKEN_SCHEMES:  # the colon stays, or the user would be read as a secret
        user = user + colon if user and colon else ""
    public = "&".join(each for each in query.split("&") if each and not SECRET_NAME.search(unquote(each.partition("=")[0])))
    return f"{spelling.lower()}://{user}{'@' if user else ''}{location}{'?' if public else ''}{public}"
