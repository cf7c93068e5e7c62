"""The total-queue checker: is every enqueued element dequeued?

From the enqueues, dequeues and drains, it finds elements that were lost, dequeued but never enqueued, or dequeued more often than enqueued.
Their order is not checked.

An ok drain, or an ok dequeue that found nothing, shows that the queue was empty. An element that was acknowledged before it began and never
came out is lost. A crashed dequeue may have taken one element and a crashed drain any number, so only elements missing beyond that are
lost. A value that was enqueued twice must come out twice, each time after an enqueue. With acknowledged deliveries, an element may come out
again until an ack of it has succeeded.

Violations rule out linearizable. Lost and phantom elements violate every queue; duplicates are allowed (at least once) unless the option
asks for exactly-once. The verdict is unknown if a crashed op may have taken the missing elements, if they were enqueued after the queue was
last found empty, or if there are no elements at all.

Source: Jepsen's total-queue, which also calls an element lost if a crashed dequeue took it or if it is still in the queue.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {"total-queue": Model("linearizable", [CheckerSpec("total-queue")], own=frozenset({"drain"}), reads=frozenset({"drain"}))}

__getattr__ = lazy_getattr(__name__, "checker")
