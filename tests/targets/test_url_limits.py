"""Runs by URL on real servers that have few connections, listen on a Unix socket, or are still starting."""

import os
import threading

import pytest

from testkit.programs import require_program
from testkit.servers import PASSWORD as ADMIN_PASSWORD
from testkit.servers import PROGRAMS, find_free_port, make_folder, run_mariadb, run_postgres, run_redis, serve
from testkit.url_servers import LOGIN, PASSWORD, ask_postgres
from tests.targets.url_commands import call, read_results, start

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.slow,
    pytest.mark.skipif(not all(PROGRAMS[name] for name in ("postgres", "mariadb", "redis")), reason="a server is not installed"),
]
SHORT = ("--yes", "--rate", "200", "--time-limit", "5", "--healthy", "1", "--no-html")


@pytest.fixture(scope="module")
def postgres():
    """The port of a PostgreSQL whose user `app` owns the database `shop`, and may have five connections."""
    with run_postgres() as port:
        ask_postgres(
            port, f"create user app password '{PASSWORD}' connection limit 5", "create database shop owner app", database="postgres"
        )
        yield port


def test_application_can_log_in_throughout_a_run(postgres, tmp_path):
    import psycopg

    url, done, refusals = f"postgresql://app:{LOGIN}@127.0.0.1:{postgres}/shop", threading.Event(), []

    def log_in():
        while not done.wait(0.2):
            try:
                psycopg.connect(url).close()
            except psycopg.Error as error:
                refusals.append(str(error))

    code, output = call(tmp_path, "run", url, "--concurrency", "6", *SHORT)
    assert code == 254 and "add --concurrency 2" in output, output
    process = start(tmp_path, "run", f"jdbc:postgresql://127.0.0.1:{postgres}/shop?user=app&password={LOGIN}&tcpKeepAlive=true", *SHORT)
    output = "".join(iter_until(process.stdout, "this run writes"))  # a login during the preflight check would count as taken
    application = threading.Thread(target=log_in)
    application.start()
    output += process.stdout.read()
    done.set()
    application.join()
    assert process.wait() in (0, 2) and "2 clients instead of 6" in output and "did not serve" not in output, output
    assert len(refusals) <= 2, refusals  # on a busy machine, the server counts a closed connection a little longer
    assert read_results(tmp_path)["checkers"]["stats"]["valid"] is True and "tcpKeepAlive" in output and LOGIN not in output


def iter_until(lines, text):
    for line in lines:
        yield line
        if text in line:
            return


@pytest.mark.parametrize("system", ["postgres", "mariadb", "redis"])
def test_faults_reach_clients_of_a_unix_socket(system, request, tmp_path):
    with make_folder() as folder:
        if system == "postgres":
            port = request.getfixturevalue("postgres")
            ((sockets,),) = ask_postgres(port, "show unix_socket_directories")
            code, output = call(tmp_path, "run", f"host={sockets} port={port} dbname=shop user=postgres password={ADMIN_PASSWORD}", *SHORT)
        elif system == "mariadb":
            with run_mariadb(f"--socket={folder}/s"):
                code, output = call(tmp_path, "run", f"mysql+pymysql://app:{ADMIN_PASSWORD}@/shop?unix_socket={folder}/s", *SHORT)
        else:
            with run_redis("--unixsocket", f"{folder}/s"):
                code, output = call(tmp_path, "run", f"unix://:{ADMIN_PASSWORD}@{folder}/s?db=1", *SHORT)
    results = read_results(tmp_path)
    assert code == 0 and not results["left_behind"] and "line 4" not in output, output
    assert all(results["coverage"]["faults"][kind]["exercised"] for kind in ("clients", "reset", "delay")), output


def test_server_that_starts_after_the_command_is_waited_for(tmp_path):
    port = find_free_port()
    process = start(tmp_path, "look", f"redis://127.0.0.1:{port}", "-o", "ready_timeout=120")
    assert "in case it is still starting" in process.stdout.readline()
    command = [require_program("redis-server"), "--port", str(port), "--bind", "127.0.0.1", "--save", ""]
    with serve(command, os.fspath(tmp_path), "Ready to accept"):
        output = process.communicate()[0]
    assert process.returncode == 0 and "primary" in output, output
