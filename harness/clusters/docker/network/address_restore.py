"""Restarts containers at their previous addresses, without changing their settings.

At each start, Docker gives a container without a fixed address the lowest free one; its address manager does so in all versions. Containers
that went down together could therefore swap addresses, and a Sentinel or client that remembers one would connect to the wrong container.

So containers are started one at a time, each when its old address is the lowest free one. Placeholder containers occupy any free addresses
below it. For example, if a had .3 and b had .5, and .2 to .5 are now free: a placeholder takes .2, a starts and gets .3, a second
placeholder takes .4, b starts and gets .5, and the placeholders are removed.
"""

from __future__ import annotations

import contextlib
import fcntl
import secrets
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_network
from typing import Any, NamedTuple

from docker.errors import APIError

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import remove_container
from splitbrain.harness.clusters.install.recipes import cache_root
from splitbrain.harness.core.errors import SplitbrainError

MAX_PLACEHOLDERS = 32  # placeholders for one start; each takes a few tenths of a second
PLACEHOLDER_LIFETIME_S = 120  # a placeholder exits after this time, even if its creator was killed
MAX_ATTEMPTS = 3  # other containers may free their addresses in the meantime


class NetworkAddresses(NamedTuple):
    """A container's addresses on one network, given by its id (`network`) and `name`. `fixed` holds those set in its configuration."""

    network: str
    name: str
    addresses: tuple[str, ...]
    fixed: tuple[str, ...] = ()

    @property
    def is_movable(self) -> bool:
        """Whether Docker chooses the first address, which is the IPv4 one if there is any."""
        return self.addresses[0] not in self.fixed


def read_addresses(inspection: Mapping[str, Any]) -> tuple[NetworkAddresses, ...]:
    """Return a container's current addresses from its `docker inspect` output; a stopped container has none."""
    networks = (inspection.get("NetworkSettings") or {}).get("Networks") or {}
    result = []
    for name, each in networks.items():
        ipam_config = each.get("IPAMConfig") or {}
        fixed = tuple(address for address in (ipam_config.get("IPv4Address"), ipam_config.get("IPv6Address")) if address)
        addresses = tuple(address for address in (each.get("IPAddress"), each.get("GlobalIPv6Address")) if address)
        if addresses:
            result.append(NetworkAddresses(str(each.get("NetworkID") or ""), name, addresses, fixed))
    return tuple(result)


def describe_address_change(before: Sequence[NetworkAddresses], now: Sequence[NetworkAddresses]) -> str:
    """Describe the addresses that changed, or return "" if none did."""
    by_network = {attachment.network: attachment for attachment in now}
    changes = []
    for attachment in before:
        new = by_network.get(attachment.network)
        if new is not None and set(new.addresses) != set(attachment.addresses):
            gained, lost = (sorted(set(one.addresses) - set(other.addresses)) for one, other in ((new, attachment), (attachment, new)))
            changes.append(f"{' and '.join(gained) or 'no address'} instead of {' and '.join(lost)} on the network {attachment.name}")
    return "; ".join(changes)


