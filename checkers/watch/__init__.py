"""The watch checker: does a stream of changes deliver every write once and in order?

Each watch that delivered something is compared with the sequence of writes given by their revisions, under nine rules:

    ordered         revisions never go back
    unique          no event is delivered twice
    atomic          all events of a revision come in one delivery
    reliable        no event is missing between two delivered ones
    resumable       a watch from revision r gets everything after r
    bookmarkable    a progress mark at r comes after all events up to r, and none of them follows it
    previous value, is-create and filter are correct

It also checks that writes got their revisions in real-time order. A violation of that rules out linearizable; the other rules are promises
of the stream itself.

A write that was acknowledged with a revision, or that any stream delivered, must be in every stream whose filter it matches. An event with
an unacknowledged revision must come from a write with unknown outcome. The end of a stream shows nothing, since missing events might still
have come. The verdict is unknown if no watch delivered an event.

Keys are assumed absent before the history (a run's keys have their own prefix). A previous value that a crashed write may explain is not
reported.

Source: the nine guarantees that etcd's robustness tests check.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MEANS = {
    "watch-unordered": "a watcher received events out of order",
    "watch-duplicate": "a watcher received an event twice",
    "watch-split": "a watcher received only part of a revision",
    "watch-gap": "a watcher missed an event",
    "watch-resume": "a resumed watcher missed an event",
    "watch-resume/early-event": "a watcher received an event from before the revision that it asked for",
    "watch-bookmark/missed-event": "a watcher missed an event that a progress notification covered",
    "watch-split/split-delivery": "a watcher received one revision in several parts",
    "watch-filter": "a watcher received an event that its filter excludes",
    "watch-prev": "a watcher received an event with a wrong previous value",
    "watch-create": "a watcher received a creation as an update, or the reverse",
    "watch-bookmark": "a watcher received an event after a progress notification that ruled it out",
    "watch-wrong-event": "a watcher received a wrong value",
    "watch-phantom-event": "a watcher received an event for a write that never happened",
    "shared-revision": "two writes have the same revision",
    "revision-order": "revisions contradict the order of the writes",
}
MODELS = {"watch": Model("linearizable", [CheckerSpec("watch")], own=frozenset({"watch"}), reads=frozenset({"watch"}))}

__getattr__ = lazy_getattr(__name__, Watch="checker", verify_witness="verifier")
