"""A reboot starts what Docker would start, is judged by what then stays down, and only afterwards starts the rest."""

import asyncio
import itertools
from dataclasses import dataclass
from math import inf
from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.check.restarts.stays_down import check_reboots, explain_reboots
from splitbrain.harness.core.decisions.overload import CPU
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.protocols.restarts import Sighting
from splitbrain.harness.core.records.restarts import STAYS_DOWN, Host, HostedContainer, RestartPolicy
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.store.results import Results
from splitbrain.nemeses.shared import reboot as reboot_module
from splitbrain.nemeses.shared.reboot import Reboot

NONE, ALWAYS, THRICE = RestartPolicy(), RestartPolicy("unless-stopped"), RestartPolicy("on-failure", 3)
READY_TIMEOUT_S = 0.5


@dataclass
class Program:
    """What a container does after a start: it listens after `ready_s`, or ends for good with `code` after `ends_s`."""

    policy: RestartPolicy
    depends_on: tuple = ()
    ready_s: float = 0.0
    ends_s: float = inf
    code: int = 137  # also at the shutdown
    retries: int = 0
    listens: bool = True
    started: float | None = 0.0


class Engine:
    """The `Restarter` of some programs. `db` is the tested server, and `app` uses it."""

    def __init__(self, programs):
        self.programs, self.events, self.booted, self.by_hand = programs, [], [], {}

    async def note_ports(self, names):
        pass

    async def read_last_words(self, name):
        return ""

    async def shut_down(self, token, names):
        for name in names:
            self.programs[name].started = None

    async def boot(self, token, names):
        self.booted = list(names)
        for name in names:
            self.programs[name].started = clock.monotonic()
        return {}

    async def start_by_hand(self, token, names):
        assert self.events, "the boot is recorded first"
        for name in names:
            self.by_hand[name] = self.see("db").is_ready
            self.programs[name].started, self.programs[name].ends_s = clock.monotonic(), inf

    async def observe(self, names):
        return {name: self.see(name) for name in names}

    def see(self, name):
        program = self.programs[name]
        if program.started is None:
            return Sighting(False, code=program.code, policy=program.policy)
        age_s = clock.monotonic() - program.started
        policy = msgspec.structs.replace(program.policy, retries=program.retries)
        if age_s >= program.ends_s:
            return Sighting(False, code=program.code if program.listens else 0, policy=policy, has_listened=program.listens)
        return Sighting(True, is_ready=age_s >= program.ready_s, started=str(program.started), policy=policy)

    def record_boot(self, boot):
        self.events.append({"event": "boot", "time": 10**10, **msgspec.to_builtins(boot)})


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(reboot_module, "STABLE_S", 0.1)
    monkeypatch.setattr(reboot_module, "POLL_INTERVAL_S", 0.005)
    monkeypatch.setattr(reboot_module, "start_ready_timeout", lambda target: Deadline(READY_TIMEOUT_S))
    monkeypatch.setattr(reboot_module, "make_target_site", lambda cluster: SimpleNamespace(nodes=[SimpleNamespace(name="db")]))


def describe(name, program):
    return HostedContainer(name, program.policy, name, name == "db", False, program.depends_on, uses_store=name == "app")


def play(**programs):
    engine = Engine(programs)
    host = Host({name: describe(name, each) for name, each in programs.items()})

    async def serves(node, limit_s):
        return "" if engine.see(node).is_ready else "connection refused"

    async def reboot_once():
        reboot = Reboot("1", engine, SimpleNamespace(serves=serves, cluster=None, target=None), host)
        assert (await reboot.shut_down())["in_place"]
        await reboot.boot()
        assert (await reboot.start_the_rest())["exercised"]

    asyncio.run(reboot_once())
    return engine


def judge(engine):
    context = SimpleNamespace(log=Events(engine.events), max_outage=None, servers=["db"])
    verdict = check_reboots(context)[STAYS_DOWN]
    results = Results(1, "", verdict.valid, broken=list(verdict.counts))
    explain_reboots(results, context)
    return results