class AddressRestorer:
    """Starts stopped containers in an order that gives each its previous addresses."""

    def __init__(self, engine: Engine, labels: Mapping[str, str], image: str) -> None:
        self._engine, self._labels, self._image = engine, dict(labels), image
        self._placeholders: dict[str, tuple[NetworkAddresses, ...]] = {}  # placeholder -> the addresses that it occupies
        self._reserved: set[tuple[str, str]] = set()  # (network, address) that the Engine shows as free but never assigns

    def start(self, wanted: Mapping[str, Sequence[NetworkAddresses]], start: Callable[[str], None]) -> dict[str, Exception]:
        """Call `start` for each name so that it gets its wanted addresses. Return name -> exception for those that failed."""
        failed: dict[str, Exception] = {}

        def attempt(name: str) -> None:
            failed.pop(name, None)
            try:
                start(name)
            except (APIError, SplitbrainError) as error:
                failed[name] = error

        lock = container_start_lock() if any(wanted.values()) else contextlib.nullcontext()
        with lock, contextlib.closing(self._start_groups(wanted)) as groups:
            for group in groups:
                with ThreadPoolExecutor(len(group)) as pool:
                    list(pool.map(attempt, group))
        for name in list(failed) if len(failed) < len(wanted) else ():
            attempt(name)  # it may have needed another container, for example to join its pid namespace
        return failed

    def _start_groups(self, wanted: Mapping[str, Sequence[NetworkAddresses]]) -> Generator[list[str], None, None]:
        """Yield groups of names to start together. The caller must start each group before asking for the next."""
        waiting = {name: attachments for name, attachments in wanted.items() if any(_is_dynamic(attachment) for attachment in attachments)}
        try:
            if fixed_only := [name for name, attachments in wanted.items() if attachments and name not in waiting]:
                yield fixed_only  # fixed addresses first, so that no other container gets them
            while waiting:
                networks = {
                    attachment.network: self._network(attachment.network) for attachments in waiting.values() for attachment in attachments
                }
                # Lowest address first: each started container then fills a gap that would otherwise need a placeholder.
                name = min(
                    waiting,
                    key=lambda each: sum(_count_free_below(attachment, networks[attachment.network]) for attachment in waiting[each]),
                )
                self._fill_lower_addresses(waiting.pop(name))
                yield [name]
            if network_sharers := [name for name, attachments in wanted.items() if not attachments]:
                yield network_sharers  # containers that share the network of another one, which must be up
        finally:
            self._remove_placeholders(list(self._placeholders))

    def _fill_lower_addresses(self, attachments: Sequence[NetworkAddresses]) -> None:
        """Add and remove placeholders until these addresses are the lowest free ones."""
        wanted = {(attachment.network, address) for attachment in attachments for address in attachment.addresses}
        held = {
            placeholder: {(attachment.network, address) for attachment in occupied for address in attachment.addresses}
            for placeholder, occupied in self._placeholders.items()
        }
        # A placeholder from an earlier step may occupy one of this container's own addresses.
        self._remove_placeholders([placeholder for placeholder, occupied in held.items() if occupied & wanted])
        for attachment in attachments if self._image else ():
            dynamic = next((address for address in attachment.addresses if address not in attachment.fixed), "")
            for _ in range(MAX_ATTEMPTS):
                network = self._network(attachment.network)
                if not (needed := _placeholders_needed(attachment, network)):
                    break
                with ThreadPoolExecutor(8) as pool:
                    started = [
                        each for each in pool.map(lambda _, name=network["Name"]: self._start_placeholder(name), range(needed)) if each
                    ]
                if len(started) < needed:
                    break  # starting is more important than the address
                got = {address for placeholder in started for occupied in self._placeholders[placeholder] for address in occupied.addresses}
                below = free_below(network, dynamic)
                # An address that no placeholder got is reserved; a placeholder that got no lower address is in the way.
                self._reserved |= {(attachment.network, address) for address in below if address not in got}
                self._remove_placeholders(
                    [
                        placeholder
                        for placeholder in started
                        if not any(address in below for occupied in self._placeholders[placeholder] for address in occupied.addresses)
                    ]
                )

    def _network(self, network_id: str) -> Mapping[str, Any]:
        """Inspect a network, adding addresses that turned out to be reserved, such as the gateway of Docker's default bridge."""
        try:
            inspection: dict[str, Any] = self._engine.api.inspect_network(network_id)
        except APIError:  # perhaps removed by its owner; the container's start will report it
            return {}
        reserved = {
            address: {"IPv6Address" if ":" in address else "IPv4Address": address} for net, address in self._reserved if net == network_id
        }
        return {**inspection, "Containers": {**(inspection.get("Containers") or {}), **reserved}}

    def _start_placeholder(self, network: str) -> str:
        """Start a placeholder container, which takes the lowest free address. Return its name, or "" on failure."""
        api = self._engine.api
        host = api.create_host_config(network_mode=network, auto_remove=True, cap_drop=["ALL"])
        name = f"sb-holds-{secrets.token_hex(4)}"
        try:
            api.create_container(self._image, ["sleep", str(PLACEHOLDER_LIFETIME_S)], name=name, labels=self._labels, host_config=host)
            self._placeholders[name] = ()
            api.start(name)
            self._placeholders[name] = read_addresses(api.inspect_container(name))
        except APIError:
            return ""
        return name

    def _remove_placeholders(self, placeholders: Sequence[str]) -> None:
        if placeholders:
            with ThreadPoolExecutor(8) as pool:
                list(pool.map(lambda placeholder: remove_container(self._engine, placeholder), placeholders))
        for placeholder in placeholders:
            self._placeholders.pop(placeholder, None)


