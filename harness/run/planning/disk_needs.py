"""Works out what a run needs from the disks of its copy, which are made before the system is detected."""

from __future__ import annotations

import contextlib

import msgspec

from splitbrain.harness.core.decisions.system_files import FileTarget, has_toml_suffix
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.protocols.copies import DiskRequest
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.store.plan import Plan


def build_disk_request(plan: Plan) -> DiskRequest:
    """Return the data directories of the plan's system file and of an earlier copy, and the effects of its schedule."""
    request = DiskRequest()
    if has_toml_suffix(plan.target) and issubclass(target := load_target_class(plan.target), FileTarget):
        request = target.disks
    request = msgspec.structs.replace(request, found=plan.found_data)
    if not plan.schedule:
        return request
    with contextlib.suppress(UsageError):  # the run reports a mistake, once it knows the real failover time
        schedule = ScheduleRequest(1.0, plan.time_limit, seed=plan.seed, schedule=plan.schedule, own=plan.own_faults)
        effects = find("schedules", "driver")(schedule, ScheduleCluster(elections=True)).effects
        request = msgspec.structs.replace(request, effects=tuple(effects))
    return request
