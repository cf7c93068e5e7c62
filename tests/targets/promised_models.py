"""Finds the consistency model that a run of a target would expect."""

from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.store.resolve import get_promised_model


def expected_model(target, workload, **options):
    cls, load = target if isinstance(target, type) else find("targets", target), find("workloads", workload)
    defaults = {name: option.default for name, option in load.options.items()}
    return get_promised_model(cls(read_target_options(cls, options)), load, defaults) or load.model
