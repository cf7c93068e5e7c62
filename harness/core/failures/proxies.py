"""The steps and the condition of the failure `proxy-restart`."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.steps import RESTART_S

PROXY_RESTART = "proxy-restart"


def restart_proxies(layout: Layout) -> list[Step]:
    """Return a step for each service. The outer ones go first, since their restart could cure what that of an inner one has broken."""
    services: dict[str, list[str]] = {}
    for proxy in layout.proxies:
        services.setdefault(proxy.service, []).append(proxy.name)
    targets: list[list[str] | str] = [*services.values()] or ["all"]
    return [{"fault": "stop", "force": True, "target": target, "for": RESTART_S} for target in targets]


def explain_no_proxy(layout: Layout) -> str:
    """Return why no proxy can be restarted, or ""."""
    return "" if layout.proxies else "no proxy was found through which its data can be read"
