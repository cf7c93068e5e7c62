"""The built-in targets, for the tests that each must pass."""

from splitbrain.harness.core.settings.registry import BUILTIN_TARGETS, find, list_registered
from splitbrain.targets.database import Database

SHIPPED = [name for name in list_registered("targets") if find("targets", name).__module__.startswith(f"{BUILTIN_TARGETS}.")]
DATABASES = [name for name in SHIPPED if issubclass(find("targets", name), Database)]
