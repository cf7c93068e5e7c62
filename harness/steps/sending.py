"""What all senders of a step's HTTP request share: which headers are secret, and how TLS is set up."""

from __future__ import annotations

import re
import ssl

SECRET_HEADER = re.compile(r"(?i)auth|cookie|token|api-?key|secret")
MIN_SECRET_COOKIE = 16


def create_tls_context() -> ssl.SSLContext:
    """Return a context that verifies nothing: Docker told us the container's address, and no certificate names that."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
