"""Sets ANTITHESIS_SDK_LOCAL_OUTPUT for a service that a run starts."""

from __future__ import annotations

from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.util.sdk_output import VARIABLE


def direct_assertions(service: Service, path: str) -> Service:
    """Return the service with its assertions going to this file. A target that sets the variable itself opts out."""
    return service._replace(env={VARIABLE: path, **service.env})
