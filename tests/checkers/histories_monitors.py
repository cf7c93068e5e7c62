"""Simulates concurrent objects to generate histories for the monitors."""

import random

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


class Simulated:
    """A valid history of overlapping clients of one object. At index `quiet`, half way, nothing is pending and a container is empty."""

    def __init__(self, kind, count, seed, clients=6, looks=0.2):
        self.kind, self.rng = kind, random.Random(f"{kind} {seed}")
        self.items, self.added, self.ops, self.looks = [], 0, [], looks
        self.run(count // 2, clients)
        while kind != "set-object" and self.items:
            remove = {"queue": "dequeue", "stack": "pop", "priority-queue": "poll"}[kind]
            self.emit(0, "invoke", remove, None)
            self.emit(0, "ok", remove, self.act(remove, None))
        self.quiet = len(self.ops)
        self.run(count // 2, clients)
        self.history = History(self.ops)

    def run(self, count, clients):
        open_, started = {}, 0
        while started < count or open_:
            c = self.rng.randrange(clients)
            if c not in open_:
                if started < count:
                    open_[c] = self.invoke(c)
                    started += 1
            elif len(open_[c]) == 2:
                open_[c] = (*open_[c], self.act(*open_[c]))
            else:
                f, _, answer = open_.pop(c)
                self.emit(c, "ok", f, answer)

    def emit(self, process, type_, f, value):
        self.ops.append(Op(len(self.ops), len(self.ops), process, type_, f, value))

    def invoke(self, process):
        add, remove, look = {
            "queue": ("enqueue", "dequeue", "peek"),
            "stack": ("push", "pop", "peek"),
            "priority-queue": ("insert", "poll", "peek"),
            "set-object": ("add", "remove", "contains"),
        }[self.kind]
        f = look if self.rng.random() < self.looks else self.rng.choice([add, remove])
        asked = None
        if self.kind == "set-object":
            asked = self.rng.randrange(40)
        elif f == add:
            self.added += 1
            asked = self.added if self.kind != "priority-queue" else self.rng.randrange(10**9) * 10_000 + self.added
        self.emit(process, "invoke", f, asked)
        return f, asked

    def act(self, f, asked):
        if self.kind == "set-object":
            there = asked in self.items
            if f == "add" and not there:
                self.items.append(asked)
            if f == "remove" and there:
                self.items.remove(asked)
            return there is (f != "add")
        if asked is not None:
            self.items.append(asked)
            return asked
        if not self.items:
            return None
        at = {"queue": 0, "stack": -1, "priority-queue": self.items.index(max(self.items))}[self.kind]
        return self.items[at] if f == "peek" else self.items.pop(at)
