"""Turns a trial into the rows of a sequence diagram: its requests, messages, answers and faults in time order."""

from __future__ import annotations

import re
from typing import Literal, NamedTuple

from splitbrain.harness.store.trials import Message, Request, TrialRecord

Kind = Literal["request", "answer", "lost", "held", "released", "duplicate", "crash"]
MAX_ROWS = 60
MAX_LIFELINES = 24
UNNAMED_SERVICE = "application"  # where a step that is a Python function goes
HELD_FOR = re.compile(r"held for (\d+\.\d+) s")


class Row(NamedTuple):
    """An arrow between two lifelines; a crash has the same one at both ends.

    answer  an answer that came back before anything else happened, which needs no row of its own
    fault   what the fault did here, in capitals first
    """

    at_s: float
    kind: Kind
    source: str
    target: str
    text: str
    answer: str = ""
    fault: str = ""


class Sequence(NamedTuple):
    """A diagram. `lifelines` maps an id to its name, with the `do` steps first; `omitted` counts the rows that did not fit."""

    lifelines: dict[str, str]
    rows: list[Row]
    omitted: int


class Exchange(NamedTuple):
    """The rows of a message and its answer, as they would be without a fault.

    is_answered  whether the answer was seen; otherwise its row only says where and when it would be
    is_delivery  whether the message goes to the service that opened the connection, as from a broker to a consumer
    """

    sent: Row
    answer: Row
    is_answered: bool
    is_delivery: bool


def build_sequence(trial: TrialRecord) -> Sequence:
    """Return the diagram of a trial. Of a long one, keep the faults, the steps and the rows closest to a fault."""
    exchanges = [_list_request_rows(request) for request in trial.requests]
    exchanges += [_list_message_rows(message, trial) for message in trial.messages]
    rows = _interleave(exchanges)
    kept = _keep_most_relevant(rows)
    ends = dict.fromkeys(end for row in kept for end in (row.source, row.target))
    ids = sorted(ends, key=lambda end: not is_step(end))[:MAX_LIFELINES]
    kept = [row for row in kept if row.source in ids and row.target in ids]
    return Sequence({each: each.removeprefix("do.") for each in ids}, kept, len(rows) - len(kept))


def _interleave(exchanges: list[list[Row]]) -> list[Row]:
    """Return the rows of all exchanges in time order. An answer joins the row before it if that belongs to the same exchange."""
    numbered = sorted(((row, number) for number, rows in enumerate(exchanges) for row in rows), key=lambda each: each[0].at_s)
    rows: list[Row] = []
    previous = None
    for row, number in numbered:
        if row.kind == "answer" and number == previous:
            rows[-1] = rows[-1]._replace(answer=row.text)
        elif row.kind == "answer" and not is_step(row.target):  # far from its request, a bare `1` would say nothing
            rows.append(row._replace(text=f"{row.text} (to {exchanges[number][0].text})"))
        else:
            rows.append(row)
        previous = number
    return rows


def _keep_most_relevant(rows: list[Row]) -> list[Row]:
    """Return up to MAX_ROWS rows in their order: those of the steps, and those closest to a fault or, without one, to the start."""
    faults = [position for position, row in enumerate(rows) if row.fault][:MAX_ROWS] or [0]

    def rank(position: int) -> int:
        if is_step(rows[position].source) or is_step(rows[position].target):
            return 0
        return min(abs(position - fault) for fault in faults)

    chosen = sorted(range(len(rows)), key=rank)[:MAX_ROWS]
    return [rows[position] for position in sorted(chosen)]


def is_step(lifeline: str) -> bool:
    """Return True for the id of a `do` step. Its prefix keeps it apart from a service of the same name."""
    return lifeline.startswith("do.")


def _list_request_rows(request: Request) -> list[Row]:
    step = f"do.{request.step}"
    service = request.service or UNNAMED_SERVICE
    answer = f"{request.answer} ({request.outcome})" if request.answer else request.outcome
    return [Row(request.at_s, "request", step, service, request.text), Row(request.answered_s, "answer", service, step, answer)]


