"""Publishes confirmed, persistent messages with pika to a durable queue that names no type: python rabbitmq_app.py HOST..."""

import sys

import pika
from outages import watch

QUEUE = "orders"
channel = None


def publish(number: int) -> None:
    global channel
    if channel is None or not channel.is_open:
        channel = pika.BlockingConnection([pika.ConnectionParameters(host) for host in sys.argv[1:]]).channel()
        channel.confirm_delivery()
        channel.queue_declare(QUEUE, durable=True)
    channel.basic_publish("", QUEUE, str(number), pika.BasicProperties(delivery_mode=2), mandatory=True)


def read_all() -> set[int]:
    """Return the queue's messages. Closing the channel puts them back."""
    with channel.connection.channel() as reading:
        count = reading.queue_declare(QUEUE, passive=True).method.message_count
        deliveries = reading.consume(QUEUE)
        return {int(next(deliveries)[2]) for _ in range(count)}


watch(publish, read_all)
