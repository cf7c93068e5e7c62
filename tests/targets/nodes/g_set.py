#!/usr/bin/env python3
"""A node for g-set that gossips all its elements ten times a second. With `wrong`, it sends only new elements, once, to one peer."""

import sys
import threading
import time

import node

elements, new = set(), set()


def add(body):
    with node.lock:
        elements.add(body["element"])
        new.add(body["element"])


def merge(body):
    with node.lock:
        elements.update(body["elements"])


def gossip():
    while True:
        time.sleep(0.1)
        with node.lock:
            known = list(new if "wrong" in sys.argv else elements)
            new.clear()
        for other in node.others[: 1 if "wrong" in sys.argv else None]:
            node.send(other, {"type": "merge", "elements": known})


threading.Thread(target=gossip, daemon=True).start()
node.serve(add=add, read=lambda body: {"value": list(elements)}, merge=merge, merge_ok=lambda body: None)
