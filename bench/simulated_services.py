"""Simulated systems for the checkers with rules of their own (bench/realistic_histories.py runs them)."""

from __future__ import annotations

import random
from collections import defaultdict, deque
from collections.abc import Iterable
from typing import Any

from realistic_histories import NODES, REFUSED, TRUTHFUL, Request, System, WithExt
from simulated_objects import Numbering


class Bank(System):
    """The false answer has one unit too many."""

    def __init__(self) -> None:
        self.balances = {f"account-{number}": 100 for number in range(8)}

    def draw(self, rng: random.Random, process: int) -> Request:
        if rng.random() < 0.5:
            return "read", None
        payer, payee = rng.sample(list(self.balances), 2)
        return "transfer", {"from": payer, "to": payee, "amount": rng.randint(1, 20)}

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "read":
            return dict(self.balances)
        if self.balances[value["from"]] < value["amount"]:
            return REFUSED
        self.balances[value["from"]] -= value["amount"]
        self.balances[value["to"]] += value["amount"]
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer | {"account-0": answer["account-0"] + 1} if f == "read" else TRUTHFUL


class Rows(Numbering):
    """A growing set, which the share `reads` of the operations reads whole. The false answer lacks its oldest elements."""

    def __init__(self, add: str, reads: float) -> None:
        self.add, self.reads, self.elements = add, reads, list[int]()

    def draw(self, rng: random.Random, process: int) -> Request:
        return ("read", None) if rng.random() < self.reads else (self.add, self.draw_number())

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "read":
            return list(self.elements)
        self.elements.append(value)
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer[3:] if f == "read" and len(answer) > 20 else TRUTHFUL

    def list_final_requests(self) -> Iterable[Request]:
        return [("read", None)] * NODES


class Chains(System):
    """Each process writes and reads a register of its own, and then takes the next. The false answer is the previous value."""

    failures = 0.0

    def __init__(self) -> None:
        self.steps, self.store = defaultdict[int, int](int), dict[str, int]()

    def draw(self, rng: random.Random, process: int) -> Request:
        chain, step = divmod(self.steps[process], 5)
        self.steps[process] += 1
        f, value = (("read-init", None), ("write", 1), ("read", None), ("write", 2), ("read", None))[step]
        return f, {"key": f"chain-{process}-{chain}", "value": value}

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "write":
            self.store[value["key"]] = value["value"]
        return value | {"value": self.store.get(value["key"], 0)}

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer | {"value": 1} if f == "read" and answer["value"] == 2 else TRUTHFUL


class Echo(Numbering):
    """The false answer is cut short."""

    def draw(self, rng: random.Random, process: int) -> Request:
        return "echo", f"message {self.draw_number()}"

    def apply(self, f: str, value: Any, process: int) -> Any:
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer[:-1]


class Sequence(Numbering):
    """A number that each operation but `read` raises. The false answer is an old number."""

    def __init__(self, *functions: str) -> None:
        self.functions = functions

    def draw(self, rng: random.Random, process: int) -> Request:
        return rng.choice(self.functions), None

    def apply(self, f: str, value: Any, process: int) -> Any:
        return self.last_number if f == "read" else self.draw_number()

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer - 500


class Forks(Numbering):
    """Groups of two keys, each written once. Two false answers in a row see one write each."""

    def __init__(self) -> None:
        self.store, self.forked = set[int](), -1

    def draw(self, rng: random.Random, process: int) -> Request:
        if rng.random() < 0.3:
            return "txn", [["w", self.draw_number() + 1, 1]]
        first = max(0, self.last_number - rng.randrange(20)) // 2 * 2
        return "txn", [["r", first, None], ["r", first + 1, None]]

    def apply(self, f: str, value: Any, process: int) -> Any:
        if value[0][0] == "w":
            self.store.add(value[0][1])
        answer = [[action, key, 1 if key in self.store else None] for action, key, _ in value]
        if [mop[2] for mop in answer] == [1, None]:
            self.forked = value[0][1]
        return answer

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        if [mop[1:] for mop in answer] == [[self.forked, 1], [self.forked + 1, 1]]:
            return [["r", self.forked, None], answer[1]]
        return TRUTHFUL