def test_an_application_spends_its_retries_before_its_database_is_ready():
    engine = play(db=Program(ALWAYS, ready_s=0.3), app=Program(THRICE, ("db",), ready_s=inf, ends_s=0.0, retries=3))
    results = judge(engine)
    assert (results.valid, results.left_down, results.stays_down) == (False, ["app"], False)
    assert [(fix.says, fix.change.settings) for fix in results.fixes] == [
        ("app spent its 3 retries before db was ready", ("app=unless-stopped",))
    ]
    assert engine.by_hand == {"app": True}, "it is started by hand once the database is ready"


def test_one_that_listens_and_then_gives_up_is_noticed(monkeypatch):
    monkeypatch.setattr(reboot_module, "STABLE_S", 0.4)
    assert judge(play(db=Program(ALWAYS), app=Program(THRICE, ends_s=0.05, retries=3))).valid is False


def test_a_dependency_of_an_application_is_needed_and_a_bystander_is_not():
    engine = play(db=Program(ALWAYS), app=Program(ALWAYS, ("queue",)), queue=Program(NONE), admin=Program(NONE))
    results = judge(engine)
    assert (engine.booted, set(engine.by_hand)) == (["db", "app"], {"queue", "admin"})
    assert (results.valid, results.left_down) == (False, ["queue"])
    assert [warning.partition(",")[0] for warning in results.warnings] == ["a reboot leaves admin down"]


def test_without_any_policy_it_is_a_cost_and_the_database_is_started_first():
    engine = play(app=Program(NONE), db=Program(NONE, ready_s=0.05))
    results = judge(engine)
    assert (engine.booted, engine.by_hand) == ([], {"db": False, "app": True})
    assert (results.valid, results.stays_down, len(results.cures), results.fixes) == (True, True, 1, [])


def test_an_application_without_a_policy_is_needed():
    results = judge(play(db=Program(ALWAYS), app=Program(NONE), exporter=Program(NONE)))
    assert (results.valid, results.left_down) == (False, ["app"])
    assert [fix.change.settings for fix in results.fixes] == [("app=unless-stopped",)]


def test_a_project_with_any_policy_passes_only_if_all_that_it_needs_comes_back():
    for db, app, exporter in itertools.product((NONE, THRICE, ALWAYS), repeat=3):
        engine = play(db=Program(db, code=0), app=Program(app, code=0), exporter=Program(exporter, code=0))
        has_not_asked = db == app == exporter == NONE
        assert judge(engine).valid is (has_not_asked or (db == app == ALWAYS and exporter != THRICE))


def test_swarm_with_a_limit_restarts_a_clean_exit_which_the_copy_can_do_only_at_the_boot():
    limited = RestartPolicy("on-failure", 3, is_after_any_exit=True)
    assert judge(play(db=Program(limited, code=0))).valid is True
    assert judge(play(db=Program(ALWAYS), app=Program(limited, ends_s=0.0, code=0))).valid == "unknown"
    assert judge(play(db=Program(ALWAYS), app=Program(limited, ends_s=0.0, code=1, retries=3))).valid is False


def test_a_stored_run_that_does_not_say_who_uses_the_store_keeps_its_finding():
    engine = play(db=Program(ALWAYS), app=Program(THRICE, code=0))
    del engine.events[0]["host"]["containers"]["app"]["uses_store"]
    assert judge(engine).valid is False


def test_a_job_that_finishes_is_no_finding_and_is_not_run_again():
    engine = play(db=Program(ALWAYS), migration=Program(THRICE, ends_s=0.0, listens=False))
    assert (judge(engine).valid, engine.by_hand) == (True, {})


def test_a_service_that_keeps_restarting_gives_no_verdict():
    assert judge(play(db=Program(ALWAYS), app=Program(ALWAYS, ready_s=inf, retries=5))).valid == "unknown"


