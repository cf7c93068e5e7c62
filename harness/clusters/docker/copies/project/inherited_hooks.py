"""Takes out of `pre_start` hooks what they have inherited from their service.

From Compose 5.6.0, `config` copies the service's container settings into each such hook (`resolvePreStartHooks` in `loader/normalize.go`
of https://github.com/compose-spec/compose-go). Those are the original's: its name servers, labels and network aliases. Without them, the
hook inherits the private ones when Compose reads the copy's file.
"""

from __future__ import annotations

from splitbrain.harness.clusters.docker.compose.model import Model

# These say what the hook runs. An earlier Compose would not put them back, and `start/hooks.py` reads them from the hook.
PROCESS_KEYS = ("command", "entrypoint", "image", "user", "working_dir")


def drop_inherited_settings(model: Model) -> None:
    """Rewrite the output of `config` in place, before anything else changes its services."""
    for service in model.get("services", {}).values():
        for hook in service.get("pre_start") or ():
            if "networks" in hook or "network_mode" in hook:  # an earlier Compose allows neither, and a later one always prints one
                _drop_from_hook(hook, service)


def _drop_from_hook(hook: Model, service: Model) -> None:
    if service.get("read_only"):
        hook.setdefault("read_only", False)  # `config` omits this value, so the hook has overridden the service's
    for key, value in list(hook.items()):
        if key == "environment":
            hook[key] = {name: each for name, each in value.items() if (name, each) not in service.get(key, {}).items()}
        elif value is None or (key not in PROCESS_KEYS and value == service.get(key)):
            del hook[key]
