"""TLS for the targets' clients: the options, the SSL context, and a probe that finds out what a server requires.

Every client library reports a failed handshake differently, often as a connection reset, so the probe determines the cause with the
standard library's ssl.

Nodes are reached by address, often through a relay, so only the host name of a URL can be verified. The options of a URL have that name,
and `verify`: "full" (the certificate's chain and the name), "ca" (only the chain) or "none". Without it, `ca` decides.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import SERVER_NAME, is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit

TLS_OPTIONS: Mapping[str, Option] = {
    "tls": Option(False, "connect with TLS; implied by cert and ca"),
    "cert": Option("", "PEM file with the client certificate"),
    "key": Option("", "PEM file with the client's unencrypted private key (default: the cert file)"),
    "ca": Option("", "PEM file with the CA that must have signed the server's certificate (default: not verified)"),
}
CERTIFICATE_HINT = "add -o cert=FILE -o key=FILE (PEM files on this machine); -o ca=FILE also verifies the server"
HANDSHAKE_TIMEOUT_S, ALERT_WAIT_S = 3.0, 0.5
CERTIFICATE_ALERTS = ("ALERT_CERTIFICATE", "ALERT_BAD_CERTIFICATE", "ALERT_UNKNOWN_CA", "ALERT_UNSUPPORTED_CERTIFICATE")
NOT_TLS_ERRORS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "UNKNOWN_PROTOCOL", "PACKET_LENGTH_TOO_LONG")


class TlsFiles(NamedTuple):
    """The paths that the options name; "" for one that is not given."""

    cert: str
    key: str
    ca: str


def uses_tls(options: Mapping[str, Any]) -> bool:
    """Return whether clients connect by TLS."""
    return any(options.get(name) for name in TLS_OPTIONS)


def get_tls_files(options: Mapping[str, Any]) -> TlsFiles:
    """Return the paths from the options, with `~` expanded and `key` defaulting to `cert`."""
    cert, key, ca = (str(Path(options[name]).expanduser()) if options.get(name) else "" for name in TlsFiles._fields)
    return TlsFiles(cert, key or cert, ca)


def build_context(options: Mapping[str, Any]) -> ssl.SSLContext | None:
    """Return the clients' SSL context, or None without TLS. Raise UsageError if a file is missing or has the wrong content."""
    return _get_context(options) if uses_tls(options) else None


def get_verify_mode(options: Mapping[str, Any]) -> str:
    """Return how much of the server's certificate is verified: "full", "ca" or "none"."""
    return str(options.get("verify") or ("ca" if options.get("ca") else "none"))


class _NamedContext(ssl.SSLContext):
    """A context that asks for and verifies `server_name`, whichever address a library connects to."""

    server_name = ""

    def wrap_socket(self, *arguments: Any, **named: Any) -> ssl.SSLSocket:
        named["server_hostname"] = self.server_name or named.get("server_hostname")
        return super().wrap_socket(*arguments, **named)

    def wrap_bio(self, *arguments: Any, **named: Any) -> ssl.SSLObject:
        named["server_hostname"] = self.server_name or named.get("server_hostname")
        return super().wrap_bio(*arguments, **named)


def _get_context(options: Mapping[str, Any]) -> ssl.SSLContext:
    return _load_context(get_tls_files(options), get_verify_mode(options), options.get(SERVER_NAME, ""))


@cache
def _load_context(files: TlsFiles, verify: str, server_name: str) -> ssl.SSLContext:
    if files.key and not files.cert:
        raise UsageError("the option key requires the option cert", way_out="add -o cert=FILE")
    for name, path in files._asdict().items():
        if path and not Path(path).is_file():
            raise UsageError(f"option {name}: {path} does not exist", way_out=f"give -o {name}=FILE, a PEM file on this machine")
    context = _NamedContext(ssl.PROTOCOL_TLS_CLIENT)
    context.server_name, context.check_hostname = server_name, verify == "full"
    context.verify_mode = ssl.CERT_NONE if verify == "none" else ssl.CERT_REQUIRED
    try:
        if files.ca:
            context.load_verify_locations(files.ca)
        elif verify != "none":
            context.load_default_certs()
    except OSError as error:
        raise UsageError(f"option ca: {files.ca} {_describe_load_error(error, 'certificate')}", way_out="give the CA's PEM file") from error
    try:
        if files.cert:
            context.load_cert_chain(files.cert, files.key, password=lambda: _refuse_passphrase(files.key))
    except OSError as error:
        paths = f"{files.cert} with {files.key}" if files.key != files.cert else files.cert
        message = f"options cert and key: {paths} {_describe_load_error(error, 'certificate with a matching key')}"
        raise UsageError(message, way_out="give -o cert=FILE -o key=FILE, a certificate and its own private key") from error
    return context


