"""Warns of servers that share a data folder, and keeps an override away from them."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.subject import Subject
from splitbrain.harness.core.verdicts.fixes import Change, Fix

MECHANISM = "shared-data"
COST = "the servers are down once, and each replica copies its data anew"
OWN_CHOICE = Change(obstacle="only you know whose data the shared files should remain")


def list_shared_data_risks(events: Events) -> list[Fix]:
    """Return a standing risk for each group of servers that overwrite each other's files."""
    subject = events.first(Subject) or Subject()
    in_effect = [shared for shared in subject.shared_data if shared.is_in_effect]
    return [Fix(shared.describe(), shared.advise(), MECHANISM, cost=COST, change=OWN_CHOICE) for shared in in_effect]


def explain_unsafe_change(subjects: Iterable[Subject], services: Collection[str], settings: Collection[str]) -> str:
    """Return why no override may recreate these services with these settings, as a clause; "" if one may.

    `subjects` are those of the runs. Any change is unsafe, since a server that starts loads what another has written.
    """
    recorded = [shared for subject in subjects for shared in subject.shared_data]
    for shared in sorted(recorded, key=lambda shared: not shared.is_in_effect):
        is_affected = not shared.folders.keys().isdisjoint(services)
        if is_affected and (not shared.setting or shared.setting in settings):
            return f"{shared.describe()}; first give each a folder of its own"
    return ""
