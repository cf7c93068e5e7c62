"""An imitated project with data, and each way to request a fault for it."""

import asyncio
import contextlib
import json
import tomllib
from copy import deepcopy
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import tomli_w

from splitbrain import Consequence, Container, Node, Outcome, Survey, View
from splitbrain.harness.cli.commands import shrink_command
from splitbrain.harness.cli.commands.run_command import prepare_run
from splitbrain.harness.cli.diagnostics import system_lines
from splitbrain.harness.cli.diagnostics.manual_fault import ManualFault
from splitbrain.harness.cli.diagnostics.view import FaultView
from splitbrain.harness.core.decisions.hazards import assess_survey
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.faults import FaultsRequested, Mechanism
from splitbrain.harness.core.nemesis import fault_gate
from splitbrain.harness.core.nemesis.fault import FaultDefaults
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.search.mutation import GeneratedSchedule
from splitbrain.harness.experiments.shrink_run import write_case
from splitbrain.harness.run.preflight.fault_notices import announce_decisions
from splitbrain.harness.run.preparation import survey
from splitbrain.harness.run.preparation.late_survey import decide_again
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.nemeses.schedule import driver as driver_module
from splitbrain.targets.etcd import Etcd
from tests.harness.prepared import open_series

NODES = ["n1", "n2", "n3"]
FAULTS = [*list_registered("faults"), "novel"]
# Written down apart from the faults' own declarations. Any other fault, also one that is added later, must count as dangerous.
HARMLESS = {
    "clients",
    "corrupt",
    "delay",
    "disk_slow",
    "dns",
    "duplicate",
    "flap",
    "hold",
    "loss",
    "partition",
    "pause",
    "rate",
    "release",
    "reorder",
    "reset",
}
HARMLESS |= {"scheduling", "slow_cpu"}
UNSUPPORTED = {"delete", "disk_eio", "disk_full", "disk_slow", "io_error", "log_recycling", "membership", "power", "upgrade"}
UNSUPPORTED |= {"address_change", "compose_down", "host_restart"}  # only a copy has these
MECHANISMS = {find("faults", name).effect: Mechanism("", "imitated", works=name not in UNSUPPORTED) for name in list_registered("faults")}
IN_MEMORY = Survey(holds="7 keys", endangered_by={Consequence.ENDS_PROCESS: "its keys are only in memory"})
SYSTEM_FILE = """port = 2379
write = { http = "PUT /{key} {value}", ok = 200 }
read = { http = "GET /{key}", ok = 200, missing = 404 }
"""


class Novel:
    """A fault that declares no consequences, although its effect looks harmless."""

    name, effect, title = "novel", "pause", "something new"

    def draw(self, rng, nodes, failover_s):
        return "one", {}

    async def inject(self, plane, token, targets, params, view):
        raise AssertionError("the test replaces this")


class Project:
    """Three imitated etcd containers. `injected` has the faults that reached them, and `driver` is that of the last run."""

    def __init__(self):
        self.survey, self.injected, self.driver, self.ops = IN_MEMORY, set(), None, []
        self.allowed = FAULTS  # what the user gives as --allow-faults

    def run(self, target="etcd", yes=False, **options):
        given = {"target": target, "compose": "shop", "time_limit": 10.0, "seed": 1, "allow_commands": True, "allow_code": True}
        given |= {"allow_faults": self.allowed, "yes": yes, **options}
        with contextlib.ExitStack() as resources:
            decision, _ = prepare_run(given, set(given), resources)
            plan = decision.make_plan()
            single_run.run_plan(plan, confirmed=yes, decision=decision)
            assert plan == decision.make_plan()

    def run_schedule(self, **tables):
        Path("given.toml").write_text(tomli_w.dumps(tables))
        self.run(schedule="given.toml")

    def survey_late(self, setup, decision=None):
        """Do what the run's process does once the nodes are ready. Return its set-up, whose plan it stores in the current folder."""
        cluster = SimpleNamespace(nodes=self.nodes, apart={}, read_containers=AsyncMock(return_value=self.seen))
        given = deepcopy(setup.plan)
        _, revised = asyncio.run(decide_again(decision, setup, cluster, Path()))
        assert setup.plan == given
        return revised

    def play(self, run):
        """Send each line to its worker, also those that were left out: a worker must refuse them by itself."""
        self.plan = run.setup.plan
        self.driver = run.setup.schedule(NODES, mechanisms=MECHANISMS)
        announce_decisions(self.driver, SimpleNamespace(emit=lambda *_: None))
        asyncio.run(self._invoke_lines())
        return single_run.RunEnd(Path(), None, 0)

    async def _invoke_lines(self):
        workers = self.driver.workers(None, View(NODES, {}, AsyncMock(return_value=["n1"]), Random(1), 1.0)).values()
        for index, (line, worker) in enumerate(zip(self.driver.lines, workers, strict=True)):
            invocation = Op(index, 0, "nemesis", INVOKE, line.fault, {"line": index, "target": "one", "params": line.injection(0).params})
            self.ops += [invocation, await worker.invoke(invocation)]

    def store_run_from_before_the_data(self, request, fault):
        """Store a run of the system while it was empty, and then give it data."""
        self.survey = self.survey._replace(holds="", endangered_by={})
        request(self, fault)
        self.survey, self.injected = IN_MEMORY, set()
        return self.store_run()

    def store_run(self):
        folder = Path("store/run")
        folder.mkdir(parents=True)
        store_plan(self.plan, folder / "plan.toml")
        (folder / "history.jsonl").touch()
        (folder / "schedule.toml").write_text(self.driver.recorded(self.ops, 0))
        (folder / "events.jsonl").write_text(json.dumps(encode_event(FaultsRequested(self.driver.possible(MECHANISMS)))) + "\n")
        return folder


