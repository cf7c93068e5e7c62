"""What `search` and `shrink` do once, before their runs on copies of a Compose file.

They start a first copy only to inspect it. That builds the images for all later copies, and shows the errors and questions that the runs'
own processes could not.
"""

from __future__ import annotations

import contextlib
import json
import os
import platform
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from splitbrain.harness.clusters.docker.copies.isolation.networks import has_fixed_subnet
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.util.memory import list_shared_free_memory
from splitbrain.harness.experiments.parcel import refuse_remote_copy
from splitbrain.harness.experiments.search.capacity import Capacity
from splitbrain.harness.run.preparation.consent import obtain_consent
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.facts import open_system
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import Plan

MAX_NETWORKS = 16  # of all copies together; Docker's default address pools hold about 30
MIN_CORES_FOR_TWO, MIN_BYTES_FOR_TWO = 8, 15 << 30  # of an Engine whose load cannot be measured
FIXED_SUBNET = "the Compose file fixes a subnet, which only one copy at a time can have"
UNMEASURED_ENGINE = "the load of a Docker Engine on another machine or in a VM is not measured"


class CopySeries(NamedTuple):
    """How to make the runs: with `plan`, and `jobs` at once, unless `capacity` decides that. With `confirmed`, they get --yes."""

    plan: Plan
    jobs: int
    confirmed: bool = False
    capacity: Capacity | None = None


def open_copy_series(request: Request, jobs: int | None, scheduler: str) -> CopySeries:
    """Decide as `run` would. Raise SplitbrainError if the series cannot start. Without `jobs`, the load decides."""
    if scheduler:
        refuse_remote_copy()
    with open_system(request) as facts:
        assert facts.located.copy is not None
        model = json.loads(Path(facts.located.copy.file).read_bytes())
    if has_fixed_subnet(model):
        jobs = _limit_to_one_job(jobs)
    decision = decide(request, facts)
    obtain_consent(decision)
    plan = replace(decision.make_plan(), copy=None, reuse_images=True)  # each run starts its own copy
    confirmed = request.confirmed or bool(decision.risk)
    if jobs is None:
        jobs = _choose_unmeasured_jobs()
    if jobs is not None:
        return CopySeries(plan, jobs, confirmed)
    networks = max(1, len(model.get("networks", ())))
    return CopySeries(plan, 1, confirmed, Capacity(MAX_NETWORKS // networks, list_shared_free_memory()))


def _limit_to_one_job(jobs: int | None) -> int:
    if jobs is None:
        print_notices([f"note: one run at a time, because {FIXED_SUBNET}"])
    elif jobs > 1:
        raise UsageError(FIXED_SUBNET, way_out="leave out --jobs")
    return 1


def _choose_unmeasured_jobs() -> int | None:
    """Return a cautious number of runs if the containers run on another kernel, whose load is not seen here. Otherwise return None."""
    info, is_measurable = _inspect_engine()
    if is_measurable:
        return None
    is_large = info.get("NCPU", 0) >= MIN_CORES_FOR_TWO and info.get("MemTotal", 0) >= MIN_BYTES_FOR_TWO
    jobs = 2 if is_large else 1
    print_notices([f"note: {format_count(jobs, 'run')} at a time, because {UNMEASURED_ENGINE}; --jobs changes that"])
    return jobs


def is_engine_measurable() -> bool:
    """Return whether the containers run on this kernel, so that their load is seen here."""
    return _inspect_engine()[1]


def _inspect_engine() -> tuple[dict[str, Any], bool]:
    with contextlib.closing(Engine()) as engine, engine.translate_errors("querying the Docker Engine"):
        info = engine.api.info()
    is_same_kernel = (info.get("KernelVersion"), info.get("NCPU")) == (platform.release(), os.cpu_count())
    return info, is_same_kernel and engine.endpoint.url.startswith("unix:")