def _list_message_rows(message: Message, trial: TrialRecord) -> list[Row]:
    """Return the rows of a message between two services, of its answer, and of its fault."""
    exchange = _make_exchange(message)
    if message.fault == "race":
        return _list_held_rows(exchange, _measure_hold(message, trial))
    rows = _list_lost_rows(message, exchange) or _list_arrived_rows(message, exchange)
    if message.fault.startswith("crash"):
        service = message.point.sender
        at_s = message.at_s if exchange.is_delivery else exchange.answer.at_s
        rows.append(Row(at_s, "crash", service, service, "", fault=f"CRASH: {service} is killed and restarted"))
    return rows


def _make_exchange(message: Message) -> Exchange:
    point = message.point
    is_delivery = point.on == "answer"
    source, target = (point.receiver, point.sender) if is_delivery else (point.sender, point.receiver)
    sent = Row(message.at_s, "request", source, target, point.name)
    answered_s = max(message.at_s, message.answered_s or message.at_s)
    answer = Row(answered_s, "answer", target, source, message.answer or "answer")
    return Exchange(sent, answer, is_answered=message.answered_s is not None and not is_delivery, is_delivery=is_delivery)


def _list_held_rows(exchange: Exchange, held_s: float) -> list[Row]:
    """Return the rows of a message that was held for a race."""
    sent = exchange.sent
    held = sent._replace(kind="held", fault=f"HELD for {held_s:.2f} s" if held_s else "HELD")
    released = sent._replace(kind="released", at_s=sent.at_s + held_s, fault="RELEASED")
    if not exchange.is_answered:
        return [held, released]
    # The recorded hold is rounded, and must not end after the answer.
    return [held, released._replace(at_s=min(released.at_s, exchange.answer.at_s)), exchange.answer]


def _list_lost_rows(message: Message, exchange: Exchange) -> list[Row]:
    """Return the row of a message that its fault kept from being handled, or [] if it was handled."""
    fault = message.fault
    sent = exchange.sent
    # A delivery travels as an answer.
    if fault in ("lost-request", "crash-before") or (fault == "lost-answer" and exchange.is_delivery):
        return [sent._replace(kind="lost", fault=f"LOST: it never reached {sent.target}")]
    if fault == "crash-after" and exchange.is_delivery:
        return [sent._replace(kind="lost", fault=f"SENT, but {sent.target} never handles it")]
    # A broker delivers a message again if its acknowledgement is lost.
    if fault == "duplicate" and "acknowledges" in message.traits:
        return [sent._replace(kind="lost", fault="LOST, to cause a duplicate delivery")]
    return []


def _list_arrived_rows(message: Message, exchange: Exchange) -> list[Row]:
    """Return the rows of a message that reached its receiver, and of its answer."""
    fault = message.fault
    sent = exchange.sent
    answers = [exchange.answer] if exchange.is_answered else []
    if message.stale and message.stale.is_proved:
        return [sent._replace(fault="STALE: it gets another answer if the other request runs first"), *answers]
    if fault == "duplicate":
        return [sent, sent._replace(kind="duplicate", fault="DUPLICATE"), *answers]
    if fault == "lost-answer" or (fault == "crash-after" and exchange.is_answered):
        return [sent, exchange.answer._replace(kind="lost", fault=f"ANSWER LOST: it never reached {sent.source}")]
    return [sent, *answers]


def _measure_hold(message: Message, trial: TrialRecord) -> float:
    """Return how long a message was held, or 0 if that was not recorded."""
    injection = next((each for each in trial.injections if each.fault == message.fault and each.point.name == message.point.name), None)
    if injection is not None and (match := HELD_FOR.search(injection.evidence)):
        return float(match[1])
    return max(0.0, (message.answered_s or message.at_s) - message.at_s)
