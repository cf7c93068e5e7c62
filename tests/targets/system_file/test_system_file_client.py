"""A system file that names a client program and declares options, and a run that repeats their values."""

import json
import shlex
import sys
from pathlib import Path

import pytest

from splitbrain.harness.check.known.known_findings import summarize_settings
from splitbrain.harness.cli.main import main
from splitbrain.harness.cli.plan_options import plan_from_options
from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.capabilities import Echo, client_of
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.own_clients import has_own_clients
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.targets.system_file.file import read_system_file
from tests.harness.runs import wait_until_false
from tests.targets.programs import find_processes, write_program
from tests.targets.system_files import RUN, load_target, open_store, write_file

SECRET = "correct-Horse-7"
# It echoes what it was started with. Only n2 leads, and takes `setup`.
PROGRAM = f"""#!{sys.executable} -IS
import json, os, sys
for line in sys.stdin:
    request = json.loads(line)
    if request["do"] == "open": opened = request
    answer = {{"ok": None}}
    if request["do"] == "describe": answer["ok"] = ["Echo", "Transactions", "Register", "primary", "setup"]
    if request["do"] == "primary": answer["ok"] = opened["node"] == "n2"
    if request["do"] == "Echo.echo": answer["ok"] = dict(opened, args=sys.argv[1:], folder=os.getcwd(), mode=os.environ.get("MODE"))
    if request["do"] == "setup" and opened["node"] != "n2": answer = {{"fail": "follower", "not_leader": True}}
    elif request["do"] == "setup" and "broken" in sys.argv: answer = {{"fail": "no space"}}
    elif request["do"] == "setup": print(request["prefix"], file=open("set-ups", "a"), flush=True)
    print(json.dumps({{"id": request["id"], **answer}}), flush=True)
"""


def describe_system(folder, **changed):
    """Write the program and its system file, and return the path of that."""
    write_program(folder, text=PROGRAM)
    lines = {"write": None, "read": None, "client": '"client"', "options.reads": '["leader", "local"]'}
    return str(write_file(folder, **lines | changed))


def make_plan(target, *settings, **given):
    options = {"target": target, "option": list(settings), **given}
    if not target.endswith("plan.toml"):
        options["compose"] = "shop"
    return plan_from_options(options, set(options))


def store(plan):
    """Store the plan as a run does, and return its path."""
    Path("store/run").mkdir(parents=True)
    Path("store/run/history.jsonl").touch()
    store_plan(plan, Path("store/run/plan.toml"))
    return "store/run/plan.toml"


async def ask_what_it_got(plan):
    target = make_target(plan)
    async with open_store() as nodes:
        client = target.client(target.access(nodes.site.nodes[0], nodes.site))
        await client.open()
        try:
            return await client_of(client, Echo).echo(1)
        finally:
            await client.close()


@pytest.fixture(autouse=True)
def work_in_the_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


async def test_the_program_gets_its_arguments_variables_and_options(tmp_path):
    (folder := tmp_path / "a project").mkdir()
    lines = {"client": """"./client --reads {options.reads} 'a b'\"""", "env.MODE": '"is {options.reads}"', "options.copies": "1"}
    got = await ask_what_it_got(make_plan(describe_system(folder, **lines), "reads=local", "copies=2"))
    assert (got["args"], got["mode"], got["folder"]) == (["--reads", "local", "a b"], "is local", str(folder))
    assert got["options"] == {"reads": "local", "copies": 2}


@pytest.mark.parametrize(("settings", "reads"), [((), "leader"), (("reads=local",), "local")])
async def test_a_stored_run_repeats_its_mode_after_the_file_has_changed(tmp_path, settings, reads):
    plan = make_plan(describe_system(tmp_path, client=json.dumps([sys.executable, "./client"])), *settings)
    path = store(plan)
    describe_system(tmp_path, client=json.dumps([sys.executable, "./client", "-x"]), **{"options.reads": '["strong", "leader", "local"]'})
    got = await ask_what_it_got(make_plan(path))
    assert (got["options"], got["args"]) == ({"reads": reads}, [])
    tested = summarize_settings(plan)
    assert (tested["target"], tested["options"]["reads"]) == ("db", reads)


