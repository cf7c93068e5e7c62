"""A run with one crash: what a sweep does to confirm a finding, and a user to repeat it. It is stored and checked like any other run."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.faults import ConditionsDeclared
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import RunLost
from splitbrain.harness.core.op import FAIL, INVOKE, NEMESIS, OK
from splitbrain.harness.core.records.conditions import DeclaredConditions
from splitbrain.harness.core.secrets.masking import mask_json
from splitbrain.harness.store.crashes import CRASHED_ARCHIVE, SCENE_FILE, read_crash
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.sweeps.crashes.runner import FEW_OPS, CrashRunner


async def run_single_crash(runner: CrashRunner) -> None:
    """Carry out the plan's crash, and end with the heal and the final reads that the checkers of a run expect."""
    crash = read_crash(runner.setup.plan.crash)
    events = runner.events
    events.emit(ConditionsDeclared(DeclaredConditions([])))
    await runner.check_faults(crash.faults, crash.faults)
    runner.open_session(runner.folder / "history.jsonl")
    session = runner.session
    runner.archive = runner.folder / CRASHED_ARCHIVE
    try:
        await (runner.wipe() if crash.during == "first start" else runner.sync_disks())
        events.phase("healthy")
        events.phase("fault")
        outcome = await runner.try_crash(crash)
        if crash.fault and outcome.has_passed:  # damage may show only at a later restart, where a sweep has its next crash
            await session.load(FEW_OPS)
            await runner.check_again(outcome)
        replace_file(runner.folder / SCENE_FILE, mask_json(msgspec.json.encode(runner.scene).decode()))
        if outcome.results is not None and outcome.results.valid is True:
            runner.archive.unlink(missing_ok=True)
        if outcome.missed:
            events.emit(RunLost(f"{crash.describe()} was not tested: {outcome.missed.text()}"))
        elif outcome.unwritable:
            events.emit(RunLost(outcome.unwritable))
        events.phase("heal")
        down = [encode_event(event) for event in events.log.select(NotRecovered)]
        session.record(NEMESIS, INVOKE, "heal", {"of": "all"})
        left = await runner.plane.traces()
        evidence = {"healed": not left, "left": left, "ours": left, "tokens": {}}
        session.record(NEMESIS, FAIL if left else OK, "heal", {"of": "all", "evidence": evidence, "not_recovered": down}, "; ".join(left))
        events.phase("final")
        if not down:
            await runner.read()
    finally:
        await session.close()
