"""Writes the folders of simulated assessments, whose losses and outages are known exactly."""

from splitbrain.harness.check.checking import read_and_check
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.assessment import AssessedService, AssessmentRecord, Part, write_assessment
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import create_run_folder
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate

FAULT_S, HEALED_S, END_S = 5, 12, 18
LOG_LINE = "pg_basebackup: error: directory exists but is not empty"
SAYS = {
    "replica-restart": "a replica restarts",
    "primary-stop": "the primary is stopped",
    "primary-kill": "the primary is killed",
    "primary-isolation": "the primary is isolated",
    "power-cut": "all nodes lose power",
    "episodes": "the default episodes",
}


def simulate_failure(failure, lost=(0, 0), down_s=0, takeover_s=None, broken=()):
    """Return a run in which n1 is the primary. Writes are lost between the two times, and refused for `down_s` after the fault begins."""
    run = SimulatedRun(END_S).emit(0, "primary-changed", primaries=["n1"], before=[])
    nodes = {"replica-restart": ["n3"], "power-cut": NODES}.get(failure, ["n1"])
    rejoins = {node: None if node in broken else HEALED_S + 2 for node in nodes}
    if failure == "primary-isolation":
        run.inject("partition", FAULT_S, HEALED_S, rejoins, **isolate("n1"))
    else:
        run.inject("kill", FAULT_S, HEALED_S, rejoins, nodes=nodes)
    if takeover_s is not None:
        run.emit(FAULT_S + takeover_s, "primary-changed", primaries=["n2"], before=["n1"])
    for node in broken:
        run.emit(END_S + 2, "not-recovered", node=node, waited_s=4, says=f"it logged: {LOG_LINE}")

    def behave(at, *_):
        if lost[0] <= at < lost[1]:
            return LOSE
        return REFUSE if FAULT_S <= at < FAULT_S + down_s else None

    return run.add_load(behave)


class SimulatedAssessment:
    """An assessment in progress, as its runner keeps it. `truly_lost` has the simulation's own count for each failure."""

    def __init__(self, store, *services):
        self.folder = create_run_folder(store, Plan("quorum_store", workload="set", seed=1), "abc123")
        self.record = AssessmentRecord(list(services) or [AssessedService("db", "PostgreSQL 15 with Patroni", 3)], [])
        self.parts = {}
        self.truly_lost = {}

    def play(self, failure, service="db", run=None, **harm):
        run = run or simulate_failure(failure, **harm)
        name = f"parts/{len(self.parts)}-{failure}-00000{len(self.parts)}"
        folder = run.store(self.folder / name)
        (folder / "logs/n1").mkdir(parents=True)
        (folder / "logs/n1/service.log").write_text(f"00:00:01.000 before {failure}\n")
        case, self.parts[name] = read_and_check(folder, CheckRequest())
        make_report(self.parts[name], case).write()
        self.truly_lost[failure] = sum((op.f, op.type) == ("add", "ok") for op in run.ops) - len(run.kept)
        self.record.parts.append(Part(service, failure, SAYS[failure], name))
        write_assessment(self.folder, self.record)
        return self


def simulate_weak_cluster(store):
    """Return an assessment in which an isolation loses 4 s of writes, and a power cut loses 1 s and leaves n3 broken."""
    assessment = SimulatedAssessment(store).play("replica-restart")
    withheld = Part("db", "primary-stop", SAYS["primary-stop"], not_played="it could destroy existing data", obstacle="guard")
    assessment.record.parts.append(withheld)
    assessment.play("primary-kill", down_s=3, takeover_s=3)
    assessment.play("primary-isolation", lost=(5, 9), takeover_s=3)
    return assessment.play("power-cut", lost=(4, 5), down_s=8, broken=["n3"])