def free_below(network: Mapping[str, Any], address: str) -> list[str]:
    """Return the free addresses that Docker would assign before this one, or [] if the network uses another allocation rule."""
    ipam, wanted = network.get("IPAM") or {}, ip_address(address)
    other_allocator = ipam.get("Driver") not in (None, "", "default") or (ipam.get("Options") or {}).get(
        "driver"
    )  # the second one is Podman's
    if other_allocator or network.get("Scope", "local") != "local":
        return []
    for pool in ipam.get("Config") or ():
        subnet = ip_network(pool["Subnet"], strict=False)
        address_range = ip_network(pool["IPRange"], strict=False) if pool.get("IPRange") else subnet
        if wanted.version != subnet.version or wanted not in address_range:
            continue
        reserved = [pool.get("Gateway"), *(pool.get("AuxiliaryAddresses") or {}).values()]
        reserved += [each.get(key) for each in (network.get("Containers") or {}).values() for key in ("IPv4Address", "IPv6Address")]
        taken = {ip_address(each.partition("/")[0]) for each in reserved if each} | {subnet.network_address}
        # Count the free addresses before listing them, since an IPv6 range can be huge.
        first, below = (
            int(address_range.network_address),
            sum(int(address_range.network_address) <= int(each) < int(wanted) for each in taken),
        )
        if int(wanted) - first - below > MAX_PLACEHOLDERS:
            return []  # too many to occupy: the new address is reported afterwards
        every = (type(wanted)(needed) for needed in range(first, int(wanted)))
        return [str(each) for each in every if each not in taken]
    return []


def _is_dynamic(attachment: NetworkAddresses) -> bool:
    """Return True if Docker assigns at least one of the addresses dynamically."""
    return any(address not in attachment.fixed for address in attachment.addresses)


def _count_free_below(attachment: NetworkAddresses, network: Mapping[str, Any]) -> int:
    """Count the free IPv4 and IPv6 addresses that would be assigned before the container's own."""
    return sum(len(free_below(network, address)) for address in attachment.addresses if address not in attachment.fixed)


def _placeholders_needed(attachment: NetworkAddresses, network: Mapping[str, Any]) -> int:
    """Return how many placeholders make the container's first dynamic address next, or 0 if they would take one of its fixed ones."""
    below = {address: len(free_below(network, address)) for address in attachment.addresses}
    needed = next((below[address] for address in attachment.addresses if address not in attachment.fixed), 0)
    return 0 if any(below[address] < needed for address in attachment.addresses if address in attachment.fixed) else needed


@contextlib.contextmanager
def container_start_lock() -> Iterator[None]:
    """Hold a lock against container starts by other processes: another run, `splitbrain heal`, or a killed run's helper."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # no place for the lock file: continue without it
            cache_root().mkdir(parents=True, exist_ok=True)
            fcntl.flock(stack.enter_context(open(cache_root() / "starts.lock", "w")), fcntl.LOCK_EX)
        yield
