"""Records requests to a simulated application, and tests them: a whole campaign takes a fraction of a second."""

import asyncio
import copy
import time

import msgspec

from splitbrain.harness.apps.recording import campaign, replaying
from splitbrain.harness.apps.recording.recorded import RecordedRequest, Recording
from splitbrain.harness.apps.recording.request_data import note_answer, note_request
from splitbrain.harness.apps.recording.sending import describe_answer
from splitbrain.harness.apps.scenarios import observer
from splitbrain.harness.apps.scenarios.campaign import Settings
from splitbrain.harness.apps.scenarios.scenario import Suite
from splitbrain.harness.apps.scenarios.stored_log import mask_log
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.store.trials import FROM_TESTS, Recorded, TrialLog, TrialRecord
from tests.harness.apps.simulated_application import MAX_RUN_S, OUTCOMES, Clock, SimulatedApplication, replace_threads

RECORDED_WAIT_S = 2.5
LOST_UPDATE = "race: accounts (balance changed less) in POST /pay"  # the finding in `pay_carelessly`


def list_names(results):
    return [each.witness["names"][0] for each in results.anomalies]


def count_rows(app, table, **values):
    return sum(name == table and values.items() <= row.items() for (name, _), row in app.db.rows.items())


async def pay_carelessly(app, body):
    balance = await app.query("SELECT accounts", lambda: app.account["balance"])
    await app.query("UPDATE accounts", lambda: app.account.update(balance=balance - 1))
    return "/thanks/"


class SimulatedState:
    """Saves and restores a `Database`."""

    def __init__(self, db):
        self.db, self.saved, self.unrestored, self.restores = db, [], {}, 0

    def save(self):
        self.saved.append(copy.deepcopy(self.db.rows))
        return len(self.saved) - 1

    def restore(self, checkpoint):
        self.db.rows, self.restores = copy.deepcopy(self.saved[checkpoint]), self.restores + 1
        self.db.take_changes()

    def block_writes(self, store, seconds):
        raise OSError("a simulated store has no lock")

    def explain_unrestorable(self, first, last):
        return ""


class RecordedApplication(SimulatedApplication):
    """The request `NAME BODY` calls `handlers[NAME](application, BODY)`. At first there is the account 1."""

    def __init__(self, **handlers):
        super().__init__(**handlers)
        self.db.add("accounts", balance=10, password="old secret", nickname="ann")
        self.db.take_changes()
        self.state = SimulatedState(self.db)

    @property
    def account(self):
        return self.db.rows.get(("accounts", 1))

    async def query(self, name, apply=lambda: None, route="api db"):
        return await self.send(route, name, {"key": ""}, apply)

    async def call(self, do, /, **fields):
        if do == "begin":
            self._counts.clear()
        return await super().call(do, **fields | {"values": [""]})

    async def _answer(self, request, _application=None):
        try:
            answer = await self.handlers[request.target[1:]](self, request.data.decode())
        except ConnectionError:
            answer = 500
        status, headers = (302, {"Location": answer}) if isinstance(answer, str) else (answer, {})
        return Answer(OUTCOMES[status // 100], str(status), None, status, headers=headers)

    async def _record(self, replay, lines):
        recording, runner = Recording(), replay._runner
        for number, (name, _, body) in enumerate(line.partition(" ") for line in lines):
            request = RecordedRequest(number, "api", 80, "POST", f"/{name}", f"POST /{name}", body.encode(), [(b":path", name.encode())])
            request.is_http2 = True  # its data is only the body
            request.before, trial = self.state.save(), observer.OpenTrial(None, None, TrialRecord(0, "", "", []), [])
            await runner._begin(trial, [])
            request.answer = await self._answer(request)
            request.shape, request.duration_s = describe_answer(request.answer), round(time.monotonic() - trial.begun, 4)
            await replay.tracker.update(request.ledger)
            request.ledger.arrivals.clear()
            await asyncio.sleep(RECORDED_WAIT_S)
            await replay.tracker.update(request.ledger)
            await runner._collect(trial)
            request.messages, request.late, request.is_refused = trial.record.messages, request.ledger.arrivals, not request.ledger.rows
            request.late_s = max([0.0, *(each.at_s - request.duration_s for each in request.messages)])
            note_request(replay.names, request)
            note_answer(replay.names, request)
            recording.requests.append(request)
        return recording

    def test(self, monkeypatch, *lines, accept=(), only="", after_recording=lambda: None, **settings):
        """Record these requests and test them, and return the results. `log` has the trials, and `seconds` is how long they took."""
        clock, self.log = Clock(), TrialLog(FROM_TESTS, ["--compose", "shop"], recorded=Recorded(only=only))

        async def run_campaign():
            replay = campaign.ReplayCampaign(
                Suite([]), self, Settings(**settings), self.log, self.said.append, lambda *_: None, self.state, dict(accept)
            )
            replay.tracker.watch(Opened([self.db], {}))
            replay.recording, begun = await self._record(replay, lines), clock.now
            after_recording()
            async with asyncio.timeout(MAX_RUN_S):
                await replay.run()
            self.live_log, self.log = self.log, mask_log(self.log, replay.names)
            self.seconds = clock.now - begun

        with monkeypatch.context() as patch:
            patch.setenv("SPLITBRAIN_SLOWDOWN", "1")
            patch.setattr(time, "monotonic", lambda: clock.now)
            patch.setattr(replaying, "send_again", self._answer)
            replace_threads(patch)
            with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner:
                runner.run(run_campaign())
        return check_trials(msgspec.json.decode(msgspec.json.encode(self.log), type=TrialLog), "run")
