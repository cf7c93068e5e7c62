"""A small library for Maelstrom nodes in Python. Each request is handled in its own thread, which may call other nodes."""

import json
import queue
import sys
import threading

lock = threading.RLock()
answers, number = {}, 0
me, others = "", []


class Failed(Exception):
    """An error reply."""

    def __init__(self, code, text=""):
        super().__init__(text)
        self.code = code


def send(dest, body):
    with lock:
        sys.stdout.write(json.dumps({"src": me, "dest": dest, "body": body}) + "\n")
        sys.stdout.flush()


def ask(dest, timeout_s=1.0, **body):
    global number
    with lock:
        number += 1
        mine, waiting = number, queue.SimpleQueue()
        answers[mine] = waiting
    send(dest, {**body, "msg_id": mine})
    try:
        answer = waiting.get(timeout=timeout_s)
    except queue.Empty:
        raise Failed(0, f"{dest} did not answer") from None
    finally:
        del answers[mine]
    if answer["type"] == "error":
        raise Failed(answer["code"], answer.get("text", ""))
    return answer


def serve(**handlers):
    """Handle requests until stdin ends. `handlers` maps a request type to a function from its body to the reply's fields."""
    global me, others

    def handle(src, body):
        try:
            answer = {"type": body["type"] + "_ok", **(handlers[body["type"]](body) or {})}
        except Failed as error:
            answer = {"type": "error", "code": error.code, "text": str(error)}
        send(src, {**answer, "in_reply_to": body.get("msg_id")})

    for line in sys.stdin:
        message = json.loads(line)
        src, body = message["src"], message["body"]
        if body.get("in_reply_to") in answers:
            answers[body["in_reply_to"]].put(body)
        elif "in_reply_to" in body:
            continue
        elif body["type"] == "init":
            me, others = body["node_id"], [node for node in body["node_ids"] if node != body["node_id"]]
            send(src, {"type": "init_ok", "in_reply_to": body["msg_id"]})
        else:
            threading.Thread(target=handle, args=(src, body), daemon=True).start()
