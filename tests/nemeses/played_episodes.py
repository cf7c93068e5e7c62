"""Plays episodes against a model of a system, in virtual time."""

import asyncio
import time

from splitbrain.harness.core.generators import any_of, clients, cycle, delay, time_limit
from splitbrain.harness.core.nemesis.schedule import EpisodeStage
from splitbrain.harness.core.op import INVOKE
from splitbrain.harness.run.workers.interpreter import Interpreter
from splitbrain.harness.store.journal import Journal
from testkit import virtual_time
from testkit.harness.stored_events import to_pair
from tests.nemeses.schedule_drivers import S

HEALTHY_S = 2


def play(tmp_path, made, system, measures=False, has_absent_nodes=lambda: False):
    """Return the nemesis's invocations as (seconds of the fault phase, fault, episode), the episodes' events, and their summary."""

    async def work():
        origin, ops, events = time.monotonic_ns(), [], []
        start, end = HEALTHY_S * S, round((HEALTHY_S + made.time_limit_s) * S)

        def now():
            return time.monotonic_ns() - origin

        def observe(op):
            ops.append(op)
            player.observe(op)

        def announce():
            interpreter.notify("primary-changed")
            player.note_new_primary()

        workers = dict.fromkeys([0, *made.threads()], system)
        interpreter = Interpreter(workers, Journal(tmp_path / "history.jsonl", {}), clock=now, op_timeout_s=2.0, observe=observe)
        system.on_new_primary = announce
        stage = EpisodeStage(
            start,
            end,
            now,
            interpreter.notify,
            lambda event: events.append(to_pair(event)[1]),
            {"read"},
            measures,
            has_deposed_primary=lambda: time.monotonic() < system.deposed_until,
            has_absent_nodes=has_absent_nodes,
        )
        player = made.make_player(stage)
        playing = asyncio.create_task(player.play())
        load = clients(time_limit(end / S, delay(0.02, cycle([{"f": "write", "value": 1}, {"f": "read"}]))))
        await interpreter.run(any_of(load, made.generator(start, end)), end / S + 5, tune_gc=False)
        await playing
        interpreter.journal.close()
        faults = [((op.time - start) / S, op.f, op.value.get("episode")) for op in ops if op.type == INVOKE and not op.is_client]
        return faults, events, to_pair(player.summarize(made.left_out_episodes))[1]

    return virtual_time.run(work)
