"""Small random histories of concurrent clients, in which each operation takes effect between its invocation and its completion.

The caller chooses the operations and their effects, correct or faulty. Crashes, failures, processes and the order of events are sampled
here, so that they are the same in the histories of every oracle.
"""

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


class PendingOp:
    """A pending operation, as the `act` callback sees it: its function, value, client and node, and the outcome that it will have."""

    def __init__(self, f, value, client, outcome, node):
        self.f, self.value, self.client, self.outcome, self.node = f, value, client, outcome, node
        self.result, self.ext, self.acted, self.shows = value, None, False, False


def interleave(rng, ask, act, *, clients, count, crash=0.1, fail=0.1, final=(), dirty=0.0, nodes=3, haste=0.5):
    """Return a history of `count` concurrent operations, followed by those in `final` one after the other.

    `ask(rng, client)` returns (f, value). `act(op)` sets op.result, perhaps op.ext, and op.shows if even a crash reports the result. An
    operation that will fail takes effect only with probability `dirty`. Of those with an unknown outcome, half do.
    """
    ops, open_, processes, started = [], {}, list(range(clients)), 0
    finals = list(final)

    def emit(client, type_, f, value, node, ext=None, error=None):
        ops.append(Op(len(ops), len(ops) * 1000, processes[client], type_, f, value, error, node, ext))

    def end(client, pending):
        del open_[client]
        done = pending.outcome == "ok"
        if pending.outcome != "info" or rng.random() < 0.7:
            error = None if done else "timeout"
            value = pending.result if done or pending.shows else pending.value
            emit(client, pending.outcome, pending.f, value, pending.node, pending.ext if done else None, error)
        if pending.outcome == "info":
            processes[client] = max(processes) + 1

    while started < count or open_:
        client = rng.randrange(clients)
        if client not in open_:
            if started < count:
                f, value = ask(rng, client)
                outcome = rng.choices(["ok", "fail", "info"], [1, fail, crash])[0]
                node = f"n{client % nodes + 1}" if nodes else None
                open_[client], started = PendingOp(f, value, client, outcome, node), started + 1
                emit(client, "invoke", f, value, node)
        elif not open_[client].acted:
            pending = open_[client]
            pending.acted = True
            chance = {"ok": 1.0, "info": 0.5, "fail": dirty}[pending.outcome]
            if rng.random() < chance:
                act(pending)
        elif rng.random() < haste:
            end(client, open_[client])
    for f, value, node in finals:
        pending = PendingOp(f, value, 0, "ok", node)
        emit(0, "invoke", f, value, node)
        act(pending)
        open_[0] = pending
        end(0, pending)
    return History(ops)


def summary(history):
    """Return the numbers of calls and of crashed calls."""
    calls = list(history.calls())
    return len(calls), sum(call.outcome == "info" for call in calls)
