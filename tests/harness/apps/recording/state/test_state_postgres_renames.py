"""An object that no dump brings back survives a restore, although the tests have renamed or moved it."""

import pytest

from splitbrain.harness.apps.recording.state.restorable import RestoreError
from tests.harness.apps.recording.state import restored_servers

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.parametrize("address", ["postgres"], indirect=True)]
address, server = restored_servers.address, restored_servers.server
RATE = "CREATE OR REPLACE FUNCTION rate() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT {}'"


def test_a_renamed_table_whose_rows_a_load_would_change(server):
    server.run(RATE.format(16), "CREATE TABLE bill (net int, tax int GENERATED ALWAYS AS (net * rate()) STORED)")
    server.run("INSERT INTO bill VALUES (1)", RATE.format(19))
    state = server.begin()
    server.run("ALTER TABLE bill RENAME TO invoice")
    with pytest.raises(RestoreError, match="bill"):
        state.finish()
    assert server.connect()("SELECT tax FROM invoice") == [{"tax": 16}]


def test_a_moved_member_of_an_extension(server):
    server.run("CREATE EXTENSION citext", RATE.format(16), "ALTER EXTENSION citext ADD FUNCTION rate")
    state = server.begin()
    server.run("ALTER FUNCTION rate SET SCHEMA other")
    with pytest.raises(RestoreError, match="rate"):
        state.finish()
    assert server.connect()("SELECT other.rate()") == [{"rate": 16}]
