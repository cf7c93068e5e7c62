"""Tells the user, before the first write, what a run will leave in a running system."""

from __future__ import annotations

from splitbrain.harness.clusters.attached.lasting_data import describe_lasting_data, record_lasting_data
from splitbrain.harness.clusters.attached.run_data import data_prefix
from splitbrain.harness.clusters.url.session import list_places
from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.cluster import LeftBehind
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.store.plan import Plan

DATA = "data"  # the `what` of its event


def announce_lasting_data(plan: Plan, running: Running, events: EventSink) -> None:
    """Warn of the data that this target cannot remove. Record it at once for the verdict and for `heal`, since the run may be killed."""
    target, cluster, _ = running
    what = describe_lasting_data(target, data_prefix(cluster.run_id))
    if not what or not plan.is_borrowed or plan.keep_data:
        return
    places = list_places(target) if plan.urls else [node.label for node in make_target_site(cluster).nodes]
    record_lasting_data(cluster.run_id, target.name, what, places, plan.attach)
    events.emit(Warned(f"this run will leave its data in {format_name_list(places)}, for you to remove: {what}"))
    events.emit(LeftBehind(what=DATA, says=f"the run's data in {format_name_list(places)}: {what}"))
