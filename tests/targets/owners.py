"""Inspects and tests, by URL, servers that have an owner. etcd and ZooKeeper have no URLs, so a subclass in a file gives them one."""

import asyncio
import json

from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.decisions.target_loading import create_target_for_urls
from splitbrain.harness.core.settings.registry import find
from tests.harness.runs import splitbrain

SUBCLASS = """from splitbrain.targets.{0} import {1}


class ByUrl({1}):
    url_schemes = ("{0}",)
"""


def attach(name, *urls, **options):
    """Return the target and the site for these URLs."""
    cls = find("targets", name)
    target = create_target_for_urls(cls if cls.url_schemes else type(cls.__name__, (cls,), {"url_schemes": (name,)}), options, urls)
    return target, UrlSite(target, "abc123")


def survey(name, *urls, **options):
    target, site = attach(name, *urls, **options)
    return asyncio.run(target.survey(site))


def run(folder, name, *arguments):
    """Make a short run with the default faults. Return its exit code, and its output with all white space as single spaces."""
    cls, target = find("targets", name), []
    if not cls.url_schemes:
        (folder / "by_url.py").write_text(SUBCLASS.format(name, cls.__name__))
        target = ["by_url.py:ByUrl"]
    done = splitbrain(
        "run", *target, *arguments, "--yes", "--healthy", 2, "--time-limit", 4, "--rate", 100, "--no-html", cwd=folder, timeout=300
    )
    return done.returncode, " ".join((done.stdout + done.stderr).split())


def assert_valid_run(folder, name, *arguments):
    """Assert that a short run is valid, and return its output."""
    code, output = run(folder, name, *arguments)
    assert code == 0 and not json.loads((folder / "store/latest/results.json").read_text()).get("left_behind"), output
    assert "risk:" not in output, output  # --yes would accept one
    return output
