"""Errors for attached nodes that a target cannot use, and the part of the preflight check that all targets share.

"Does not answer" is misleading if the cause is TLS or the login, and a container's log does not name the options that would help.
"""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.error_words import name_error, reword_op_error
from splitbrain.harness.core.errors import AccessError as AccessError
from splitbrain.harness.core.errors import Definite, Indefinite, ProtectionError, SetupError, SplitbrainError, UsageError, is_denied
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.targets.tls import diagnose_tls, uses_tls

NOTHING_TOUCHED = "nothing was touched"
REPLY = re.compile(r"(?!08|57P|20[01]\d )(\d[0-9A-Z]{3,4}|ERR) ")  # a server's error code, except those for a lost connection


async def diagnose_no_answer(
    access: Access, port: int, error: BaseException, preamble: Callable[[socket.socket], object] | None = None
) -> SplitbrainError:
    """Return the error for a node that gave no usable answer: AccessError if a privilege or TLS is the cause, else SetupError.

    `preamble` performs the plain-text exchange that the protocol has before its TLS handshake, if any.
    """
    name = access.node.label or access.node.name
    if is_denied(error):
        hint = "grant the privilege that the server names, or use another user"
        return AccessError(f"{name} refuses a query of the preflight check: {error}", NOTHING_TOUCHED, hint)
    if (tls_error := await diagnose_tls(name, access.endpoint(port), access.connection_options, preamble)) is not None:
        return AccessError(tls_error.seen, tls_error.left, tls_error.way_out)
    tls_hint = "; if it does not use TLS, omit the options tls, cert, key and ca" if uses_tls(access.options) else ""
    text = str(error).removeprefix("not sent: ") or name_error(error)
    if isinstance(error, Definite) and REPLY.match(str(error)):
        hint = "resolve that error, which is the server's own; a proxy in between must pass status queries on"
        return SetupError(f"{name} answers the preflight check with an error: {text}", NOTHING_TOUCHED, hint)
    if is_by_url(access.options) and "closed" in text.lower():
        hint = "if it is a proxy that drops status queries, give the server's own URL; otherwise check the scheme and TLS parameters"
        return SetupError(f"{name} accepts the connection, but closes it without an answer: {reword_op_error(text)}", NOTHING_TOUCHED, hint)
    return SetupError(
        f"{name} does not answer: {reword_op_error(text)}", NOTHING_TOUCHED, no_answer_hint(access.options, access.node, tls_hint)
    )


def no_answer_hint(options: Mapping[str, Any], node: Node, more: str = "") -> str:
    """Return the hint for a node that gives no usable answer. `more` is added for a container."""
    return "check the URL's scheme, host, port and TLS parameters" if is_by_url(options) else f"{format_logs_command(node)}{more}"


def format_logs_command(node: Node) -> str:
    """Return the command that shows the log of the node's container."""
    return node.instance.logs if node.instance is not None and node.instance.logs else f"docker logs {node.label or node.name}"


def login_hint(options: Mapping[str, Any], for_containers: str = "export PASSWORD=…; add -o user=NAME -o password=env:PASSWORD") -> str:
    """Return the hint for a refused login."""
    return "check the user and password in the URL, or give the password as -o password=env:NAME" if is_by_url(options) else for_containers


async def run_preflight(inspection: Awaitable[Survey]) -> Sequence[str]:
    """Await the inspection of a running system, and return its warnings.

    Raise AccessError if the login or TLS options are refused, and UsageError if the run's writes would harm existing data. Any other
    failure of the inspection is ignored: the user has chosen this target explicitly, so a broken or slow system is tested as it is.
    """
    survey = Survey()
    with contextlib.suppress(SetupError, Definite, Indefinite, OSError):
        try:
            survey = await inspection
        except AccessError:
            raise
        except UsageError:
            return ()
    if survey.unsafe:
        error_class = ProtectionError if survey.safe_on_copy else UsageError
        raise error_class(survey.unsafe, NOTHING_TOUCHED, survey.way_out)
    return survey.warnings
