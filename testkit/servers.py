"""Starts a throwaway PostgreSQL, MariaDB, Redis or RabbitMQ on a loopback port. Each context manager yields the port.

If the server is not installed, the test that starts it is skipped.
"""

import contextlib
import os
import signal
import socket
import subprocess
import tempfile
import time

from testkit.programs import find_program, require_program

PASSWORD = "open-sesame"
NOBODY = {"user": 65534, "group": 65534} if os.geteuid() == 0 else {}  # PostgreSQL and MariaDB refuse to run as root
PROGRAMS = {
    "postgres": find_program("postgres"),
    "mariadb": find_program("mariadbd"),
    "redis": find_program("redis-server"),
    "rabbitmq": find_program("rabbitmq-server"),
}


def find_free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@contextlib.contextmanager
def make_folder():
    with tempfile.TemporaryDirectory(prefix="splitbrain-server-", ignore_cleanup_errors=True) as folder:
        os.chmod(folder, 0o777)
        yield folder


def write_file(folder, name, text):
    with open(path := os.path.join(folder, name), "w") as file:
        file.write(text)
    os.chmod(path, 0o644)
    return path


@contextlib.contextmanager
def serve(command, folder, ready, stop=signal.SIGKILL, **options):
    """Run a server in its own process group, from the moment its output contains `ready`."""
    with tempfile.NamedTemporaryFile() as log:
        process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log, start_new_session=True, **options)
        try:
            deadline, output = time.monotonic() + 120, ""
            while ready not in output:
                assert process.poll() is None and time.monotonic() < deadline, f"{command[0]} did not start:\n{output}"
                time.sleep(0.05)
                with open(log.name, errors="replace") as file:
                    output = file.read()
            yield
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, stop)
            process.wait()


@contextlib.contextmanager
def run_postgres(*arguments):
    """User `postgres` with PASSWORD. TLS is offered, not required."""
    with make_folder() as folder:
        port, program = find_free_port(), require_program("postgres")
        initdb = [os.path.join(os.path.dirname(program), "initdb"), "-D", "data", "-U", "postgres", "-A", "scram-sha-256", "-E", "UTF8"]
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "data/server.key"]
        certificate = ["openssl", "req", "-x509", *key, "-subj", "/CN=test", "-out", "data/server.crt"]
        for command in ([*initdb, "--locale=C", "--no-sync", "--pwfile", write_file(folder, "password", PASSWORD)], certificate):
            subprocess.run(command, cwd=folder, check=True, capture_output=True, **NOBODY)
        command = [program, "-D", "data", "-p", str(port), "-h", "127.0.0.1", "-k", folder, "-F", "-l", *arguments]
        with serve(command, folder, "ready to accept connections", signal.SIGQUIT, **NOBODY):
            yield port


@contextlib.contextmanager
def run_mariadb(*arguments):
    """User `app` with PASSWORD, and the database `shop`."""
    with make_folder() as folder:
        port, common = find_free_port(), ["--no-defaults", f"--datadir={folder}/data", "--innodb-log-file-size=8M"]
        install = [require_program("mariadb-install-db"), *common, "--skip-test-db"]
        subprocess.run(install, cwd=folder, check=True, capture_output=True, **NOBODY)
        setup = f"CREATE DATABASE shop;\nCREATE USER app@'%' IDENTIFIED BY '{PASSWORD}';\nGRANT ALL ON *.* TO app@'%' WITH GRANT OPTION;\n"
        listening = [f"--port={port}", "--bind-address=127.0.0.1", f"--socket={folder}/socket", "--skip-name-resolve"]
        command = [
            require_program("mariadbd"),
            *common,
            *listening,
            "--max-allowed-packet=64M",
            f"--init-file={write_file(folder, 'setup.sql', setup)}",
            *arguments,
        ]
        with serve(command, folder, "ready for connections", **NOBODY):
            yield port


@contextlib.contextmanager
def run_redis(*arguments):
    """The default user, with PASSWORD."""
    with make_folder() as folder:
        port = find_free_port()
        program = require_program("redis-server")
        command = [program, "--port", str(port), "--bind", "127.0.0.1", "--requirepass", PASSWORD, "--save", "", *arguments]
        with serve(command, folder, "Ready to accept connections"):
            yield port


@contextlib.contextmanager
def run_rabbitmq(config="", plugins=""):
    """User `guest` with the password `guest`."""
    with make_folder() as folder:
        program = require_program("rabbitmq-server")
        port, mapper_port = find_free_port(), str(find_free_port())
        settings = {
            "NODENAME": "test@localhost",
            "DIST_PORT": str(find_free_port()),
            "CONFIG_FILE": write_file(folder, "rabbitmq.conf", f"listeners.tcp.1 = 127.0.0.1:{port}\nlog.console = true\n{config}"),
            "CONF_ENV_FILE": write_file(folder, "env.conf", ""),
            "ENABLED_PLUGINS_FILE": write_file(folder, "plugins", f"[{plugins}]."),
            "MNESIA_BASE": folder,
            "LOG_BASE": folder,
            "SERVER_ADDITIONAL_ERL_ARGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
        }
        env = {"PATH": os.environ["PATH"], "HOME": folder, "LANG": "C.UTF-8", "ERL_EPMD_PORT": mapper_port, "ERL_EPMD_ADDRESS": "127.0.0.1"}
        env |= {f"RABBITMQ_{name}": value for name, value in settings.items()}
        with serve(["epmd", "-d"], folder, "epmd running", env=env), serve([program], folder, "startup complete", env=env):
            yield port
