"""The clients' options and login. Detection needs them for every project, so this module must not load kafka-python, which is slow."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from splitbrain.harness.core.settings.options import Option

CLIENT_PORT = 9092
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
ACKS = {"all": -1, "1": 1}
TRANSACTION_TIMEOUT_S = 5.0
USUAL_REPLICAS, MAX_REPLICAS = 3, 32767
OPTIONS: Mapping[str, Option] = {
    "acks": Option("all", "who must have a record before it is acknowledged: all in-sync replicas, or the leader", choices=tuple(ACKS)),
    "replicas": Option(
        USUAL_REPLICAS,
        "replicas of the run's topics, at most one for each broker; on a Compose project, as its topics have or get by default",
        bounds=(1, MAX_REPLICAS),
        follows_project=True,
    ),
    "user": Option("", "user name for SASL"),
    "password": Option("", "password for SASL", secret=True),
    "mechanism": Option("PLAIN", "SASL mechanism", choices=MECHANISMS),
    "transaction_timeout": Option(TRANSACTION_TIMEOUT_S, "seconds after which a broker may abort an abandoned transaction"),
}


@dataclass(frozen=True)
class Login:
    """Credentials for SASL."""

    mechanism: str
    user: str
    password: str = field(repr=False)