async def test_a_client_on_the_command_line_has_arguments_that_are_repeated(tmp_path):
    write_program(tmp_path, text=PROGRAM)
    path = store(make_plan("", "port=80", client="./client --reads 'the local copy'"))
    got = await ask_what_it_got(make_plan(path))
    assert got["args"] == ["--reads", "the local copy"] and "options" not in got


def make_plan_with_arguments(folder, source, arguments):
    if source == "file":
        return make_plan(describe_system(folder, client=json.dumps(f"./client {arguments}")))
    if source == "option":
        return make_plan(describe_system(folder), f"args={arguments}")
    write_program(folder, text=PROGRAM)
    return make_plan("", "port=80", client=f"./client {arguments}")


@pytest.mark.parametrize("source", ["file", "option", "--client"])
@pytest.mark.parametrize("arguments", ["-p hunter", "-phunter", "--pin=hunter", "hunter", "--login 'ann hunter'", "-- --hunter2"])
async def test_no_value_of_an_argument_is_written_anywhere_yet_the_run_repeats(tmp_path, monkeypatch, source, arguments):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    plan = make_plan_with_arguments(tmp_path, source, arguments)
    path = store(plan)
    written = [file.read_bytes() for folder in ("store", "state") for file in Path(folder).rglob("*") if file.is_file()]
    assert b"hunter" not in b"".join(written) and "hunter" not in f"{plan} {summarize_settings(plan)}"
    repeated = make_plan(path)
    assert repeated.target_options["args"] == plan.target_options["args"]
    assert (await ask_what_it_got(repeated))["args"] == shlex.split(arguments)


def test_elsewhere_a_run_asks_for_the_values_of_its_arguments(tmp_path, monkeypatch):
    path = store(make_plan_with_arguments(tmp_path, "file", "-p hunter"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "another user"))
    with pytest.raises(UsageError, match="only the user and machine") as refusal:
        make_target(make_plan(path, allow_code=True))
    assert "-o 'args=-p ***'" in refusal.value.way_out
    with pytest.raises(UsageError, match="stands for a value"):
        make_target(make_plan(path, "args=-p ***", allow_code=True))
    make_target(make_plan(path, "args=-p hunter", allow_code=True))


async def test_names_paths_and_placeholders_repeat_anywhere(tmp_path, monkeypatch):
    path = store(make_plan_with_arguments(tmp_path, "file", "-v --read-mode={options.reads} ./client"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "another user"))
    assert (await ask_what_it_got(make_plan(path, allow_code=True)))["args"] == ["-v", "--read-mode=leader", "./client"]


def test_an_argument_that_the_program_prints_is_masked(tmp_path):
    make_target(make_plan_with_arguments(tmp_path, "--client", "-p x7Kq92mZp --reads local"))
    assert str(UsageError("bad login x7Kq92mZp for local reads")).startswith("bad login *** for local reads")


@pytest.mark.parametrize("damaged", ["A" * 43, "A" * 45])
def test_a_damaged_seal_is_refused(tmp_path, damaged):
    with pytest.raises(UsageError, match="only the user and machine"):
        make_plan_with_arguments(tmp_path, "option", f"-p sealed:{damaged}")


def test_the_arguments_of_a_foreign_run_need_consent(tmp_path, capsys):
    path = Path(store(make_plan(describe_system(tmp_path))))
    path.write_text(path.read_text().replace('args = ""', 'args = "--other"'))
    with pytest.raises(UsageError, match="consent"):
        make_plan(str(path), compose="mine")
    assert "the arguments --other" in capsys.readouterr().err


