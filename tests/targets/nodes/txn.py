#!/usr/bin/env python3
"""A node for txn-list-append and txn-rw-register: the whole database is one lin-kv value, changed by cas (with `wrong`, by a write)."""

import sys

import node


def state():
    try:
        return node.ask("lin-kv", type="read", key="all")["value"]
    except node.Failed as error:
        if error.code != 20:
            raise
        return []


def apply(pairs, txn):
    values, done = dict(pairs), []
    for f, key, value in txn:
        if f == "append":
            values[key] = [*(values.get(key) or []), value]
        elif f == "w":
            values[key] = value
        done.append([f, key, values.get(key) if f == "r" else value])
    return [[key, value] for key, value in values.items()], done


def txn(body):
    for _ in range(50):
        before = state()
        after, done = apply(before, body["txn"])
        if "wrong" in sys.argv:
            node.ask("lin-kv", type="write", key="all", value=after)
            return {"txn": done}
        try:
            node.ask("lin-kv", type="cas", key="all", **{"from": before, "to": after}, create_if_not_exists=True)
            return {"txn": done}
        except node.Failed as error:
            if error.code != 22:
                raise
    raise node.Failed(30, "others were always faster")


node.serve(txn=txn)
