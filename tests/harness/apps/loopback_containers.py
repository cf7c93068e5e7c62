"""An application whose containers stand for servers on the loopback address."""

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.core.protocols.containers import Container


class LoopbackApplication(Application):
    """Containers that are only facts. Each is its own service, unless it names one, and `ports` maps it to its server on loopback."""

    def __init__(self, *containers, **ports):
        super().__init__({each.name: each for each in containers}, {each.name: each.service or each.name for each in containers}, [])
        self.ports = ports

    def _find_endpoint(self, name, port):
        return "127.0.0.1", self.ports[name]

    def describe_logs(self, service):
        return f"logs {service}"


LoopbackApplication.__abstractmethods__ = frozenset()


def build_container(name, command, service="", **env):
    return Container(name=name, service=service, command=tuple(command.split()), processes=(tuple(command.split()),), env=env)