@pytest.mark.parametrize(("default", "settings"), [(SECRET, ()), ("env:PW", ()), ("", ("password=env:PW",))])
async def test_a_password_reaches_the_program_but_not_the_store(tmp_path, monkeypatch, default, settings):
    monkeypatch.setenv("PW", SECRET)
    path = store(make_plan(describe_system(tmp_path, **{"options.password": json.dumps(default)}), *settings))
    assert SECRET not in Path(path).read_text()
    assert (await ask_what_it_got(make_plan(path)))["options"]["password"] == SECRET
    assert SECRET not in str(UsageError(f"the program has printed {SECRET}"))


@pytest.mark.parametrize("argument", ["--password {env.PW}", "--password={options.password}", "db://ann:{env.PW}@host"])
async def test_the_arguments_may_refer_to_a_password(tmp_path, monkeypatch, argument):
    monkeypatch.setenv("PW", SECRET)
    path = store(make_plan(describe_system(tmp_path, client=f'"./client {argument}"', **{"options.password": '"env:PW"'})))
    assert SECRET not in Path(path).read_text()
    assert SECRET in (await ask_what_it_got(make_plan(path)))["args"][-1]


@pytest.mark.parametrize(("name", "default"), [("password", SECRET), ("flags", f"--password {SECRET}")])
def test_a_password_in_a_default_is_neither_stored_nor_shown(tmp_path, capsys, name, default):
    plan = make_plan(describe_system(tmp_path, **{f"options.{name}": json.dumps(default)}))
    assert SECRET not in Path(store(plan)).read_text() + str(summarize_settings(plan))
    assert main(["show", "db.toml"]) == 0 and SECRET not in capsys.readouterr().out


@pytest.mark.parametrize(
    "setting", [f"password={SECRET}", f"args=--password {SECRET}", f"args=db://ann:{SECRET}@host", "args=--password {options.reads}"]
)
def test_a_password_in_plain_text_is_refused(tmp_path, setting):
    with pytest.raises(UsageError, match="stored with the run") as refusal:
        make_plan(describe_system(tmp_path, **{"options.password": '""'}), setting)
    assert SECRET not in str(refusal.value)


@pytest.mark.parametrize(
    ("changed", "problem"),
    [
        ({"write": "{ http = 'PUT /{key} {value}', ok = 200 }"}, "both `client` and `write`"),
        ({"port": None}, "no `port`"),
        ({"options.password": "123456"}, "one text"),
        ({"options.password": '["first", "second"]'}, "one text"),
        ({"client": "7"}, "neither a command"),
        ({"client": '""'}, "neither a command"),
        ({"client": '"./client | tee log"'}, "no shell"),
        ({"client": '"./client {key}"'}, "{key}, which has no value"),
        ({"client": '"./client {options.mode}"'}, "does not declare"),
        ({"client": """["sh", "-c", "./client {options.reads}"]"""}, "splice"),
        ({"ready": "'GET /{options.mode}'"}, "does not declare"),
        ({"cleanup": "'DELETE /{key}'"}, "single keys"),
        ({"workload": '"list-apend"'}, "unknown workload"),
        ({"options.T": "1"}, "itself uses"),
        ({"options.mode": "[]"}, "options.mode"),
        ({"options.mode": '[1, "a"]'}, "options.mode"),
        ({"options.mode": "{ default = 1 }"}, "options.mode"),
        ({"options.mode": "nan"}, "options.mode"),
    ],
)
def test_a_mistake_is_found_without_starting_the_program(tmp_path, changed, problem):
    with pytest.raises(UsageError, match=problem) as refusal:
        read_system_file(Path(describe_system(tmp_path, **changed)))
    assert refusal.value.seen.startswith("db.toml") and refusal.value.way_out


