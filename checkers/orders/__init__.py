"""The orders checker: does a shop sell each unit once, and keep everything that it acknowledged?

It reports a unit that was sold twice, an order with two units, a missing acknowledged offer, order or change, an order taken after its
offer ended, and an order or text that no client asked for. An order exists if it was acknowledged or a read shows it. The ops are:

    offer   {"offer", "units", "lasts"}
    order   {"offer", "order"}; completes with "unit"
    change  {"offer", "order", "text": n}, sent one after another with n counting from 1
    read    {"offers": [...]}; completes with "orders": {offer: {order: {"unit", "text"}}}, null for an unknown offer

An offer closes `lasts` seconds after the controller sent it, so at the latest `lasts` after its acknowledgement. An order invoked after
that is late; both times come from the same clock. The shop reads a wall clock that may be adjusted meanwhile, for which 1 % of `lasts` is
allowed. A customer who gets no answer may retry, and then the first attempt that was not refused counts.

All of these violate every model, except `stale-read`: a read during the run that misses something acknowledged before it began rules out
only linearizable. Reads are not compared with each other, and unsold units are no anomaly. The verdict is unknown if no order succeeded or
nothing was read.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {"orders": Model("linearizable", [CheckerSpec("orders")])}
MEANS = {
    "oversold": "an offer was oversold",
    "double-order": "one order was given several units",
    "lost-change": "an acknowledged update of an order was lost",
    "late-order": "an order was accepted after its offer ended",
    "phantom-order": "an order appeared that no client placed",
    "phantom-change": "an order has a text that no client wrote",
}
THINGS = {
    "offers": ("acknowledged offer", "acknowledged offers"),
    "orders": ("acknowledged order", "acknowledged orders"),
    "texts": ("order", "orders", "the last acknowledged text"),
}

__getattr__ = lazy_getattr(__name__, "checker")
