#!/usr/bin/env python3
"""A single broadcast node that behaves like one in a typed language: every message needs a new `id`, and an empty list is null.

With the argument `drops`, it ignores broadcasts from the tenth message on, as if they had been lost on their way to a leader.
"""

import json
import sys

ids, messages = set(), []
for line in sys.stdin:
    message = json.loads(line)
    assert line.count('"id"') == 1 and type(message["id"]) is int and message["id"] not in ids
    ids.add(message["id"])
    body = message["body"]
    if body["type"] == "broadcast" and "drops" in sys.argv and len(ids) >= 10:
        continue
    if body["type"] == "broadcast":  # a detour through the network, with a copy of the envelope
        print(json.dumps({**message, "src": message["dest"], "body": {**body, "type": "keep", "for": message["src"]}}), flush=True)
        continue
    if body["type"] == "keep":
        messages.append(body["message"])
    print(f"got {body['type']}", file=sys.stderr, flush=True)
    answer = {"type": "broadcast_ok" if body["type"] == "keep" else f"{body['type']}_ok", "in_reply_to": body["msg_id"]}
    answer |= {"messages": messages or None} if body["type"] == "read" else {}
    print(json.dumps({"src": message["dest"], "dest": body.get("for", message["src"]), "body": answer}), flush=True)
