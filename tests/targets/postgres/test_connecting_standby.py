"""From PostgreSQL 19, a WAL receiver shows while it connects. Real servers of any version get a view that behaves so."""

import asyncio
import contextlib
import signal
import socket

import pytest

from splitbrain.targets.postgres import streaming
from testkit.programs import require_program
from testkit.servers import NOBODY, PASSWORD, find_free_port, run_postgres, serve
from testkit.url_servers import wait_until
from tests.targets.postgres_primaries import ask, copy_primary, format_url
from tests.targets.store_servers import open_target, survey

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

# As in https://github.com/postgres/postgres/commit/7f469097c72. Without pg_read_all_stats, only `pid` is shown.
IMITATION = f"""create schema later;
create view later.pg_stat_wal_receiver as select coalesce(r.pid, 1) as pid, r.last_msg_send_time, r.last_msg_receipt_time,
  r.sender_host, case when pg_has_role('pg_read_all_stats', 'usage') then coalesce(r.status, 'connecting') end as status
  from (select) always left join pg_catalog.pg_stat_wal_receiver r on true;
create function later.current_setting(name text) returns text language sql
  return case when name = 'server_version_num' then '190000' else pg_catalog.current_setting(name) end;
create user app password '{PASSWORD}';
grant create on database postgres to app;
grant usage on schema later to app;
grant select on later.pg_stat_wal_receiver to app;
alter database postgres set search_path = later, pg_catalog, public"""


@contextlib.contextmanager
def run_standby(folder, *settings):
    port = find_free_port()
    command = [require_program("postgres"), "-D", "data", "-p", str(port), "-h", "127.0.0.1", "-k", folder, "-F", *settings]
    with serve(command, folder, "ready to accept read-only connections", signal.SIGQUIT, **NOBODY):
        yield port


def is_streaming(primary, standby, user):
    target, site = open_target(format_url(primary, user), format_url(standby, user))
    return asyncio.run(streaming.is_primary_or_streaming(target.access(site.nodes[1], site, 20.0)))


def find_trouble(primary, standby, user):
    return survey(format_url(primary, user), format_url(standby, user)).trouble


def test_a_standby_whose_attempt_hangs_does_not_replicate_whether_or_not_the_user_sees_its_status():
    with run_postgres() as primary, socket.create_server(("127.0.0.1", 0)) as silent:
        ask(primary, IMITATION)
        with copy_primary(primary) as folder:
            with run_standby(folder, f"--primary_conninfo=host=127.0.0.1 port={silent.getsockname()[1]}") as standby:
                wait_until(lambda: ask(standby, "select status from pg_stat_wal_receiver") == [("connecting",)])
                for user in ("postgres", "app"):
                    assert not is_streaming(primary, standby, user)
                    assert "not replicating" in find_trouble(primary, standby, user)
            with run_standby(folder) as standby:
                for user in ("postgres", "app"):
                    wait_until(lambda user=user: is_streaming(primary, standby, user))
                    assert not find_trouble(primary, standby, user)
