"""Plan files and command-line options express the same settings, and every invalid one gives an error with a hint."""

import math
from pathlib import Path

import pytest
import typer

from splitbrain.harness.cli.app import app, main
from splitbrain.harness.cli.options import parse_key_values
from splitbrain.harness.cli.plan_options import plan_from_options
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.env_options import resolve_secrets
from splitbrain.harness.core.settings.options import Option, read_options
from splitbrain.harness.store.plan import Plan, locate_files, plan_from_mapping, read_plan, write_plan
from splitbrain.harness.store.runs import create_run_folder, find_stored_run

DECLARED = {
    "mode": Option("lww", "which", ("lww", "abd")),
    "r": Option(1, "replicas"),
    "fsync": Option(True, "durable"),
    "T": Option(None, "failover", kind=float),
}


def make_options(**changed):
    base = {
        "target": "etcd", "cluster": "local", "nodes": 3, "workload": "", "nemesis": "", "schedule": "", "interval": 10.0, "rate": 200.0,
        "concurrency": "2n", "time_limit": 30.0, "healthy": 5.0, "op_timeout": 2.0, "seed": 7, "consistency": "", "option": [],
        "workload_option": [], "compose": "", "service": [], "label": "", "containers": "", "store": "store", "keep": False,
        "offline": False, "require_faults": False, "timeout": 120.0, "memory": 4096, "quiet": False, "json": False,
    }  # fmt: skip
    return {**base, **changed}


def test_options_are_read_by_the_type_of_their_default():
    read = read_options(DECLARED, {"r": "2", "fsync": "false", "T": "1.5"}, "target x")
    assert read == {"mode": "lww", "r": 2, "fsync": False, "T": 1.5}


@pytest.mark.parametrize(
    ("options", "says"),
    [
        ({"rr": "1"}, "target x has no option 'rr'"),
        ({"mode": "cp"}, "lww|abd"),
        ({"r": "many"}, "option r='many' is not an integer"),
        ({"r": 1.5}, "option r=1.5 is not an integer"),
        ({"r": math.inf}, "option r=inf is not an integer"),
        ({"fsync": "perhaps"}, "option fsync='perhaps'"),
    ],
)
def test_invalid_option_error_names_the_valid_values(options, says):
    with pytest.raises(UsageError) as error:
        read_options(DECLARED, options, "target x")
    assert says in str(error.value) and "hint:" in str(error.value)


def test_bounds_are_inclusive_and_a_switch_is_no_number():
    share = Option(0.5, "share", bounds=(0, 1))
    assert [share.read("share", text) for text in ("0", "1")] == [0.0, 1.0]
    for value, says in ((-0.01, "out of range"), (1.01, "out of range"), (math.nan, "out of range"), (True, "is not a number")):
        with pytest.raises(UsageError, match=says):
            share.check("share", value)


def test_plan_round_trips_through_its_file(tmp_path):
    plan = Plan(target="etcd", nemesis=["partition"], target_options={"version": "3.5.1"}, seed=7, time_limit=12.5)
    write_plan(plan, tmp_path / "plan.toml")
    assert read_plan(tmp_path / "plan.toml") == plan


def test_a_plan_keeps_the_name_of_a_secret_and_not_the_secret(tmp_path, monkeypatch):
    monkeypatch.setenv("SHOP_PASSWORD", "hunter2")
    plan = Plan(target="x", target_options={"password": "env:SHOP_PASSWORD"})
    write_plan(plan, tmp_path / "plan.toml")
    assert "hunter2" not in (tmp_path / "plan.toml").read_text()
    assert resolve_secrets(plan.target_options) == {"password": "hunter2"}
    monkeypatch.delenv("SHOP_PASSWORD")
    with pytest.raises(UsageError, match="SHOP_PASSWORD"):
        resolve_secrets(plan.target_options)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("target = ", "is not valid TOML"),
        ('target = "x"\nnods = 3', "nods"),
        ('target = "x"\nnodes = "three"', "nodes"),
        ("nodes = 3", "target"),
    ],
)
def test_invalid_plan_file_error_names_the_key(tmp_path, text, says):
    (tmp_path / "plan.toml").write_text(text)
    with pytest.raises(UsageError) as error:
        read_plan(tmp_path / "plan.toml")
    assert says in str(error.value)


def test_explicit_options_override_the_plan_file(tmp_path):
    write_plan(Plan(target="etcd", rate=50, target_options={"version": "3.5.1"}, seed=3), tmp_path / "p.toml")
    changed = make_options(target=str(tmp_path / "p.toml"), time_limit=9.0, option=["reads=serializable"])
    plan = plan_from_options(changed, {"target", "time_limit", "option"})
    assert (plan.target, plan.rate, plan.time_limit, plan.seed) == ("etcd", 50, 9.0, 3)
    assert plan.target_options == {"version": "3.5.1", "reads": "serializable"}


def test_seed_is_random_if_not_given():
    assert plan_from_options(make_options(seed=0), set()).seed > 0


INVALID_NUMBERS = [math.nan, math.inf, -math.inf, -1.0]


@pytest.mark.parametrize(
    "wrong",
    [
        *({name: value} for name in ("rate", "time_limit", "healthy", "op_timeout", "interval", "timeout") for value in INVALID_NUMBERS),
        *({name: value} for name in ("nodes", "memory") for value in (0, -1)),
        *({name: 0.0} for name in ("rate", "time_limit", "op_timeout", "interval")),
        {"seed": -1},
        {"nemesis": "kill", "schedule": "s.toml"},
        {"option": ["reads"]},
    ],
    ids=str,
)
def test_invalid_numbers_and_conflicting_options_are_refused(wrong):
    with pytest.raises(UsageError) as error:
        plan_from_options(make_options(**wrong), set(wrong))
    assert "hint:" in str(error.value)
    (name,) = {name for name in wrong if name != "schedule"}
    assert {"option": "-o"}.get(name, "--" + name.replace("_", "-")) in str(error.value)


