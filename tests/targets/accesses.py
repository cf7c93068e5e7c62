"""Accesses to imitated nodes, for the hooks that read risky settings."""

from types import SimpleNamespace

import splitbrain as sb


def make_accesses(instance=None, **options):
    nodes = [sb.Node(f"n{at + 1}", at, instance=instance) for at in range(3)]
    site = SimpleNamespace(nodes=nodes, endpoint=lambda node, port: ("127.0.0.1", port))
    return [sb.Access(node, site, options, 2.0) for node in nodes]
