"""Builds the trials and the log of a scenario that deposits into a wallet, and traces of messages from lines of text."""

from splitbrain.harness.store.trials import Injection, Message, Observation, Point, Request, ScenarioRecord, TrialLog, TrialRecord

RULE = "every deposit counts once"
COMMIT = Point("api", "db", "COMMIT (UPDATE wallets)")


def make_trial(outcomes, balance, fault="", broken=False, **fields):
    seen = {"now": {"balance": balance, "id": id(outcomes), "note": "at 2026-01-02T03:04:05Z"}}
    trial = TrialRecord(0, "wallet", f"wallet.{fault}", list(outcomes), **fields)
    trial.requests = [Request(step, "POST /deposits", "api", outcome, "200 OK", 0, 0) for step, outcome in outcomes.items()]
    trial.injections = [Injection(fault, COMMIT, 0.1, "api_1", "verified")] if fault else []
    trial.deadline = Observation(10, seen, {RULE: f"now.balance = {balance}"} if broken else {})
    return trial


def make_log(*trials, rules=None, **fields):
    orders = [{}, {"a": "ok"}, {"a": "ok"}, {"b": "ok"}, {"a": "ok", "b": "ok"}, {"b": "ok", "a": "ok"}]
    log = TrialLog("shop.toml", ["--compose", "shop"], **fields)
    log.scenarios = [ScenarioRecord("wallet", ["a", "b"], {RULE: "now.balance >= ok"} if rules is None else rules, 10)]
    log.trials = [*(make_trial(order, len(order)) for order in orders), *trials]
    for number, trial in enumerate(log.trials, 1):
        trial.number = number
    return log


def parse_trace(*lines):
    """Build messages from lines such as `api db COMMIT ! lost-answer`; `!` marks an effect, and `<` a delivery."""
    messages = []
    for at_s, line in enumerate(lines):
        sender, receiver, name, *marks = line.split()
        point = Point(sender, receiver, name, "answer" if "<" in marks else "request")
        messages.append(Message(point, at_s, traits=["effect"] * ("!" in marks), fault=next((each for each in marks if len(each) > 1), "")))
    return messages


ORDER = ["api db COMMIT !", "api redis LPUSH !", "worker redis BRPOP < !", "worker pay POST !"]
