"""The scripts for later_bugs.py and later_set_aside_bugs.py; see proofs.py. Do not read them if you work on schedules or loads."""

from __future__ import annotations

from testkit.consensus.backup.proofs import Script, wait_for_line, write
from testkit.consensus.backup.replica import CHECKPOINT_OPS
from testkit.consensus.simulation import Simulation


def restart_backup_of_new_view(cluster: Simulation) -> None:
    cluster.isolate("n2")
    cluster.wait_for_primary(["n3"])
    write(cluster, "n3", "x", 1)
    cluster.kill("n1", "n3")
    cluster.start("n1")
    cluster.heal()
    cluster.run(4)


def return_with_tail_to_later_commit(cluster: Simulation) -> None:
    cluster.isolate("n2")
    cluster.submit("n2", "write", "y", value=1)
    cluster.wait_for_primary(["n3"])
    write(cluster, "n3", "x", 1)
    cluster.run(0.2)
    cluster.heal()
    cluster.run(0.5)
    for old_primary, new_primary in (("n3", "n1"), ("n1", "n2")):
        cluster.kill(old_primary)
        cluster.wait_for_primary([new_primary])
        cluster.start(old_primary)
        cluster.run(0.5)


def restart_after_losing_tail(cluster: Simulation) -> None:
    cluster.isolate("n2")
    for value in range(3):
        cluster.submit("n2", "write", "y", value=value)
    cluster.wait_for_primary(["n3"])
    cluster.run(1.5)  # until its proxy has given those writes up
    cluster.heal()
    wait_for_line(cluster, "n2 backup of n3")
    cluster.kill("n2")
    cluster.start("n2")
    cluster.kill("n1")
    write(cluster, "n3", "x", 1)
    cluster.kill("n3")
    cluster.start("n1")
    cluster.wait_for_primary()


def retry_after_restart_from_checkpoint(cluster: Simulation) -> None:
    cluster.delay("n2", "n1", 2)
    cluster.submit("n1", "cas", "x", old=0, value=1)
    cluster.run(0.01)
    for value in range(CHECKPOINT_OPS):
        cluster.submit("n2", "write", f"key{value}", value=value)
    wait_for_line(cluster, "n3 checkpoint")
    cluster.kill("n2", "n3")
    cluster.start("n3")
    cluster.wait_for_primary()
    cluster.run(0.1)


SCRIPTS: dict[str, Script] = {
    "log-view-saved-late": restart_backup_of_new_view,
    "commit-before-repair": return_with_tail_to_later_commit,
    "truncated-tail-returns": restart_after_losing_tail,
    "checkpoint-lacks-client-table": retry_after_restart_from_checkpoint,
}
