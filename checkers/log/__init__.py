"""The checker for Kafka-style logs: each key is a log of values by offset, sends append to it, and polls read from a consumer's position.

It finds inconsistent-offsets, duplicate, G1a, garbage-read, precommitted-read, lost-write, int-poll-skip, int-nonmonotonic-poll,
int-nonmonotonic-send, poll-skip, nonmonotonic-poll, nonmonotonic-send, unseen, and cycles of transactions that poll each other's values
(G1c, also with process or real-time order).

A key's log is reconstructed from all polls and from the sends that certainly committed. Polls of failed transactions count too, since a
poll may only show committed data. A send certainly committed if it is ok, or if its outcome is unknown and an ok poll saw it. Offsets may
have gaps (transaction markers), so positions are ranks among the occupied offsets. A step from or to an unknown position counts as 1.

The verdict is unknown if a value was sent twice to a key, if no successful poll returned a value, or if acknowledged values were never
polled and no consumer of the key is known to have reached the end. The option final=true says that the history ends with polls of
everything, as a run does. An acknowledged value that those lack is lost, whoever polled it earlier.

G1a and G1c rule out the same models as for transactions; all other anomalies violate the log itself. int-send-skip, G0 and cycles that need
the log's order (ww) are reported but allowed, because the sends of transactions interleave. With `subscribe`, positions may change, so
poll-skip and nonmonotonic-poll are allowed.

Source: Jepsen's Kafka workload (Redpanda, Kafka, Bufstream).
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {
    "log": Model(
        "strict-serializable",
        [CheckerSpec("log")],
        own=frozenset({"send", "subscribe", "assign"}),
        fits=lambda seen: seen.micro_op == "send",
    )
}

__getattr__ = lazy_getattr(__name__, Log="checker", verify_witness="verifier")
