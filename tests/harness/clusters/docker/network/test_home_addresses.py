"""At which addresses a container is started again. No Engine is used."""

import pytest

from splitbrain.harness.clusters.docker.network.address_restore import NetworkAddresses
from splitbrain.harness.clusters.docker.network.home_addresses import HomeAddresses
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot


class Container:
    def __init__(self):
        self.homes, self.snapshot = HomeAddresses(), None

    def see(self, started, address="", container="id"):
        """Return the addresses of its next start."""
        homes = (NetworkAddresses("net", "default", (address,)),) if address else ()
        now = ContainerSnapshot(container, bool(address), False, 0, None, "", False, (), {}, {}, False, "", homes=homes, started=started)
        self.snapshot = now._replace(came_from=self.homes.choose("n1", self.snapshot, now))
        return [address for home in self.snapshot.came_from for address in home.addresses]


def test_a_container_keeps_its_first_address():
    container = Container()
    container.see("first", "10.0.0.2")
    assert container.see("first") == container.see("second", "10.0.0.9") == ["10.0.0.2"]
    assert container.see("third", "10.0.0.9", container="successor") == ["10.0.0.9"]


@pytest.mark.parametrize("address_at_release", ["10.0.0.2", ""], ids=["running", "down"])
def test_a_released_container_keeps_the_address_that_it_had_last(address_at_release):
    container = Container()
    container.see("first", "10.0.0.2")
    container.see("first", address_at_release)
    container.homes.release("n1", container.snapshot)
    assert container.see("first", address_at_release) == container.see("first") == []
    assert container.see("second", "10.0.0.8") == ["10.0.0.8"]
    assert container.see("third", "10.0.0.9") == container.see("third") == ["10.0.0.9"]
