"""Sends to six new topics with kafka-python's defaults, and prints the time, the number and the offset of each acknowledgement."""

import itertools
import time
from functools import partial
from typing import Any

from kafka import KafkaProducer
from kafka.errors import KafkaError

TOPICS = ["orders", "payments", "mails", "stock", "audit", "returns"]


def connect() -> KafkaProducer:
    """Return a producer, as soon as the brokers have created the topics."""
    while True:
        try:
            producer = KafkaProducer(bootstrap_servers=[f"kafka{number}:19092" for number in (1, 2, 3)])
            for topic in TOPICS:
                producer.send(topic, b"0").get(60)
        except KafkaError:
            time.sleep(2)
        else:
            return producer


def report(topic: str, number: int, outcome: Any) -> None:
    """Print a send's offset, or its error."""
    if isinstance(outcome, Exception):
        print(f"{time.time():.2f} error {topic} {number} {outcome!r}", flush=True)
    else:
        print(f"{time.time():.2f} ok {topic} {number} {outcome.offset}", flush=True)


def main() -> None:
    """Send to each topic twice a second, for ever."""
    producer = connect()
    for number in itertools.count(1):
        for topic in TOPICS:
            try:
                producer.send(topic, str(number).encode()).add_both(partial(report, topic, number))
            except KafkaError as error:
                report(topic, number, error)
        time.sleep(0.5)


main()