class Claims(Numbering):
    """Two inserts compete for each key. The false answer lets the second succeed too."""

    def __init__(self) -> None:
        self.taken: set[int] = set()

    def draw(self, rng: random.Random, process: int) -> Request:
        number = self.draw_number()
        return "insert", {"key": number // 2, "value": [number, None] if number % 2 else [None, number]}

    def apply(self, f: str, value: Any, process: int) -> Any:
        if value["key"] in self.taken:
            return REFUSED
        self.taken.add(value["key"])
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return TRUTHFUL

    def falsify_refusal(self, f: str, value: Any) -> Any:
        return value


class Jobs(Numbering):
    """A queue whose final drain also has the jobs of the clients that gave up. The false answer is a job that nobody sent."""

    def __init__(self) -> None:
        self.jobs, self.unacknowledged = deque[int](), dict[int, int]()

    def draw(self, rng: random.Random, process: int) -> Request:
        self.unacknowledged.pop(process, None)
        return ("enqueue", self.draw_number()) if rng.random() < 0.52 else ("dequeue", None)

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "enqueue":
            self.jobs.append(value)
            return value
        if f == "drain":
            return [*self.unacknowledged.values(), *self.jobs]
        if self.jobs:
            value = self.unacknowledged[process] = self.jobs.popleft()
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return -answer if f == "dequeue" and answer else TRUTHFUL

    def list_final_requests(self) -> Iterable[Request]:
        return [("drain", None)]


class Replicas(Numbering):
    """Each node dumps its data at the end. In the false answers, each has a key of its own."""

    def __init__(self) -> None:
        self.store: dict[str, int] = {}

    def draw(self, rng: random.Random, process: int) -> Request:
        number = self.draw_number()
        return "write", {"key": f"key-{number // 20 + rng.randrange(5)}", "value": number}

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "dump":
            return self.store
        self.store[value["key"]] = value["value"]
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer | {f"stray-{process}": 1} if f == "dump" else TRUTHFUL

    def list_final_requests(self) -> Iterable[Request]:
        return [("dump", None)] * NODES


class Shop(Numbering):
    """Offers of twenty units, one after the other. The false answer sells the first unit again."""

    def __init__(self) -> None:
        self.orders: dict[str, dict[str, dict[str, Any]]] = {}

    def draw(self, rng: random.Random, process: int) -> Request:
        group, step = divmod(self.draw_number() - 1, 30)
        if step == 0:
            return "offer", {"offer": f"offer-{group}", "units": 20, "lasts": 60}
        offer = f"offer-{max(0, group - 1)}"
        return ("read", {"offers": [offer]}) if rng.random() < 0.1 else ("order", {"offer": offer, "order": str(self.last_number)})

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "offer":
            self.orders[value["offer"]] = {}
            return value
        if f == "read":
            return value | {"orders": {offer: dict(self.orders[offer]) if offer in self.orders else None for offer in value["offers"]}}
        orders = self.orders.get(value["offer"])
        if orders is None or len(orders) == 20:
            return REFUSED
        orders[value["order"]] = {"unit": len(orders), "text": None}
        return value | {"unit": len(orders) - 1}

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer | {"unit": 0} if f == "order" and answer["unit"] > 10 else TRUTHFUL


class Watched(Numbering):
    """A store whose watches ask for the latest revisions. The false answer skips one."""

    def __init__(self) -> None:
        self.events: list[dict[str, Any]] = []

    def draw(self, rng: random.Random, process: int) -> Request:
        if rng.random() < 0.02:
            return "watch", {"from": max(0, len(self.events) - 50)}
        return "put", {"key": f"key-{rng.randrange(10)}", "value": self.draw_number()}

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "watch":
            return self.events[value["from"] : value["from"] + 60]
        self.events.append({"revision": len(self.events) + 1, "kind": "put", **value})
        return WithExt(value, {"revision": len(self.events)})

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer[:10] + answer[20:] if f == "watch" and len(answer) > 30 else TRUTHFUL


class Topics(Numbering):
    """Kafka's logs, one after the other. Each process polls the latest ones from where it stopped. The false answer skips records."""

    def __init__(self) -> None:
        self.logs, self.positions = defaultdict[str, list[list[int]]](list), dict[tuple[int, str], int]()
        self.is_final = False

    def draw(self, rng: random.Random, process: int) -> Request:
        if rng.random() < 0.5:
            return "poll", [["poll"]]
        number = self.draw_number()
        return "send", [["send", f"topic-{number // 500}-{rng.randrange(4)}", number]]

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "send":
            _, topic, number = value[0]
            self.logs[topic].append(record := [len(self.logs[topic]), number])
            return [["send", topic, record]]
        polled = {}
        for topic in list(self.logs) if self.is_final else [f"topic-{self.last_number // 500}-{process % 4}"]:
            if records := self.logs[topic][self.positions.get((process, topic), 0) :]:
                polled[topic], self.positions[process, topic] = records, len(self.logs[topic])
        return [["poll", polled]]

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        polled = answer[0][1] if f == "poll" and not self.is_final else {}
        gaps = {topic: [records[0], records[-1]] for topic, records in polled.items() if len(records) > 4}
        return [["poll", gaps]] if gaps else TRUTHFUL

    def list_final_requests(self) -> Iterable[Request]:
        self.is_final = True
        return [("poll", [["poll"]])]
