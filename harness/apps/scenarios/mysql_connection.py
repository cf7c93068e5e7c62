"""A PyMySQL connection that opens quickly. Import it only once `queries.import_driver` has found PyMySQL."""

from __future__ import annotations

import ssl
from typing import Any, ClassVar

import pymysql


class MysqlConnection(pymysql.Connection):  # type: ignore[misc]
    """Shares one TLS context among the connections that have no TLS options.

    PyMySQL 1.2 prefers TLS, and reads all of the system's certificates for each connection. That takes far longer than the login, and each
    restore opens several connections. Passing a context of ours is no alternative, since PyMySQL then refuses a server without TLS.
    """

    _default_context: ClassVar[ssl.SSLContext | None] = None

    # This overrides a private method. If PyMySQL renames it, connections are merely slow again.
    def _create_ssl_ctx(self, options: Any) -> Any:
        create_context = super()._create_ssl_ctx
        if options:
            return create_context(options)
        if MysqlConnection._default_context is None:
            MysqlConnection._default_context = create_context(options)
        return MysqlConnection._default_context
