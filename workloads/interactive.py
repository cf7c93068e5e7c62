"""Runs micro-ops one after the other in an open transaction, so that other transactions can interleave with them.

This tests a database the way applications use it, and needs no extra method in its client. The steps are written once, as a Python
generator, and work with both blocking and asynchronous clients.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Generator, Sequence
from typing import Any

from splitbrain.harness.core.protocols.capabilities import Answer, MicroOp, OpenTransaction

Steps = Generator[Any, Any, Any]  # yields what a client's method returns, and is sent its (awaited) result


def run_steps(steps: Steps, result: Any = None) -> Answer[Any]:
    """Run the steps and return their result: directly with a blocking client, or as an awaitable with an asynchronous one."""
    while True:
        try:
            answer = steps.send(result)
        except StopIteration as end:
            return end.value
        if inspect.isawaitable(answer):
            return _resume_after(steps, answer)
        result = answer


async def _resume_after(steps: Steps, answer: Awaitable[Any]) -> Any:
    outcome = run_steps(steps, await answer)
    return await outcome if inspect.isawaitable(outcome) else outcome


def run_in_transaction(client: Any, micro_ops: Sequence[MicroOp], ext: Any) -> Answer[Any]:
    """Run the micro-ops in one transaction of an InteractiveTransactions client, and return them with the values read."""

    def steps(txn: OpenTransaction) -> Steps:
        completed = []
        for kind, key, value in micro_ops:
            if kind == "r":
                completed.append([kind, key, (yield txn.get(key))])
            else:
                yield txn.append(key, value) if kind == "append" else txn.put(key, value)
                completed.append([kind, key, value])
        return completed

    return client.transaction(lambda txn: run_steps(steps(txn)), ext=ext)
