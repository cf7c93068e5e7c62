"""Where other users can reach a PostgreSQL that a run starts, its superuser needs a password."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.targets.postgres import Postgres, topology


@pytest.mark.parametrize(("of_site", "given", "expected"), [("random", "", "random"), ("random", "mine", "mine"), ("", "", "")])
def test_server_and_client_get_the_same_password_and_no_command_line_shows_it(monkeypatch, of_site, given, expected):
    monkeypatch.setattr(topology, "PostgresConnection", lambda address, options, timeout_s: options)
    defaults = {name: option.default for name, option in get_declared_options(Postgres).items()}
    node, target = Node("n1", 0), Postgres({**defaults, "password": given})
    site = SimpleNamespace(nodes=[node], password=of_site, listen=str, address=str, data=str, endpoint=lambda node, port: ("", port))
    service = target.service(node, site)
    assert service.env["PGPASSWORD"] == topology.new_connection(Access(node, site, target.opt, 1.0))["password"] == expected
    assert not expected or expected not in " ".join(service.argv)
