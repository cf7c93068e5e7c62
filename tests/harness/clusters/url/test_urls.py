"""URLs are read as each system's client reads them, and their credentials reach no message and no file."""

import io
import random
import sys
from pathlib import Path
from urllib.parse import quote

import pytest

from splitbrain.harness.cli.commands import shrink_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.url import session
from splitbrain.harness.clusters.url.session import confirm_writes, format_heal_command, list_places
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.decisions.target_loading import find_target_for_url
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import clear_secrets, mask
from splitbrain.harness.core.settings.urls import Server, is_url, parse_url, strip_credentials
from splitbrain.harness.experiments import batch
from splitbrain.harness.run.preflight import url_runs
from splitbrain.harness.store.plan import Plan, format_plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.harness.store.runs import create_run_folder
from splitbrain.targets.database import find_run_ids
from splitbrain.targets.mariadb.url import read_mysql_url
from testkit.servers import find_free_port
from tests.harness.terminal import Terminal


@pytest.fixture(autouse=True)
def _isolate(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    yield
    clear_secrets()


def load(*urls, **options):
    return make_target(Plan(find_target_for_url(urls[0]), urls=list(urls), target_options=options))


@pytest.mark.costly
def test_any_password_is_read_back_if_escaped_and_never_kept_if_not():
    rng = random.Random(30)
    for _ in range(2000):
        password = "Zq7" + "".join(rng.choices("@:/?#%&=, []\\é'x1", k=rng.randint(0, 6))) + "Wk9"
        escaped = f"postgresql://app:{quote(password, safe='')}@db:1/shop?sslmode=require"
        assert parse_url(escaped).password == password and strip_credentials(escaped) == "postgresql://app@db:1/shop?sslmode=require"
        raw = f"postgresql://app:{password}@db:1/shop"
        try:
            shown = repr(parse_url(raw).hosts) + parse_url(raw).path
        except UsageError as error:
            shown = str(error)
        assert is_url(raw) and not any(part in shown + strip_credentials(raw) for part in ("Zq7", "Wk9"))


@pytest.mark.parametrize(
    ("url", "stored"),
    [
        ("nats://token@a,b:2", "nats://a,b:2"),
        ("redis://password@h/1", "redis://h/1"),
        ("redis://app:password@h", "redis://app:@h"),
        ("postgresql://h/d?password=a&user=u&sslpassword=b", "postgresql://h/d?user=u"),
    ],
)
def test_stored_plan_has_no_credentials(url, stored):
    assert f'"{stored}"' in format_plan(Plan("x", urls=[url])) and url not in format_plan(Plan("x", urls=[url]))


@pytest.mark.parametrize("argument", ["postgres", "./db.py:Class", "package.module:Class", "store/latest", "plan.toml", ""])
def test_other_targets_are_not_urls(argument):
    assert not is_url(argument)


@pytest.mark.parametrize("command", ["run", "look", "heal"])
@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ("postgresql://app:Zq7/x@localhost/shop", "malformed"),
        ("postgresql//app:Zq7@localhost/shop", "malformed"),
        ("postgresql://app:Zq7@localhost:99999", "host or port"),
        ("postgresql://app:x Zq7", "not a URL"),
        ("kafka://app:Zq7@localhost", "no target takes kafka://"),
        ("postgresql://app:Zq7@localhost/shop?sslcolour=blue", "'sslcolour' is not supported"),
        ("postgresql://app:Zq7@localhost redis://localhost", "does not take redis://"),
        ("redis://:Zq7@localhost redis://localhost:6379", "given twice"),
        ("redis://:Zq7@localhost/shop", "not a number"),
        ("redis://:Zq7@127.0.0.1:PORT", "cannot be reached"),
    ],
)
def test_bad_url_gets_one_sentence(command, arguments, says, capsys, tmp_path, monkeypatch):
    monkeypatch.setattr(session, "CLOSED_PORT_LIMIT_S", 0)
    junit = ["--junit", "junit.xml", "--json"] if command == "run" else []
    assert main([command, *arguments.replace("PORT", str(find_free_port())).split(), *junit]) == 254
    out, err = capsys.readouterr()
    message, hint = err.partition("error: ")[2].splitlines()
    assert says in message and hint.startswith("hint: ") and not (tmp_path / "store").exists()
    assert "Zq7" not in out + err + "".join(path.read_text() for path in tmp_path.glob("*.xml"))


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ("--nemesis kill", "needs access to the servers"),
        ("--schedule in-node.toml", 'where = "beside"'),
        ("--concurrency 30", "raise --max-connections"),
        ("--max-traffic 0", "not a positive number"),
        ("--nodes 3", "does not apply"),
        ("--compose shop", "both select"),
    ],
)
def test_impossible_run_is_refused_before_it_connects(arguments, says, capsys, tmp_path):
    (tmp_path / "in-node.toml").write_text('[[line]]\nat = "1s"\nfault = "command"\ntarget = "n1"\nrun = "true"\n')
    assert main(["run", f"redis://127.0.0.1:{find_free_port()}", *arguments.split()]) == 254
    assert says in capsys.readouterr().err


