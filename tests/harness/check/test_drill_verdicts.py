"""What an operator's drill may ask for, and what its verdict and notes say."""

import asyncio
import time
from types import SimpleNamespace

import pytest

from splitbrain.checkers.coverage import _describe_forced_stops
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.op import Op
from splitbrain.harness.experiments.search.composition import discover_moves
from splitbrain.harness.experiments.search.coverage import describe_coverage
from splitbrain.harness.report.advice import _advise_on_durability
from splitbrain.harness.report.panels.commands import summarize_commands
from splitbrain.harness.report.summary import build_summary_parts, describe_system
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preflight.fault_notices import announce_decisions
from splitbrain.harness.run.workers.interpreter import Interpreter
from splitbrain.harness.store.journal import Journal
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.nemeses.schedule.worker import NemesisWorker
from testkit import virtual_time
from tests.nemeses.schedule_drivers import driver

SYSTEM_FILE = """
services = ["api"]
port = 8000
write = { http = 'PUT /notes/{key} {"n": {value}}', ok = 200 }
read = { http = 'GET /notes/{key}', ok = 200, value = "n", missing = 404 }
cleanup = 'DELETE /notes/{prefix}'
"""
TESTED = {"target": "postgres", "workload": "set", "options": {"T": 30}, "nodes": 6, "serving": 3, "via": "haproxy"}


def test_a_long_command_gets_its_time_and_delays_no_other_timeout(tmp_path):
    class SlowWorker(NemesisWorker):
        limit_s = 0.02

        async def invoke(self, op):
            await asyncio.sleep(0.2 if op.f == "command" else 60)
            return Op(-1, 0, op.process, "ok", op.f, None)

    parsed = driver(tmp_path, '[[line]]\nat = 1\nfault = "command"\nrun = "restore"\nlimit = "20m"\n')
    view, seen = SimpleNamespace(_replace=dict), []
    workers = {thread: SlowWorker(None, parsed.clearance, view, {}) for thread in ("nemesis", "nemesis-1")}
    journal = Journal(tmp_path / "history.jsonl", {"splitbrain": 1})

    async def work():
        interpreter = Interpreter(workers, journal, clock=time.monotonic_ns, op_timeout_s=1, observe=seen.append)
        await interpreter.run(gen.lift([{"f": f, "value": {"params": parsed.lines[0].params}} for f in ("command", "kill")]), 10)
        await interpreter.close()

    virtual_time.run(work)
    journal.close()
    assert [(op.f, op.type) for op in seen[2:]] == [("kill", "info"), ("command", "ok")]


def test_taking_the_primary_last_needs_a_target_that_names_one(tmp_path):
    assert driver(tmp_path, '[[line]]\nat = 1\nfault = "rolling"\ntarget = "all"\norder = "primary-last"\n').primary_need


@pytest.mark.parametrize(("mechanism", "notes"), [("SIGTERM, start", [True]), ("SIGKILL, start", [])])
def test_a_node_that_outlasts_its_grace_period_is_named(mechanism, notes):
    evidence = {"mechanism": mechanism, "nodes": {"n1": {"graceful": True}, "n2": {"graceful": False}}}
    found = _describe_forced_stops([SimpleNamespace(kind="rolling", evidence=evidence)])
    assert ["n2" in note and "n1" not in note for note in found] == notes


def test_a_table_does_not_hide_the_message_of_a_command():
    output = "Switched over to pg1\n+ Cluster: db --+\n| pg1 | Leader |\n+-----+--------+\n"
    command = {"name": "switchover", "at_s": 1, "where": "node", "nodes": {"n1": {"code": 0, "out": output, "err": ""}}}
    assert next(summarize_commands([command])).endswith("Switched over to pg1")


def test_a_service_that_was_killed_is_not_called_untested():
    coverage = {"apart": {"etcd": "runs etcd", "web": "runs nginx"}, "apart_affected": ["etcd"]}
    untested = dict(build_summary_parts(Results(1, "run", True, coverage=coverage)))["not tested"]
    assert "web" in untested and "etcd" not in untested


def test_the_servers_behind_a_proxy_are_counted():
    assert "3 of them" in describe_system(Results(1, "run", True, tested=TESTED))


def test_the_failover_time_is_no_durability_setting():
    assert "(T)" not in _advise_on_durability(Results(1, "run", False, tested=TESTED))


@pytest.mark.costly
@pytest.mark.parametrize(("time_limit", "round_limit", "is_noted"), [(60, 0, True), (600, 0, False), (60, 600, False)])
def test_a_time_limit_without_room_for_an_episode_is_noted_at_the_start(capsys, time_limit, round_limit, is_noted):
    setup = set_up(Plan("etcd", nemesis=["default"], target_options={"T": 30}, time_limit=time_limit, round_limit=round_limit))
    announce_decisions(setup.schedule(setup.nodes), SimpleNamespace())
    assert ("--time-limit" in capsys.readouterr().err) == is_noted


def test_a_search_aims_at_no_primary_if_the_users_file_names_none(tmp_path):
    file = tmp_path / "api.toml"
    file.write_text(SYSTEM_FILE)
    plan = Plan(str(file), "docker", compose="db", nemesis=["pause"])
    assert not any("primary" in move.name for move in discover_moves(plan).moves)


def test_a_search_does_not_call_an_impossible_fault_untried():
    chooser = SimpleNamespace(moves=discover_moves(Plan("etcd", nemesis=["pause", "power"])), episodes=[])
    corpus = SimpleNamespace(runs=[], list_unexercised=list, count_place_tries=dict)
    loop = SimpleNamespace(workloads=[], chooser=chooser, corpus=corpus, search=SimpleNamespace(plan=Plan("etcd", compose="db")))
    [untried] = [line for line in describe_coverage(loop) if "not yet" in line]
    assert "pause" in untried and "power" not in untried
