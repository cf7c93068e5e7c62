"""The scripts for later_set_aside_bugs.py; see proofs.py. Do not read them if you work on schedules or loads."""

from __future__ import annotations

from testkit.consensus.raft.proofs import Script, wait_for_line, write_keys
from testkit.consensus.raft.replication import CANDIDATE, SNAPSHOT_ENTRIES
from testkit.consensus.simulation import Simulation


def _hold_back(cluster: Simulation, follower: str, leader: str) -> None:
    """Pause a follower until its timer has expired, so that it stands as soon as it is resumed."""
    cluster.cut(leader, follower)
    cluster.run(0.01)
    cluster.pause(follower)
    cluster.run(0.8)


def _write_through_both(cluster: Simulation, voter: str, first: str, second: str) -> None:
    """Let the second winner of a term write, and then the first."""
    cluster.run(0.05)
    cluster.ask(second, "write", "y", value=1)
    cluster.cut(voter, second)
    cluster.join(voter, first)
    cluster.ask(first, "write", "x", value=1)


def restart_between_two_requests(cluster: Simulation, a: str, b: str, c: str) -> None:
    _hold_back(cluster, c, a)
    cluster.cut(b, c)
    cluster.delay(a, b, 2)
    wait_for_line(cluster, f"{a} voted for {b}")
    cluster.delay(a, b, 0)
    wait_for_line(cluster, f"{b} became leader")
    cluster.kill(a)
    cluster.cut(a, b)
    cluster.join(a, c)
    cluster.start(a)
    cluster.run(0.11)
    cluster.resume(c)
    _write_through_both(cluster, a, b, c)


def reject_winner_between_two_requests(cluster: Simulation, a: str, b: str, c: str) -> None:
    cluster.kill(c)
    write_keys(cluster, a, 1)
    cluster.kill(a)
    cluster.cut(a, b)
    cluster.start(a, c)
    cluster.run(0.15)
    cluster.isolate(c)
    cluster.pause(c)
    assert cluster.run_until(lambda: all(cluster.machines[node].core.role == CANDIDATE for node in (a, b)))
    cluster.join(b, c)
    cluster.resume(c)
    wait_for_line(cluster, f"{c} following leader {b}")
    cluster.cut(b, c)
    cluster.join(a, c)
    _write_through_both(cluster, c, b, a)


def write_while_vote_travels(cluster: Simulation, a: str, b: str, c: str) -> None:
    cluster.cut(a, b)
    wait_for_line(cluster, f"{c} voted for {b}")
    cluster.cut(b, c)
    cluster.submit(a, "write", "x", value=1)
    cluster.run(0.02)
    cluster.kill(a)
    cluster.join(b, c)
    cluster.run(0.5)


def ask_voter_after_its_snapshot(cluster: Simulation, a: str, b: str, c: str) -> None:
    cluster.kill(c)
    write_keys(cluster, a, SNAPSHOT_ENTRIES - cluster.machines[a].core.storage.last_index)
    wait_for_line(cluster, f"{b} saved snapshot")
    cluster.kill(a)
    cluster.start(c)
    cluster.run(2)


def interrupt_repair_of_restarted_leader(cluster: Simulation, a: str, b: str, c: str) -> None:
    cluster.kill(c)
    cluster.ask(a, "write", "x", value=1)
    cluster.isolate(a)
    cluster.submit(a, "write", "y", value=1)
    cluster.run(0.01)
    cluster.kill(a)
    cluster.heal()
    cluster.start(c)
    wait_for_line(cluster, f"{b} became leader")
    cluster.kill(c)
    cluster.start(a)
    wait_for_line(cluster, f"{a} truncating")
    cluster.kill(b)
    cluster.start(c)
    cluster.run(3)


def reject_with_shorter_tail(cluster: Simulation, a: str, b: str, c: str) -> None:
    cluster.isolate(a)
    for number in range(3):
        cluster.submit(a, "write", "y", value=number)
    successor = cluster.wait_for_primary([b, c])
    cluster.kill(a)
    cluster.run(0.1)
    cluster.cut(b, c)
    for number in range(6):
        cluster.submit(successor, "write", f"k{number}", value=1)
    cluster.join(a, successor)
    cluster.run(0.01)
    cluster.start(a)
    wait_for_line(cluster, f"{a} following leader")
    cluster.run(0.003)
    cluster.kill(successor)
    cluster.heal()
    cluster.run(3)


def read_beside_lagging_voter(cluster: Simulation, a: str, b: str, c: str) -> None:
    cluster.kill(c)
    cluster.ask(a, "write", "x", value=1)
    cluster.kill(a)
    cluster.start(c)
    cluster.ask(cluster.wait_for_primary(), "read", "x")


def deliver_retry_and_old_answer_late(cluster: Simulation, a: str, b: str, c: str) -> None:
    _hold_back(cluster, c, a)
    cluster.delay(a, b, 0.35)
    cluster.submit(b, "read", "x")
    cluster.run(0.006)
    cluster.delay(b, a, 2)
    cluster.run(0.37)
    cluster.delay(a, b, 2)
    cluster.resume(c)
    cluster.ask(cluster.wait_for_primary([b, c]), "write", "x", value=1)
    cluster.submit(a, "read", "x")
    cluster.run(0.004)
    cluster.delay(b, a, 0)
    cluster.run(0.1)


def overwrite_between_two_forwards(cluster: Simulation, a: str, b: str, c: str) -> None:
    cluster.delay(b, a, 0.35)
    cluster.ask(b, "write", "x", value=1)
    cluster.ask(a, "write", "x", value=2)
    cluster.run(0.5)


PROOFS: dict[str, tuple[Script, int]] = {  # bug -> (script, seed)
    "vote-not-saved": (restart_between_two_requests, 0),
    "vote-cleared-within-term": (reject_winner_between_two_requests, 0),
    "ack-after-vote": (write_while_vote_travels, 0),
    "empty-log-votes-for-all": (ask_voter_after_its_snapshot, 2),
    "rollback-before-conflict": (interrupt_repair_of_restarted_leader, 0),
    "match-from-rejection": (reject_with_shorter_tail, 0),
    "read-before-noop": (read_beside_lagging_voter, 0),
    "retried-read-confirms-others": (deliver_retry_and_old_answer_late, 0),
    "forward-repeated": (overwrite_between_two_forwards, 0),
}