def _describe_load_error(error: OSError, wanted: str) -> str:
    return f"is not a PEM {wanted}" if isinstance(error, ssl.SSLError) else f"cannot be read: {error.strerror}"


def _refuse_passphrase(path: str) -> str:
    """Raise UsageError for an encrypted key. Without this callback OpenSSL would prompt on the terminal."""
    raise UsageError(f"option key: {path} is encrypted", way_out="decrypt a copy: openssl pkey -in FILE -out plain.key")


async def diagnose_tls(
    name: str, address: tuple[str, int], options: Mapping[str, Any], preamble: Callable[[socket.socket], object] | None = None
) -> UsageError | None:
    """Probe a server after a failed connection, and return an error if TLS is the cause, else None. Only a handshake is sent.

    name: the node's name as the user knows it.
    preamble: performs the protocol's plain-text exchange before the handshake, if it has one.
    """
    outcome = await asyncio.to_thread(_try_handshake, address, _get_context(options), preamble)
    message = hint = ""
    if isinstance(outcome, ssl.SSLCertVerificationError):
        message, hint = describe_untrusted(name, options, outcome.verify_message)
    elif _is_certificate_alert(outcome) and options.get("cert"):
        message = f"{name} rejects the client certificate {options['cert']}"
        hint = "pass -o cert=FILE -o key=FILE with an unexpired client certificate signed by the server's CA"
    elif _is_certificate_alert(outcome):
        message, hint = f"{name} requires a client certificate", CERTIFICATE_HINT
    elif outcome is None and not uses_tls(options):
        message, hint = f"{name} accepts only TLS connections", get_tls_hint(options)
    elif outcome is not None and uses_tls(options) and any(reason in str(outcome) for reason in NOT_TLS_ERRORS):
        message, hint = f"{name} does not use TLS on this port", get_tls_hint(options)
    return UsageError(message, "nothing was touched", hint) if message else None


def describe_untrusted(name: str, options: Mapping[str, Any], reason: str = "") -> tuple[str, str]:
    """Return the message and the hint for a server whose certificate failed verification."""
    trusted = f"ca={options['ca']}" if options.get("ca") else "this machine's CAs"
    message = f"the certificate of {name} failed verification with {trusted}" + (f": {reason.rstrip('.')}" if reason else "")
    if "match" in reason:
        return message, "write the host in the URL as its certificate names it"
    return message, "give the CA that signed it: -o ca=FILE" if is_by_url(options) else "give the CA that signed it, or omit -o ca"


def get_tls_hint(options: Mapping[str, Any]) -> str:
    """Return how to switch TLS off if the options use it, and otherwise how to switch it on."""
    if is_by_url(options):
        return "check the port, and the URL's scheme and TLS parameters (docs/guides/compose.md#a-url)"
    return "omit the options tls, cert, key and ca" if uses_tls(options) else "add -o tls=true"


def _try_handshake(address: tuple[str, int], context: ssl.SSLContext, preamble: Callable[[socket.socket], object] | None) -> OSError | None:
    """Attempt a TLS handshake, and return its error, or None if the server accepts it."""
    try:
        with socket.create_connection(address, scale_limit(HANDSHAKE_TIMEOUT_S)) as plain:
            if preamble is not None:
                preamble(plain)
            with context.wrap_socket(plain) as secured:
                # In TLS 1.3 the client's handshake ends before the server has checked the client: its alert comes with the first read.
                secured.settimeout(scale_limit(ALERT_WAIT_S))
                try:
                    secured.recv(1)
                except TimeoutError:
                    return None
    except OSError as error:
        return error
    return None


def _is_certificate_alert(error: OSError | None) -> bool:
    """Return whether the server objected to the client certificate.

    In TLS 1.2, OpenSSL and Erlang answer a missing certificate with the general alert `handshake failure`.
    """
    return error is not None and any(alert in str(error) for alert in (*CERTIFICATE_ALERTS, "ALERT_HANDSHAKE_FAILURE"))
