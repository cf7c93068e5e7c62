"""Reproduces the cause without a network: when part of a snapshot arrives, PySyncObj acknowledges a command that no other node has seen.

pip install pysyncobj==0.3.17; python trace.py
"""

from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated
from pysyncobj.node import TCPNode
from pysyncobj.transport import Transport


class NullTransport(Transport):
    """A transport that drops every message."""

    ready = True

    def send(self, node: Any, message: Any) -> bool:
        """Drop the message."""
        return True


class Store(SyncObj):
    """A replicated object with one command."""

    @replicated
    def add(self) -> None:
        """Do nothing; only the acknowledgement matters."""


def main() -> None:
    """Give a leader a command, and then the first part of its successor's snapshot."""
    other, network = TCPNode("127.0.0.1:2"), NullTransport(None, None, None)
    store = Store("127.0.0.1:1", ["127.0.0.1:2", "127.0.0.1:3"], SyncObjConf(autoTick=False), transport=network)
    network._onNodeConnected(other)
    while not store.raftCurrentTerm:
        store.doTick(0.05)
    network._onMessageReceived(other, {"type": "response_vote", "term": 1})
    answers: list[int] = []
    store.add(callback=lambda _, outcome: answers.append(outcome))
    store.doTick()
    print("acknowledged by the leader alone:", answers == [FAIL_REASON.SUCCESS])
    network._onMessageReceived(other, {"type": "append_entries", "term": 2, "commit_index": 200, "serialized": (b"piece", True, False)})
    store.doTick()
    print("acknowledged after a piece of a snapshot:", answers == [FAIL_REASON.SUCCESS])


if __name__ == "__main__":
    main()
