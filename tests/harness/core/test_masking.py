"""Secrets appear in nothing that is stored or printed, and masking them changes no verdict."""

import io
import json
import logging
import subprocess
import sys
import zipfile
from urllib.parse import quote, quote_plus

import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.clusters.survey.detection import adopt_instance_options
from splitbrain.harness.core.errors import UsageError, summarize_error
from splitbrain.harness.core.events.codec import get_fields
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.secrets import masking
from splitbrain.harness.core.secrets.masking import mask, mask_option, register_secrets
from splitbrain.harness.store.events import EventLog, read_events
from splitbrain.harness.store.files import mask_files, write_schedule
from splitbrain.harness.store.journal import Journal
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.harness.store.runs import create_run_folder
from tests.harness.foreign import get, run_cli_process, write_run

SECRET = 'Fern9 p@ss/"wörd'
LEAKY = """
import logging, os, sys
from urllib.parse import quote
import splitbrain as sb

class Client:
    errors = sb.ErrorTable(())
    def __init__(self, access): self.access = access
    def open(self): ...
    def close(self): ...
    def add(self, name, number, ext=None):
        logging.getLogger("driver").warning("token %s", os.environ["VAULT"])
        raise OSError(f"{quote(os.environ['VAULT'])} was refused by {self.access.options['url']}")
    def elements(self, name, ext=None): return []

class Leaky(sb.Target):
    name, workloads = "leaky", ["set"]
    options = {"token": sb.Option("", "", secret=True), "url": sb.Option("", "")}
    def client_class(self): return Client
    def ready(self, access): ...
    def recipe(self): return sb.Recipe(python=True)
    def service(self, node, site):
        script = "import sys, time; print('starting with', sys.argv, flush=True); time.sleep(99)"
        return sb.Service([site.program("python3"), "-c", script, self.opt["token"], self.opt["url"]])
"""


@pytest.fixture(autouse=True)
def no_secrets():
    masking.clear_secrets()
    yield
    masking.clear_secrets()


@pytest.mark.parametrize("form", [str, quote, quote_plus, lambda text: quote(text).replace("%C3%B6", "%c3%b6"), json.dumps, repr])
def test_a_secret_is_masked_however_it_is_quoted(form):
    register_secrets([SECRET])
    assert mask(f"login {form(SECRET)} failed").replace("'", "").replace('"', "") == "login *** failed"


@pytest.mark.parametrize(
    ("option", "stored"),
    [
        ("amqp://app:p@ss/w%40rd@mq:5672/v", "amqp://app:***@mq:5672/v"),
        ("redis://:one@a,redis://:two@b", "redis://:***@a,redis://:***@b"),
        ("jdbc:postgresql://db/x?user=a&password=pw&ssl=1", "jdbc:postgresql://db/x?user=a&password=***&ssl=1"),
        ("host=db password='a b' user=u", "host=db password=*** user=u"),
        ("app:pw@tcp(db:3306)/x", "app:***@tcp(db:3306)/x"),
        ("http://db:8080/users/a@b", "http://db:8080/users/a@b"),
        ("ssh://git@host:22/x", "ssh://git@host:22/x"),
    ],
)
def test_passwords_inside_options_are_masked(option, stored):
    assert mask_option(option) == stored


def test_an_error_is_masked_before_it_is_shortened():
    register_secrets([SECRET])
    assert "Fern" not in summarize_error(OSError("x" * 150 + " " + SECRET))


def test_masking_keeps_different_values_different_and_names_as_they_are(tmp_path):
    register_secrets(["Birch-41x", "Alder-52y", "append", "final"])
    values = ["Birch-41x", "Alder-52y", "Birch-41x", [["append", "k", 1]], "db://a:one@h", "db://a:two@h"]
    journal = Journal(tmp_path / "history.jsonl")
    ops = [Op(-1, 0, 0, "ok", "append", value, error="bad password append") for value in values]
    for op in ops:
        journal.record(op)
    journal.close()
    stored = [json.loads(line) for line in (tmp_path / "history.jsonl").read_text().splitlines()]
    assert [op["value"] for op in stored] == ["***1***", "***2***", "***1***", *values[3:]]
    assert {(op["f"], op["error"]) for op in stored} == {("append", "bad password ***")}
    assert [op.value for op in ops] == values  # the client still sends the real ones
    events = EventLog(tmp_path / "events.jsonl")
    events.emit(PhaseBegan(phase="final", says="Birch-41x, or final"))
    events.close()
    assert get_fields(read_events(tmp_path / "events.jsonl").for_users()[1]) == {
        "phase": "final",
        "says": "***, or ***",
    }


def test_free_text_from_environment_and_detected_passwords_are_secrets(monkeypatch):
    monkeypatch.setenv("WHO", "Maple-73z")
    monkeypatch.setenv("READS", "serializable")
    target = make_target(Plan("etcd", target_options={"user": "env:WHO", "reads": "env:READS"}))
    adopt_instance_options(target, {"n1": Instance("etcd", options={"password": "Found-84w"})})
    assert mask("Maple-73z Found-84w serializable") == "*** *** serializable"