@pytest.mark.parametrize(
    ("changed", "settings", "problem"),
    [
        ({"env.MODE": '"{env.NOT_SET_HERE}"'}, (), "NOT_SET_HERE"),
        ({}, ("reads=any",), "not a valid value"),
        ({}, ("args='",), "quote"),
        ({}, ("args={node}",), "no value"),
    ],
)
def test_a_mistake_is_found_before_any_container_is_touched(tmp_path, changed, settings, problem):
    with pytest.raises(UsageError, match=problem):
        make_plan(describe_system(tmp_path, **changed), *settings)


@pytest.mark.parametrize(
    ("changed", "given", "workload", "model"),
    [
        ({}, {}, "write-once", ""),
        ({"workload": '"list-append"', "consistency": '"serializable"'}, {}, "list-append", "serializable"),
        ({"workload": '"list-append"'}, {"workload": "register"}, "register", ""),
        ({"workload": '"list-append"'}, {"max_loss": "1s"}, "write-once", ""),
    ],
)
def test_the_file_gives_the_default_workload_and_the_model(tmp_path, changed, given, workload, model):
    plan = set_up(Plan(describe_system(tmp_path, **changed), "docker", compose="shop", **given)).plan
    assert (plan.workload, plan.promised) == (workload, model)


@pytest.mark.timing
@pytest.mark.parametrize(
    ("step", "primary"),
    [(None, "n2"), ("""{ http = 'GET /role', ok = { status = 200, json.id = "db3" } }""", "n3")],
    ids=["program", "file"],
)
async def test_either_the_program_or_the_file_names_the_primary(tmp_path, step, primary):
    target = make_target(Plan(describe_system(tmp_path, primary=step)))
    async with open_store() as nodes:
        assert (await target.survey(nodes.site)).roles == {primary: "primary"}
    assert target.explain_no_primary() is None
    assert wait_until_false(lambda: any(find_processes(str(tmp_path / "client"))), 5)  # a killed watchdog takes a moment


async def test_the_files_set_up_runs_and_then_the_programs_on_the_node_that_takes_it(tmp_path):
    target = make_target(Plan(describe_system(tmp_path, setup="'PUT /kv/{run}-{options.reads} 1'")))
    async with open_store() as nodes:
        await target.set_up(nodes.site)
        assert nodes.data == {f"{RUN}-leader": "1"}
        nodes.data.clear()
        await target.set_up_again(nodes.site)
    assert nodes.data and (tmp_path / "set-ups").read_text().split() == [f"{RUN}-"] * 2


async def test_a_failed_set_up_reports_the_leaders_error(tmp_path):
    target = make_target(Plan(describe_system(tmp_path, client='"./client broken"')))
    async with open_store() as nodes:
        with pytest.raises(Definite, match="no space"):
            await target.set_up(nodes.site)


async def test_steps_use_options_too(tmp_path):
    write = "{ http = 'PUT /kv/{key}?acks={options.acks} {value}', ok = 204 }"
    target = make_target(make_plan(str(write_file(tmp_path, write=write, **{"options.acks": "1"})), "acks=3"))
    async with open_store() as nodes:
        await target.client(target.access(nodes.site.nodes[0], nodes.site)).write("k", 5)
    assert nodes.requests[0].path == "/kv/k?acks=3"


def test_steps_can_have_only_their_own_workloads_as_the_default(tmp_path):
    assert load_target(tmp_path, workload='"register"').workloads[0] == "register"
    with pytest.raises(UsageError, match="cannot run the workload bank"):
        load_target(tmp_path, workload='"bank"')


def test_only_a_file_with_a_program_needs_a_gate_on_a_copy(tmp_path):
    assert has_own_clients(describe_system(tmp_path))
    assert not has_own_clients(str(write_file(tmp_path)))


def test_neither_show_nor_planning_starts_the_program(tmp_path, capsys):
    write_program(tmp_path, text="#!/bin/sh\ntouch started")
    assert main(["show", str(write_file(tmp_path, write=None, read=None, client='"./client"', **{"options.reads": '["a", "b"]'}))]) == 0
    make_plan("db.toml")
    assert "reads=a|b" in capsys.readouterr().out and not (tmp_path / "started").exists()
