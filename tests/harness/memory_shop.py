"""A shop in memory, whose rows go through the tracker and the comparison of effects."""

import asyncio
import copy
import itertools
import random
import time
import uuid

import msgspec

from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker, Ledger
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.store.trials import Change, Injection, Observation, Point, Request, ScenarioRecord, TrialLog, TrialRecord

OUTCOMES = {2: "ok", 4: "refused", 5: "unsure"}


class Database:
    """An observed database in memory, which finds its changes by brute force."""

    service = "db"

    def __init__(self):
        self.rows, self._last, self._ids, self.unseen, self.views = {}, {}, itertools.count(1), {}, set()

    def add(self, table, **values):
        row = {"id": next(self._ids), "created": time.time(), **values}
        self.rows[table, row["id"]] = row
        return row

    def take_changes(self):
        last, self._last = self._last, copy.deepcopy(self.rows)
        keys = [key for key in {**last, **self._last} if last.get(key) != self._last.get(key)]
        return [RowChange(table, (key,), last.get((table, key)), self._last.get((table, key))) for table, key in keys]

    def close(self):
        pass

    def describe_table(self, table):
        return Table(("id",))


class Shop:
    """Builds the log of a scenario. `act(shop, step)` is a step without a fault, and returns its status."""

    def __init__(self, act, steps="ab", texts=None, **fields):
        self.db, self.log, self.act, self.texts = Database(), TrialLog("shop.toml", []), act, texts or {}
        self.log.scenarios = [ScenarioRecord("s", list(steps), fields.pop("rules", {}), 10, has_effects=True, **fields)]
        self.tracker = ChangeTracker(self.log)
        self.tracker.watch(Opened([self.db], {}))
        self.shared = self.db.add("products", stock=1000)
        for order in ["", *(each for step in steps for each in (step, step)), *{1: [], 2: ["ab", "ba"]}.get(len(steps), [steps])]:
            self.run(lambda shop, order=order: {step: act(shop, step) for step in order})

    def run(self, act, fault="", **fields):
        ledger, self.sent, self.unique = Ledger(), [], f"sb{random.randrange(16**6):06x}0000"
        self.update(None)
        self.tracker.claim(ledger, [self.unique])
        for ledger.given in ("a", "b"):
            setattr(self, ledger.given, self.db.add("users", email=f"{ledger.given}{self.unique}@example.com"))
            self.update(ledger)
        ledger.given, self.wallet = "wallet", self.db.add("wallets", balance=10, status="open", owner_id=None, version=1)
        self.update(ledger)
        ledger.given = None
        statuses = act(self)
        self.update(ledger)
        trial = TrialRecord(len(self.log.trials) + 1, "s", f"s.{fault}", list(statuses), **fields)
        for step, status in statuses.items():
            text = self.texts.get(step, "POST /wallets/{wallet.id}/pay")
            trial.requests.append(Request(step, text, "api", OUTCOMES[status // 100], str(status), 0, 0, str(status)))
        trial.injections = [Injection(fault, Point("api", "db", "COMMIT"), 0.1, "api_1", "verified")] if fault else []
        trial.deadline = Observation(10, {}, changes=[*self.tracker.list_changes(ledger), *self.sent])
        self.log.trials.append(trial)
        return trial

    def update(self, ledger):
        asyncio.run(self.tracker.update(ledger))

    def send(self, name="POST /charges", delivery_id=""):
        self.sent.append(Change("mock", name, "send", delivery_id=delivery_id))

    def judge(self, act, fault="lost-answer"):
        """Return the verdict with this trial and its repeat, and the names of its findings and warnings."""
        self.run(act, fault, repeats=self.run(act, fault).number)
        self.results = check_trials(msgspec.json.decode(msgspec.json.encode(self.log), type=TrialLog), "run")
        warnings = [each["witness"]["rule"] for each in self.results.checkers["scenarios"]["facts"]["warnings"]]
        return self.results.valid, [each.witness["rule"] for each in self.results.anomalies], warnings


def pay(shop, step, *, amount=1, orders=1, charges=1, status="paid", audit=1, answer=201):
    shop.wallet["balance"] -= amount
    for _ in range(orders):
        shop.db.add("orders", wallet_id=shop.wallet["id"], status=status, number=len(shop.db.rows), key=str(uuid.uuid4()), total=1)
    for _ in range(audit):
        shop.db.add("audit_logs", wallet_id=shop.wallet["id"])
    for _ in range(charges):
        shop.send()
    return answer


NOTHING = {"amount": 0, "orders": 0, "charges": 0, "audit": 0}
