#!/usr/bin/env python3
"""A node for g-counter and pn-counter: each node keeps its own sum in seq-kv, and a read adds all sums.

With the argument `wrong`, all nodes share one sum without cas. With `stale`, reads do not write first, so they may see an old state.
"""

import sys
import threading
from itertools import count

import node

turn, own, serial = threading.Lock(), 0, count()


def value_of(name):
    try:
        return node.ask("seq-kv", type="read", key=name)["value"]
    except node.Failed as error:
        if error.code != 20:
            raise
        return 0


def add(body):
    global own
    with turn:
        node.ask("seq-kv", type="write", key=node.me, value=own + body["delta"])
        own += body["delta"]


def read(body):
    if "stale" not in sys.argv:  # after a change this node sees the newest state
        node.ask("seq-kv", type="write", key=f"{node.me} was here", value=next(serial))
    return {"value": sum(value_of(name) for name in [node.me, *node.others])}


def add_badly(body):
    node.ask("seq-kv", type="write", key="sum", value=value_of("sum") + body["delta"])


if "wrong" in sys.argv:
    node.serve(add=add_badly, read=lambda body: {"value": value_of("sum")})
else:
    node.serve(add=add, read=read)
