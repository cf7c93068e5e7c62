#!/usr/bin/env python3
"""An echo node with one defect, named by its argument. Given several arguments, each node takes a different one."""

import json
import os
import sys
import time

how = sys.argv[1]
print(f"I am {how}", file=sys.stderr, flush=True)
if how == "dies":
    raise RuntimeError("no configuration")
if how == "logs":
    print("starting up", flush=True)
if how == "silent":
    time.sleep(1000)
answered = 0
for line in sys.stdin:
    message = json.loads(line)
    body, answered = message["body"], answered + 1
    if body["type"] == "init" and len(sys.argv) > 2:
        how = sys.argv[1 + int(body["node_id"][1:])]
        print(f"I am {how}", file=sys.stderr, flush=True)
    answer = {**body, "type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
    if how == "wrong-init":
        answer["type"] = "hello"
    if answered > 20:
        if how == "logs-later":
            print("debug: 20 echoes", flush=True)
        if how == "wrong-answer":
            answer["type"] = "read_ok"
        if how == "no-field":
            del answer["echo"]
        if how == "crashes":
            os.abort()
        if how == "never-answers":
            continue
        if how == "floods":
            while True:
                os.write(1, (json.dumps({"src": "n0", "dest": "n1", "body": {"type": "gossip", "text": "x" * 50}}) + "\n").encode() * 50)
        if how == "wrong-src":
            message["dest"] = "n7"
        if how == "nowhere":
            message["src"] = "n7"
    print(json.dumps({"src": message["dest"], "dest": message["src"], "body": answer}), end="" if how == "no-newline" else "\n", flush=True)