@pytest.mark.parametrize(("answer", "agrees"), [("y\n", True), ("\n", False), ("", False), (None, False)])
@pytest.mark.parametrize(
    "url", ["redis://db.invalid", "redis://localhost", "redis://127.0.0.1:6000", "redis://[::1]", "unix:///run/r.sock"]
)
@pytest.mark.promise(name="asks-first")
def test_every_server_needs_consent_also_on_loopback(url, answer, agrees, monkeypatch):
    target = load(url)  # nothing connects
    monkeypatch.setattr(sys, "stdin", io.StringIO("y\n") if answer is None else Terminal(answer))
    monkeypatch.setattr(sys, "stderr", Terminal())
    confirm_writes(target, "a03cd7", confirmed=True)
    assert "splitbrain:a03cd7-*" in sys.stderr.getvalue() and "Continue?" not in sys.stderr.getvalue()
    if agrees:
        confirm_writes(target, "a03cd7", confirmed=False)
    else:
        with pytest.raises(UsageError, match="not confirmed"):
            confirm_writes(target, "a03cd7", confirmed=False)


@pytest.mark.parametrize(
    "command",
    [
        *(f"{name} URL" for name in ("check", "explain", "open", "show", "list", "search", "prepare", "track", "client-check", "schema")),
        *("convert URL out.edn", "convert in.edn URL", "spec check URL", "explain a URL", "diff redis --run URL", "URL"),
        *("run redis --store URL", "run redis --schedule URL", "check a --junit=URL", "shrink --store URL", "maelstrom test --bin URL"),
    ],
)
def test_url_in_place_of_a_path_is_refused_without_its_password(command, capsys, tmp_path):
    assert main(command.replace("URL", "postgresql://app:Zq7@localhost/shop").split()) == 254
    output = "".join(capsys.readouterr())
    assert "Zq7" not in output and ("takes no URL" in output or command == "URL") and not list(tmp_path.iterdir())


def test_heal_hint_has_the_options_but_no_secret(monkeypatch):
    monkeypatch.setenv("PW", "Zq7-secret")
    first, second = (load(f"s3://app:Zq7@{name}", endpoint="http://127.0.0.1:9", password="env:PW") for name in ("shop", "mall"))
    assert (
        format_heal_command(first.run_facts.url_arguments)
        == "splitbrain heal s3://app@shop -o endpoint=http://127.0.0.1:9 -o password=env:PW"
    )
    assert list_places(first) != list_places(second)
    assert make_target(Plan("mariadb", urls=["mysql://app@localhost/shop"])).run_facts.url_arguments[0] == "mariadb"


def test_shrink_asks_once_and_passes_the_url_to_one_run_at_a_time(monkeypatch, capsys, tmp_path):
    url, children = "redis://:Zq7@db.invalid", []  # nothing connects

    async def skip_preflight(target):
        pass

    def run_child(arguments, limit_s):
        children.append(arguments[1:])
        assert "keep_data = false" in (text := Path(arguments[0]).read_text()) and "Zq7" not in text
        return batch.ChildResult(0, {"path": str(tmp_path), "valid": True, "left_behind": ["keys are left"]}, "")

    monkeypatch.setattr(url_runs, "run_preflight", skip_preflight)
    monkeypatch.setattr(batch, "run_arguments", run_child)
    monkeypatch.setattr(shrink_command, "_choose_anomaly", lambda *_: "lost")
    run = create_run_folder(tmp_path / "store", Plan("redis", "url", 1, urls=[url], keep_data=True), "abc123")
    (run / "events.jsonl").touch()
    for words, says in (([url], "not confirmed"), ([url, "--yes", "--jobs", "2"], "one run at a time"), ([url, url], "1 URL, not 2")):
        assert main(["shrink", str(run), *words]) == 254 and says in capsys.readouterr().err and not children
    assert main(["search", str(run / "plan.toml")]) == 254 and "does not take a run by URL" in capsys.readouterr().err
    assert main(["shrink", str(run), url, "--yes"]) == 1 and children == [[url, "--no-html", "--yes"]] * 3
    output = "".join(capsys.readouterr())
    assert output.count("this repeats the run") == 1 and "warning: keys are left" in output and "Zq7" not in output


