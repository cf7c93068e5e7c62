"""Picks the messages of a trial that are effects in themselves: mail, calls to a mock, and jobs.

A write to a database is not among them, since its rows are observed. Nor is a call to a service that calls others in turn,
unless it only calls the application's entrance, as a mock does with its webhooks.
"""

from __future__ import annotations

from collections.abc import Collection

from splitbrain.harness.apps.verdict.patterns import count_deliveries
from splitbrain.harness.store.trials import Change, Message, TrialRecord


class SendFilter:
    """Learns each service's role from the messages of a run. `stores` are the services whose data is observed."""

    def __init__(self, proxies: Collection[str], stores: Collection[str]) -> None:
        self._proxies = proxies
        self._stores = stores
        self._routes: set[tuple[str, str]] = set()
        self._brokers: set[str] = set()  # those from which a service of the project takes jobs

    def note(self, message: Message) -> None:
        """Learn from a message of any trial."""
        self._routes.add((message.point.sender, message.point.receiver))
        if message.point.on == "answer":
            self._brokers.add(message.point.receiver)

    def list_sends(self, trial: TrialRecord) -> list[Change]:
        """Return a change for each time that such a message reached its receiver."""
        entrances = {each.service for each in trial.requests}
        entrances |= {receiver for sender, receiver in self._routes if sender in entrances and sender in self._proxies}
        callers = entrances | {sender for sender, receiver in self._routes if receiver not in entrances}
        return [
            Change(
                each.point.receiver,
                each.point.name,
                "send",
                is_temporary=each.point.receiver in self._brokers,
                delivery_id=each.delivery_id,
            )
            for each in trial.messages
            if each.point.receiver not in callers and self._is_effect(each)
            for _ in range(count_deliveries(each))
        ]

    def _is_effect(self, message: Message) -> bool:
        point = message.point
        if point.on != "request" or point.sender in self._proxies:
            return False
        if "publish" in message.meanings:  # what stays in an observed queue is a row there
            return point.receiver not in self._stores or point.receiver in self._brokers
        return "write" in message.meanings and point.receiver not in self._stores and set(message.writes) <= {"*"}