def test_retries_that_sufficed_are_a_warning_and_prove_nothing_on_a_busy_machine():
    engine = play(db=Program(ALWAYS), app=Program(THRICE, retries=2))
    results = judge(engine)
    assert (results.valid, len(results.cures)) == (True, 1)
    assert results.warnings[0].startswith("app needed 2 of its 3 retries")
    engine.events.append({"event": "overloaded", "since": 0, "time": 2 * 10**10, "lacks": CPU})
    assert judge(engine).valid == "unknown"


def test_new_addresses_are_mentioned_for_a_broken_system_but_are_no_cause():
    engine = play(db=Program(ALWAYS))
    engine.events[0]["moved"] = ["db"]
    assert judge(engine).fixes == []
    results = Results(1, "", False, broken=["not-recovered"])
    explain_reboots(results, SimpleNamespace(log=Events(engine.events)))
    assert results.fixes == []
    assert [warning.partition(",")[0] for warning in results.warnings] == ["the reboot changed the addresses of db"]


def test_new_addresses_are_named_beside_a_missing_policy():
    engine = play(db=Program(NONE), exporter=Program(ALWAYS))
    engine.events[0]["moved"] = ["db"]
    assert [fix.mechanism for fix in judge(engine).fixes] == ["restart-policy"]
    results = Results(1, "", False, broken=[STAYS_DOWN, "not-recovered"])
    explain_reboots(results, SimpleNamespace(log=Events([*engine.events, NotRecovered("db", 30, "it is down")]), servers=["db"]))
    assert [fix.mechanism for fix in results.fixes] == ["restart-policy"]
    assert any("addresses of db" in warning for warning in results.warnings)


def test_an_application_that_gives_up_does_not_wait_for_a_job_that_has_finished():
    migration = Program(THRICE, ends_s=0.0, listens=False)
    app = Program(THRICE, ("db", "migration"), ready_s=inf, ends_s=0.0, retries=3)
    results = judge(play(db=Program(ALWAYS, ready_s=0.3), migration=migration, app=app))
    assert [(fix.says, fix.change.settings) for fix in results.fixes] == [
        ("app spent its 3 retries before db was ready", ("app=unless-stopped",))
    ]


def test_the_dependency_of_a_dependency_is_needed_too():
    engine = play(db=Program(ALWAYS), app=Program(ALWAYS, ("queue",)), queue=Program(NONE, ("registry",)), registry=Program(NONE))
    assert [fix.change.settings for fix in judge(engine).fixes] == [("queue=unless-stopped", "registry=unless-stopped")]


def test_a_service_that_had_a_port_is_no_job_although_it_exits_cleanly(monkeypatch):
    app = Program(THRICE, ends_s=0.0)
    boot = Engine.boot

    async def boot_and_exit_cleanly(engine, token, names):
        app.code = 0
        return await boot(engine, token, names)

    monkeypatch.setattr(Engine, "boot", boot_and_exit_cleanly)
    results = judge(play(db=Program(ALWAYS), app=app))
    assert results.valid is False
    assert [fix.says for fix in results.fixes] == ["on-failure does not restart app, which exited with 0 after the boot"]


@pytest.mark.parametrize(("db_ready_s", "valid"), [(0.0, False), (inf, "unknown")])
def test_a_crash_loop_is_a_finding_only_beside_servers_that_serve(monkeypatch, db_ready_s, valid):
    monkeypatch.setattr(reboot_module, "start_ready_timeout", lambda target: Deadline(0.05, fixed=True))
    see, retries = Engine.see, itertools.count()

    def see_loop(engine, name):
        if name == "app" and engine.booted:
            return Sighting(False, True, code=1, policy=RestartPolicy("always", retries=next(retries)), has_listened=True)
        return see(engine, name)

    monkeypatch.setattr(Engine, "see", see_loop)
    results = judge(play(db=Program(ALWAYS, ready_s=db_ready_s), app=Program(ALWAYS)))
    assert (results.valid, [fix.mechanism for fix in results.fixes]) == (valid, [] if valid else ["crash-loop"])
