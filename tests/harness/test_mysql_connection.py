"""Connections to MySQL read the system's certificates only once, and keep PyMySQL's rules for TLS."""

import ssl
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.scenarios import queries
from splitbrain.harness.scenarios.mysql_connection import MysqlConnection
from testkit import servers
from testkit.sql_changes import build_server


def test_a_further_connection_reads_no_certificates(monkeypatch):
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", load := MagicMock())
    monkeypatch.setattr(MysqlConnection, "_default_context", None)
    server = build_server("mariadb", servers.find_free_port())
    for _ in range(3):
        with pytest.raises(queries.import_driver("mariadb").OperationalError):
            queries.connect_mysql(server, "", 1)
    assert load.call_count <= 1  # older releases of PyMySQL do not prefer TLS


def test_a_connection_with_tls_options_does_not_get_the_shared_context():
    MysqlConnection(defer_connect=True)
    assert MysqlConnection(defer_connect=True, ssl={"verify_mode": True}).ctx.verify_mode == ssl.CERT_REQUIRED
