"""Connections to MySQL read the system's certificates only once, and keep PyMySQL's rules for TLS."""

import ssl
from unittest.mock import MagicMock

import pymysql
import pytest

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.mysql_connection import MysqlConnection
from testkit import servers
from testkit.sql_changes import build_server


def test_a_further_connection_reads_no_certificates(monkeypatch):
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", load := MagicMock())
    monkeypatch.setattr(MysqlConnection, "_default_context", None)
    server = build_server("mariadb", servers.find_free_port())
    for _ in range(3):
        with pytest.raises(pymysql.OperationalError):
            queries.connect_mysql(server, "", 1)
    assert load.call_count <= 1  # older releases of PyMySQL do not prefer TLS


@pytest.mark.costly
def test_each_connection_verifies_the_server_as_pymysql_would():
    for options in ({}, {"ssl": {"verify_mode": True}}, {}):
        kinds = (MysqlConnection, pymysql.Connection)
        ours, theirs = (getattr(kind(defer_connect=True, **options), "ctx", None) for kind in kinds)
        assert ours is theirs is None or (ours.verify_mode, ours.check_hostname) == (theirs.verify_mode, theirs.check_hostname)