def test_only_loopback_is_exempt():
    assert all(Server(host, 1).is_loopback for host in ("localhost", "127.0.0.1", "127.8.9.1", "::1"))
    assert not any(Server(host, 1).is_loopback for host in ("localhost.example", "127.0.0.1.example", "0.0.0.0", "10.0.0.1", ""))


def test_postgres_takes_each_servers_own_password(tmp_path, monkeypatch):
    (tmp_path / ".pgpass").write_text("# a comment\na:5432:other:app:wrong\na:*:shop:app:fir\\:st-Zq7\nb:6432:*:*:second-Zq7\n")
    (tmp_path / ".pgpass").chmod(0o600)
    monkeypatch.setenv("PGUSER", "app")
    monkeypatch.delenv("PGPASSWORD", raising=False)
    urls = ("postgresql://a,b:6432/shop", "postgres://c/shop?sslmode=verify-full")
    first, second, third = (access.connection_options for access in UrlSite(load(*urls)).accesses(1.0))
    assert [each["password"] for each in (first, second, third)] == ["fir:st-Zq7", "second-Zq7", ""]
    assert (third["server_name"], third["libpq"]["sslmode"], first["libpq"]["sslmode"]) == ("c", "verify-full", "prefer")
    assert mask("it was second-Zq7") == "it was ***"
    (tmp_path / ".pgpass").chmod(0o644)
    assert load(*urls).opt["password"] == ""
    monkeypatch.setenv("PGPASSWORD", "from-env")
    monkeypatch.setenv("MINE", "explicit")
    assert load(*urls).opt["password"] == "from-env" and load("postgresql://u:own@a", password="env:MINE").opt["password"] == "explicit"


def test_mysql_reads_option_files_before_the_environment(tmp_path, monkeypatch):
    monkeypatch.setenv("MYSQL_PWD", "from-env")
    assert load("mysql://app@h/shop").opt["password"] == "from-env"
    (tmp_path / ".my.cnf").write_text('[client]\nuser = clerk # me\npassword="a#b c"\nssl_mode=verify_identity\n[mysqld]\nuser=mysql\n')
    options = load("mysql://h/shop").opt
    assert [options[name] for name in ("user", "password", "database", "tls", "verify")] == ["clerk", "a#b c", "shop", True, "full"]
    assert not load("mysql://h?ssl-mode=DISABLED").opt["tls"]
    assert read_mysql_url(parse_url("mysql://h?ssl-ca=ca.pem"))[0].options["verify"] == "full"


@pytest.mark.parametrize(
    ("url", "port", "expected"),
    [
        ("redis://h", 6379, {"password": "from-env", "database": "0", "tls": False}),
        ("rediss://app@h/3", 6379, {"user": "app", "password": "from-env", "database": "3", "tls": True, "verify": "full"}),
        ("amqp://h/%2F", 5672, {"vhost": "/", "tls": False}),
        ("amqps://u:p@h/shop", 5671, {"vhost": "shop", "user": "u", "verify": "full"}),
        ("nats://secret@h", 4222, {"token": "secret", "user": ""}),
        ("tls://u:p@[::1]:9", 9, {"token": "", "user": "u", "tls": True, "server_name": "::1"}),
    ],
)
def test_url_becomes_options(url, port, expected, monkeypatch):
    monkeypatch.setenv("REDISCLI_AUTH", "from-env")
    target = load(url)
    assert target.run_facts.servers[0].port == port and {name: target.opt[name] for name in expected} == expected


def test_lone_name_in_a_redis_url_is_the_password_if_there_is_no_other(monkeypatch):
    monkeypatch.delenv("REDISCLI_AUTH", raising=False)
    options = load("redis://secret@h").opt
    assert (options["user"], options["password"]) == ("", "secret")


def test_only_names_with_a_run_id_count_as_a_runs():
    names = ["splitbrain_a03cd7", "splitbrain_00ff00_things", "splitbrain_results", "splitbrain_a03cd7e", "my_splitbrain_111111"]
    assert find_run_ids(names, "splitbrain_") == ["00ff00", "a03cd7"]
