"""Explores message orders: runs the real node programs under many different message delays and losses, in simulated time.

A bug that needs one particular interleaving rarely appears in a real-time test. Here the harness holds every message in a queue ordered by
simulated arrival time. It delivers one message, waits until the receiving process is idle, queues whatever that process wrote, and jumps to
the next arrival. One such execution is called an order, and is determined by a seed.

Invariant: a message's delay and loss depend only on the seed, the message's own identity and its send time, never on a shared random
stream. So deterministic programs repeat an order exactly, and removing an operation leaves the delays of unrelated messages unchanged,
which makes shrinking work.

Example: n1 acknowledges a write at 5 ms and sends a replication message to n2, which gets a delay of 120 ms. A read that reaches n2 at 20
ms returns the old value. The checker reports a stale read, and shrinking removes all other operations and delays.

`order.py` decides delays and losses, `simulation.py` executes one order, `program.py` detects when a process is idle, `search.py` tries
many orders, `shrink.py` minimizes one, and `record.py` stores it as a run.
"""
