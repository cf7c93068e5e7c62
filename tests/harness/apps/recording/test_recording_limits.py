"""What a recording says before the user's tests run."""

import contextlib
import shutil

import pytest

from splitbrain.harness.apps.recording.limits import HEADING, describe_limits
from splitbrain.harness.apps.scenarios.stores.discovery import Opened, open_stores
from testkit import servers, url_servers
from tests.harness.apps.loopback_containers import LoopbackApplication, build_container

OBSERVED = Opened(["a store"], {})


class Application(LoopbackApplication):
    def _explain_no_restart(self, name):
        return "it was started with --rm" if name == "temporary" else ""


def test_nothing_is_said_about_an_ordinary_project():
    assert describe_limits(Application(build_container("web", "gunicorn")), OBSERVED) == []


def test_each_limit_has_a_line():
    programs = {"temporary": "gunicorn", "sql": "/opt/mssql/bin/sqlservr", "bus": "nats-server"}
    application = Application(*(build_container(*each) for each in programs.items()))
    application.add_limit("db requires TLS")
    assert describe_limits(application, open_stores(application)) == [
        HEADING,
        "  db requires TLS",
        "  sql runs SQL Server, which is not observed, so requests that write only there are not tested",
        "  no database of the project is observed, so only requests that send mail or calls are tested",
        "  what bus holds is not restored between trials, so a late retry can disturb a later trial",
        "  temporary is not crashed: it was started with --rm",
    ]
    assert application.notes == ["db requires TLS"]


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.skipif(not servers.PROGRAMS["postgres"] or not shutil.which("openssl"), reason="PostgreSQL or OpenSSL is not installed")
def test_postgres_that_offers_tls_is_named_unless_the_application_declines_it():
    with contextlib.ExitStack() as stack:
        certificates = stack.enter_context(url_servers.make_certificates())
        tls = ["--ssl=on", f"--ssl_cert_file={certificates}/server.pem", f"--ssl_key_file={certificates}/server.key"]
        port = stack.enter_context(servers.run_postgres(*tls))
        database = build_container("db", "postgres", POSTGRES_PASSWORD=servers.PASSWORD)
        [_, line] = describe_limits(Application(database, build_container("web", "gunicorn"), db=port), OBSERVED)
        assert "db offers TLS" in line and "sslmode=disable" in line
        assert describe_limits(Application(database, build_container("web", "gunicorn", PGSSLMODE="disable"), db=port), OBSERVED) == []
