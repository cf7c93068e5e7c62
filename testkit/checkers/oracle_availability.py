"""Finds outages by brute force: it decides for every 10 ms of a run, from the definition, whether that moment counts as down."""

import statistics
from random import Random

from splitbrain.checkers.availability.outages import Service
from splitbrain.checkers.availability.requests import Requests
from splitbrain.checkers.availability.run import Run
from splitbrain.harness.core.events.run import Stalled
from testkit.checkers.histories_availability import ANSWER_NO, HANG, NODES, OUTCOMES, REFUSE, TICK, SimulatedRun, to_ns

KILL_S = (2, 5)  # of n1


def list_outages(history, events, f):
    """Return the moments of each outage of the operation `f`."""
    every_call = [call for call in history.calls() if call.invoke.f == f]
    successes = sorted((call for call in every_call if call.outcome == "ok"), key=lambda call: call.completion.index)
    if not successes:
        return []
    first_fault = min(op.time for op in history.ops if not op.is_client)
    latencies = [done.time - invoke.time for invoke, done in successes if done.time < first_fault]
    shortest = max(250_000_000, 3 * statistics.median(latencies or [0]))
    outages = []
    for before, after in zip([None, *successes], [*successes, None]):
        start = before.completion.time if before else every_call[0].invoke.time
        end = after.completion.time if after else max(done.time for _, done in every_call)
        if before is None and end <= first_fault:
            continue
        answers = [call for call in every_call if is_negative(call) and start < call.completion.time <= end]
        answers.sort(key=lambda call: call.completion.index)
        edges = [start, *(call.completion.time for call in answers), end]
        for last_answer, next_answer, since, until in zip([before, *answers], [*answers, after], edges, edges[1:]):
            if until - since < shortest:
                continue
            around = [call for call in every_call if call.completion.time > since and call.invoke.time <= until]
            answering = {call.invoke.node for call in (last_answer, next_answer) if call}
            has_failure = any(call.invoke.node in answering and call.outcome != "ok" and not is_negative(call) for call in around)
            if not has_failure and has_slow_neighbours(successes, since, until):
                continue
            signs = list_signs_of_failure(history, last_answer, around, until - shortest) if last_answer else [since]
            first = max(since, min(signs, default=until))
            moments = [moment for moment in range(first, until, TICK) if is_observed(moment, around, events)]
            if len(moments) * TICK >= shortest:
                outages.append(moments)
    return outages


def has_slow_neighbours(successes, since, until):
    length = until - since
    earlier = [done.time - invoke.time for invoke, done in successes if since - 2 * length < done.time <= since]
    later = [done.time - invoke.time for invoke, done in successes if until <= invoke.time and done.time <= until + 2 * length]
    return any(length < 3 * statistics.median(latencies) for latencies in (earlier, later) if latencies)


def is_negative(call):
    return call.completion.error == OUTCOMES[ANSWER_NO][1]


def list_signs_of_failure(history, last_answer, around, late):
    """Return the times at which the node of the last answer showed that it had stopped serving."""
    node, since = last_answer.invoke.node, last_answer.completion.time
    signs = [invoke.time for invoke, _ in around if invoke.node == node and invoke.index > last_answer.invoke.index]
    own = [call for call in history.calls() if call.invoke.node == node]
    start, end = map(to_ns, KILL_S)
    if node == "n1" and since < end and not any(done.type == "ok" and start < invoke.time and done.time < end for invoke, done in own):
        signs.append(start)
    if last_answer.invoke.f == "write":
        reads = [call for call in own if call.invoke.f == "read" and since <= call.invoke.time < late and not is_negative(call)]
        for position, read in enumerate(reads):
            if not any(done.type == "ok" and done.time < late for _, done in reads[position:]):
                signs.append(read.invoke.time)
    return signs


def is_observed(moment, calls, events):
    if any(stall.since <= moment < stall.time for stall in events.select(Stalled)):
        return False
    begun = [call for call in calls if call.invoke.time <= moment]
    if any(done.time > moment for _, done in begun):
        return True
    coming = [invoke.time for invoke, _ in calls if invoke.time > moment]
    return bool(begun and coming) and min(coming) - max(done.time for _, done in begun) <= 1_000_000_000


def draw_run(seed):
    """Return a run with random troubles on random nodes, stalls, and a time without load."""
    rng = Random(seed)

    def draw_span():
        start = rng.uniform(0, 11)
        return start, start + rng.expovariate(0.5)

    troubles = [(draw_span(), rng.sample(NODES, rng.choice([1, 2, 3, 3])), rng.choice([REFUSE, HANG, ANSWER_NO, 0.7])) for _ in range(4)]
    idle_from, idle_to = draw_span()
    run = SimulatedRun(12).inject("kill", *KILL_S, nodes=["n1"])
    for start, end in (draw_span() for _ in range(rng.randrange(3))):
        run.emit(end, "stalled", since=to_ns(start))
    return run.add_load(
        lambda at, node, f, value: next((what for (start, end), nodes, what in troubles if start <= at < end and node in nodes), None),
        rate=rng.choice([2, 5, 20]),
        make=lambda number: (rng.choice(["read", "write"]), number),
        seed=seed,
        is_idle=lambda at: idle_from <= at < idle_to,
    )


def compare_with_oracle(seed):
    """Assert that the checker finds exactly the oracle's moments in a random run, and return the number of outages."""
    history, context = draw_run(seed).finish()
    count = 0
    for f in ("write", "read"):
        service = Service(f"{f}s", Requests(history, {"read"}), Run(history, context).observation)
        found = [[moment for span in outage.down for moment in range(*span, TICK)] for outage in service.find_outages()]
        assert found == list_outages(history, context.log, f), f"seed {seed}, {f}"
        count += len(found)
    return count