def test_concurrency_counts_nodes():
    assert Plan(target="x", concurrency="2n").threads(5) == 10
    assert Plan(target="x", concurrency="n").threads(3) == 3
    assert Plan(target="x", concurrency="7").threads(3) == 7
    with pytest.raises(UsageError, match="concurrency"):
        Plan(target="x", concurrency="many").threads(3)


def test_paths_through_latest_are_resolved_before_the_next_run_starts(tmp_path, monkeypatch):
    first = create_run_folder(tmp_path / "store", Plan(target="etcd"), "r1")
    (first / "schedule.toml").write_text("")
    (first / "my.py").write_text("")
    monkeypatch.chdir(tmp_path)
    latest = "store/latest/schedule.toml"
    plan = plan_from_options(make_options(target="store/latest/my.py:Mine", schedule=latest), set())
    shown = find_stored_run(tmp_path / "store", "latest")
    create_run_folder(tmp_path / "store", plan, "r2")
    assert (plan.schedule, plan.target, shown) == (f"{first}/schedule.toml", f"{first}/my.py:Mine", first)
    assert not Path(latest).exists()


@pytest.mark.parametrize(
    ("command", "says"),
    [
        ("fault nosuch --compose a --compose b", "--compose is given more than once; using b"),
        ("run nosuch --workload set --workload register", "--workload is given more than once; using register"),
        ("run nosuch --schedule default --schedule failover", "--schedule is given more than once; using failover"),
        ("check x.jsonl --as set --as queue", "--as is given more than once; using queue"),
        ("fault bit_flip --compose a -p files=a -p files=b -p nosuch=1", "-p files= is given more than once; using b"),
        ("run nosuch -o T=1 -o T=2", "-o T= is given more than once; using 2"),
        ("run quorum_store -w keys=1 -w keys=2", "-w keys= is given more than once; using 2"),
        ("check x.jsonl -o total=1 -o total=2", "-o total= is given more than once; using 2"),
        ("run etcd --ssh-hosts a.invalid --ssh-hosts a.invalid", "the host a.invalid is listed twice"),
        ("fault partition --ssh-hosts a.invalid --ssh-hosts b!", "'b!' is not a host"),
        ("heal --ssh-hosts a.invalid --ssh-hosts b!", "'b!' is not a host"),
        ("matrix quorum_store --sides off --sides of", "unknown side 'of'"),
        ("pacelc quorum_store --levels one-one --levels none", "'none'"),
    ],
)
def test_an_option_given_twice_says_which_value_counts(command, says, capsys, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.cli.diagnostics.manual_fault.run_manual_fault", lambda *_: pytest.fail("it attached"))
    assert main(command.split()) == 254
    assert says in capsys.readouterr().err


def test_list_options_may_be_repeated():
    twice = make_options(nemesis=["kill", "pause,clock"], containers=["a", "b,c"], ssh_hosts=[])
    plan = plan_from_options(twice, {"nemesis", "containers"})
    assert (plan.nemesis, plan.containers) == (["kill", "pause", "clock"], ["a", "b", "c"])
    plan = plan_from_options(make_options(ssh_hosts=["db1,db2", "op@db3"]), {"ssh_hosts"})
    assert (plan.ssh_hosts, plan.nodes) == (["db1", "db2", "op@db3"], 3)


def test_key_values_keep_equals_signs_in_the_value():
    assert parse_key_values(["a=b=c"], "-o") == {"a": "b=c"}


def test_unknown_keys_of_a_mapping_are_refused():
    with pytest.raises(UsageError, match="oops"):
        plan_from_mapping({"target": "x", "oops": 1}, "plan.toml")


def test_run_folder_is_replayed_with_its_recorded_faults(tmp_path, monkeypatch):
    from splitbrain.harness.cli.commands import run_command

    folder = create_run_folder(tmp_path / "store", Plan(target="etcd", seed=3, nemesis=["kill"]), "r1")
    made = []
    monkeypatch.setattr(run_command, "run_and_report", lambda plan, quiet, as_json, allowed, *_: made.append((plan, allowed)) or 0)
    more = {"allow_commands": False, "details": False, "junit": None}
    for explicit in (set(), {"nemesis"}):
        (folder / "schedule.toml").write_text('[[line]]\nfault = "kill"\n')
        run_command.run_command(make_options(target=str(folder), nemesis=["pause"], **more), {"target", *explicit})
    (again, allowed), (other, _) = made
    assert (again.target, again.seed, again.nemesis, again.schedule, allowed) == ("etcd", 3, [], str(folder / "schedule.toml"), False)
    assert (other.nemesis, other.schedule) == (["pause"], "")


def test_a_program_named_by_an_option_is_found_from_every_folder(tmp_path, monkeypatch):
    (tmp_path / "node").write_text("")
    monkeypatch.chdir(tmp_path)
    plan = Plan("maelstrom", target_options={"bin": "./node", "args": "./none", "rate": 3})
    locate_files(plan)
    assert plan.target_options == {"bin": str(tmp_path / "node"), "args": "./none", "rate": 3}


def test_the_defaults_of_run_are_those_of_a_plan():
    declared = {parameter.name: parameter.default for parameter in typer.main.get_command(app).commands["run"].params}
    plan = plan_from_options({**declared, "target": "quorum_store"}, set())
    assert plan == Plan("quorum_store", seed=plan.seed)
