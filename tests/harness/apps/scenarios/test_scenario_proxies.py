"""Which services of an application only pass requests on, and so are neither crashed nor restarted after a restore."""

import pytest

from splitbrain import Container
from splitbrain.harness.apps.scenarios.application import Application


@pytest.mark.parametrize(
    ("programs", "is_proxy"),
    [
        (["nginx:", "nginx:"], True),
        (["/usr/bin/pgbouncer"], True),
        (["pgcat"], True),
        (["proxysql"], False),
        (["varnishd"], False),
        (["nginx:", "php-fpm"], False),
    ],
)
def test_only_a_proxy_that_runs_alone_and_has_no_cache_counts(monkeypatch, programs, is_proxy):
    monkeypatch.setattr(Application, "__abstractmethods__", frozenset())
    container = Container(name="front-1", service="front", processes=tuple((program,) for program in programs))
    application = Application({"front-1": container}, {"front-1": "front"}, [])
    assert application.list_proxies() == ({"front"} if is_proxy else set())
