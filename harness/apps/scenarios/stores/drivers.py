"""Checks that the drivers for an application's databases can be imported, before anything is intercepted or overwritten."""

from __future__ import annotations

import importlib
from collections.abc import Iterable

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.stores.discovery import OBSERVERS, name_target
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.install import install_hint


def check_application_drivers(application: Application) -> None:
    """Raise UsageError if a database of the application lacks its driver."""
    check_drivers(name_target(system) for system in detect_systems(application.containers))


def check_drivers(targets: Iterable[str]) -> None:
    """Raise UsageError, which names all that are missing, unless each of these targets that is observed has its driver."""
    missing = [OBSERVERS[target] for target in sorted(OBSERVERS.keys() & set(targets)) if not _can_import(OBSERVERS[target].driver)]
    if not missing:
        return
    names = " and ".join(observer.driver for observer in missing)
    packages = f"package {names}, which is" if len(missing) == 1 else f"packages {names}, which are"
    hint = " && ".join(install_hint(observer.package) for observer in missing)
    raise UsageError(f"reading the project's data needs the Python {packages} not installed", "nothing was touched", hint)


def _can_import(module: str) -> bool:
    try:
        importlib.import_module(module)
    except ImportError:
        return False
    return True