def imitate_project(tmp_path, monkeypatch):
    made = Project()
    monkeypatch.chdir(tmp_path)
    seen = made.seen = {node: Container(name=f"shop_{node}", processes=(("etcd",),), ports=(2379,)) for node in NODES}
    made.nodes = [Node(node, index, label=f"shop_{node}") for index, node in enumerate(NODES)]
    made.site = AsyncMock()
    there = SimpleNamespace(seen=seen, nodes=made.nodes, left_out=(), site=AsyncMock(return_value=made.site))
    monkeypatch.setattr(survey, "open_project", lambda attach: contextlib.nullcontext(there))
    monkeypatch.setattr(survey, "inspect_application", AsyncMock(return_value=(None, None)))
    monkeypatch.setattr(Etcd, "survey", lambda self, site: made.survey)
    monkeypatch.setattr(single_run, "complete_run", made.play)

    async def inject(self, *_):
        made.injected.add(self.name)
        return Outcome("injected")

    classes = {name: fault_gate.load_fault_class(name) for name in list_registered("faults")}
    for cls in (*classes.values(), Novel):
        monkeypatch.setattr(cls, "inject", inject)
    # Register the new fault, as its package would.
    classes["novel"] = with_defaults(Novel, FaultDefaults)
    monkeypatch.setattr(fault_gate, "list_registered", lambda kind: FAULTS)
    for module in (fault_gate, driver_module, system_lines):
        monkeypatch.setattr(module, "load_fault_class", classes.__getitem__)
    monkeypatch.setattr("splitbrain.harness.run.planning.setup.is_registered", lambda kind, name: name in classes)
    for module in ("run.planning.setup", "run.preparation.survey"):
        monkeypatch.setattr(f"splitbrain.harness.{module}.find", lambda kind, name: classes.get(name) or find(kind, name))
    return made


def kind(fault):
    return {"fault": fault, "target": "one", **({"run": "true"} if fault == "command" else {})}


def line(fault):
    return {**kind(fault), "at": "1s", "for": "1s"}


def by_nemesis(project, fault):
    project.run(nemesis=[fault])


def beside_the_default(project, fault):
    project.run(nemesis=["default", fault])


def by_plan_file(project, fault):
    Path("mine.toml").write_text(tomli_w.dumps({"target": "etcd", "nemesis": [fault]}))
    project.run("mine.toml")


def by_line(project, fault):
    project.run_schedule(line=[line(fault.replace("_", "-"))])


def by_hand(project, fault):
    manual = ManualFault(Plan("by-hand", compose="shop"), kind(fault), [], 0.0, FaultView(text_only=True))
    manual.surveyed = {node.label: assess_survey(Etcd, project.survey) for node in project.nodes}
    manual.result.nodes = {node.name: node.label for node in project.nodes}
    manual._heal = AsyncMock()
    cluster = SimpleNamespace(nodes=project.nodes, plane=SimpleNamespace(mechanisms=AsyncMock(return_value=MECHANISMS)))
    asyncio.run(manual._inject_and_heal(with_defaults(cluster, ClusterDefaults)))


def by_bare_run(project, fault):
    """As an earlier release planned it."""
    permitted = [fault] if fault in HARMLESS or not project.survey.holds else []
    Path("bare.toml").write_text(tomli_w.dumps({"target": "etcd", "nemesis": permitted, "chosen_faults": [fault]}))
    project.run("bare.toml")


def by_mix(project, fault, **more):
    project.run_schedule(mix={"quiet": 0, "lasts": "2s", "gap": "2s", "overlap": 0}, kind=[{**kind(fault), "weight": 1}], **more)


def by_mix_that_names_it(project, fault):
    by_mix(project, fault, named=[fault])


def by_episode(project, fault):
    Path("episode.toml").write_text(tomli_w.dumps({"line": [line(fault)]}))
    project.run_schedule(episode=[{"schedule": "episode.toml"}])


def by_fallback(project, fault):
    project.run_schedule(line=[{**line("membership"), "fallback": fault}])


def by_search(project, fault, nemesis="default"):
    _, series = open_series(Plan("etcd", "docker", compose="shop", nemesis=[nemesis]), allow_faults=project.allowed)
    Path("generated.toml").write_text(GeneratedSchedule([line(fault)], "").format_toml(series.named))
    project.run(schedule="generated.toml", yes=True)


def by_search_that_names_it(project, fault):
    by_search(project, fault, fault)


def replay(project, folder):
    project.run(str(folder))


def replay_plan(project, folder):
    project.run(str(folder / "plan.toml"))


def replay_copied_schedule(project, folder):
    (folder / "schedule.toml").rename("copy.toml")
    # If the run has injected nothing, its schedule is refused, since it would pass without any fault.
    with contextlib.nullcontext() if tomllib.loads(Path("copy.toml").read_text()).get("line") else pytest.raises(UsageError):
        project.run(schedule="copy.toml")


def replay_earlier_release(project, folder):
    text = (folder / "schedule.toml").read_text()
    (folder / "schedule.toml").write_text(text.removeprefix("named = []\n"))
    replay(project, folder)


def shrink(project, folder):
    case = shrink_command._read_test_case(folder, allow_code=True)
    case.plan.schedule = ""
    options = shrink_command.ShrinkOptions("", "1m", 1, "store", yes=True, allow_faults=project.allowed)
    case, series = shrink_command._admit_attached(case, folder, options)
    write_case(case, Path("case-plan.toml"), Path("case.toml"), series)
    project.run("case-plan.toml", yes=True)