def test_a_stored_plan_has_no_password_and_says_how_to_give_it_again(tmp_path, monkeypatch):
    folder = create_run_folder(tmp_path, Plan("etcd", target_options={"user": "db://app:Cedar-19@db"}), "abc123")
    assert "Cedar" not in (folder / "plan.toml").read_text()
    plan = read_plan(folder / "plan.toml")
    with pytest.raises(UsageError, match="-o user=env:NAME"):
        make_target(plan)
    monkeypatch.setenv("NAME", "db://app:Cedar-19@db")
    plan.target_options["user"] = "env:NAME"
    assert make_target(plan).opt["user"] == "db://app:Cedar-19@db"


def test_a_command_that_was_stored_without_its_password_is_not_replayed(tmp_path, capsys):
    register_secrets(["Hazel-20"])
    write_schedule(tmp_path / "schedule.toml", '[[line]]\nat = 1\nfault = "command"\nrun = "cli -a Hazel-20 failover"\n')
    assert "Hazel" not in (tmp_path / "schedule.toml").read_text()
    assert main(["run", "quorum_store", "--schedule", str(tmp_path / "schedule.toml"), "--store", str(tmp_path)]) == 254
    assert "stored without its password" in capsys.readouterr().err


def test_files_that_others_wrote_are_masked_at_the_end(tmp_path):
    register_secrets(["Rowan-31"])
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "server.log").write_bytes(b"\xff\n" * 600_000 + b"pw Rowan-31\n")
    mask_files(tmp_path)
    assert (tmp_path / "logs" / "server.log").read_bytes() == b"\xff\n" * 600_000 + b"pw ***\n"


def test_the_log_of_the_harness_is_masked_as_it_is_written(tmp_path):
    script = (
        "import logging, pathlib; from splitbrain.harness.store.harness_log import start_log; start_log(pathlib.Path());"
        f"logging.log({logging.ERROR}, 'no route to %s', 'db://a:Larch-42@h')"
    )
    subprocess.run([sys.executable, "-P", "-c", script], cwd=tmp_path, check=True)
    assert (tmp_path / "harness.log").read_text().endswith("no route to db://a:***@h\n")


@pytest.mark.costly
def test_passwords_in_a_run_of_an_earlier_release_are_not_shown(tmp_path, capsys):
    url = "db://app:Olive-53@db"
    run = write_run(tmp_path / "store" / "old", f'target = "etcd"\nworkload = "register"\ntarget_options.user = "{url}"\n', error=url)
    for words in (["check", "--details", "--junit", str(tmp_path / "j.xml")], ["check", "--json"], ["explain"], ["show", "--json"]):
        assert main([*words, str(run)]) == 1
    packed = zipfile.ZipFile(io.BytesIO(get(run.parent, "/run/old/zip")))
    shown = [
        *capsys.readouterr(),
        (tmp_path / "j.xml").read_text(),
        get(run.parent, "/compare?run=old&run=old").decode(),
        get(run.parent, "/run/old").decode(),
    ]
    assert [text[:80] for text in (*shown, *(packed.read(name).decode() for name in packed.namelist())) if "Olive" in text] == []


@pytest.mark.slow
@pytest.mark.cluster
def test_a_whole_run_stores_and_prints_no_secret(tmp_path):
    (tmp_path / "leaky.py").write_text(LEAKY)
    options = ["-o", "token=env:VAULT", "-o", "url=mq://app:Willow%2F64@mq/v", "--junit", "j.xml", "--details"]
    short_run = ["--nodes", "1", "--healthy", "0", "--time-limit", "1", "--final-wait", "0", "--rate", "20"]
    code, output = run_cli_process(tmp_path, "run", "leaky.py", *options, *short_run, VAULT="Spruce/75 x")
    stored = {str(path.relative_to(tmp_path)): path.read_text() for path in tmp_path.rglob("*") if path.is_file() and path.suffix != ".pyc"}
    assert code == 2, output
    assert [name for name, text in {**stored, "output": output}.items() if "Spruce" in text or "Willow" in text] == []
    for name in ("history.jsonl", "harness.log", "logs/n1/service.log", "plan.toml"):
        assert "***" in (tmp_path / "store" / "latest" / name).read_text()


@pytest.mark.parametrize(
    "option", ["nats://{}@bus:4222", "Server=db;Uid=app;Pwd={};", "Server=db; PWD={}", "host=db password = {} user=app"]
)
def test_tokens_and_other_spellings_of_a_password_are_masked(option):
    given = option.format("Maple-4-leaf")
    assert mask_option(given) == option.format("***")
    assert masking.find_passwords(mask_option(given)) == ["***"]  # so a replay asks for it
    register_secrets(masking.find_passwords(given))
    assert mask("Maple-4-leaf was refused") == "*** was refused"


@pytest.mark.parametrize("option", ["postgres://app@db/shop", "nats://bus:4222", "env PWD=/srv ./start", "password = env:SECRET"])
def test_user_names_and_folders_are_not_passwords(option):
    assert mask_option(option) == option
