"""Gives a copy's networks other subnets between `down` and `up`, as happens if anything takes the free ones meanwhile. All calls block.

Each network is created anew with its name, its labels and the name of its bridge. The firewall knows a bridge by that name, and the removal
of a copy knows a network by its labels, so both hold at every step. The copy's name server moves along.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from docker.errors import APIError
from docker.types import IPAMConfig, IPAMPool

from splitbrain.harness.clusters.docker.copies.isolation.networks import BRIDGE_NAME, UNPINNED_LABEL
from splitbrain.harness.clusters.docker.copies.isolation.resolver import name_resolver
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine, run_labels
from splitbrain.harness.clusters.docker.network.firewall import make_bridge_prefix
from splitbrain.harness.core.events.projects import SubnetsRenewed
from splitbrain.harness.core.protocols.copies import Copy

Network = Mapping[str, Any]  # its inspection


class CopySubnets:
    """The networks of one copy. Docker's exceptions propagate."""

    def __init__(self, engine: Engine, copy: Copy, owner_pid: int) -> None:
        self._api, self._copy = engine.api, copy
        self._resolver = name_resolver(copy.project)
        self._holder_labels = run_labels(copy.id, owner_pid, "holds")

    def renew(self) -> SubnetsRenewed:
        """Replace each network that `down` would remove, and whose subnet Docker chooses. The project must have no containers."""
        unpinned = self._list_unpinned()
        former = [subnet for network in unpinned for subnet in _list_subnets(network)]
        networks = [network for network in unpinned if not self._is_in_use(network)]
        addresses = self._read_resolver_addresses() if any(network["Containers"] for network in networks) else {}
        for network in networks:
            if network["Containers"]:
                self._api.disconnect_container_from_network(self._resolver, network["Id"])
            self._api.remove_network(network["Id"])
        self._create_elsewhere(networks)
        self._move_resolver({network["Name"]: addresses[network["Name"]] for network in networks if network["Containers"]})
        present = [subnet for network in unpinned for subnet in _list_subnets(self._api.inspect_network(network["Name"]))]
        return SubnetsRenewed(former, present)

    def _list_unpinned(self) -> list[Network]:
        listed = self._api.networks(filters={"label": [f"{RUN}={self._copy.id}", UNPINNED_LABEL]})
        return [self._api.inspect_network(network["Id"]) for network in listed]

    def _is_in_use(self, network: Network) -> bool:
        """`down` leaves a network that another container still uses."""
        return any(user["Name"] != self._resolver for user in (network["Containers"] or {}).values())

    def _create_elsewhere(self, networks: Sequence[Network]) -> None:
        """Docker chooses the first free subnet, so empty networks hold the former ones meanwhile."""
        holders: list[str] = []
        refused: list[Network] = []
        try:
            for index, network in enumerate(networks):
                with contextlib.suppress(APIError):  # another project has just taken it
                    holders.append(self._hold(network, index))
            for network in networks:
                try:
                    self._create(network)
                except APIError:  # the Engine may have no other subnet left
                    refused.append(network)
        finally:
            for holder in holders:
                self._api.remove_network(holder)
        for network in refused:
            self._create(network)

    def _hold(self, network: Network, index: int) -> str:
        created = self._api.create_network(
            f"{self._copy.project}.holds{index}",
            driver="bridge",
            options={BRIDGE_NAME: f"{make_bridge_prefix(self._copy.id)}h{index}"},
            ipam=IPAMConfig(pool_configs=[IPAMPool(subnet) for subnet in _list_subnets(network)]),
            internal=True,
            labels=self._holder_labels,
            enable_ipv6=network["EnableIPv6"],
        )
        return str(created["Id"])

    def _create(self, network: Network) -> None:
        self._api.create_network(
            network["Name"],
            driver=network["Driver"],
            options=network["Options"],
            internal=network["Internal"],
            labels=network["Labels"],
            enable_ipv6=network["EnableIPv6"],
        )

    def _read_resolver_addresses(self) -> dict[str, str]:
        endpoints = self._api.inspect_container(self._resolver)["NetworkSettings"]["Networks"]
        return {name: endpoint["IPAddress"] for name, endpoint in endpoints.items()}

    def _move_resolver(self, former: Mapping[str, str]) -> None:
        """Connect it to these networks again, given its former address in each, and tell the services."""
        if not former:
            return
        for name in former:
            self._api.connect_container_to_network(self._resolver, name)
        present = self._read_resolver_addresses()
        change = self._copy.change
        files = [self._copy.file, *((change.file, change.locked_file) if change is not None else ())]
        for file in filter(None, files):
            _replace_name_servers(Path(file), {address: present[name] for name, address in former.items()})


def _list_subnets(network: Network) -> list[str]:
    return [pool["Subnet"] for pool in network["IPAM"].get("Config") or () if pool.get("Subnet")]


def _replace_name_servers(file: Path, successors: Mapping[str, str]) -> None:
    model = json.loads(file.read_bytes())
    for service in model["services"].values():
        if "dns" in service:
            service["dns"] = [successors.get(server, server) for server in service["dns"]]
    file.write_text(json.dumps(model, indent=2, ensure_ascii=False), encoding="utf-8")
