"""An ordinary Flask application on PostgreSQL. CACHE_TYPE chooses a backend of Flask-Caching, and QUEUE_HOST hands its writes to RQ."""

import contextlib
import os
import time
import uuid

import psycopg2
from flask import Flask, request
from flask_caching import Cache
from redis import Redis
from rq import Queue

app = Flask(__name__)
settings = {name: value for name, value in os.environ.items() if name.startswith("CACHE_")}
cache = Cache(app, config={"CACHE_TYPE": "NullCache", "CACHE_THRESHOLD": 100_000, "CACHE_DEFAULT_TIMEOUT": 0, **settings})


def query(statement, *values):
    with contextlib.closing(psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=2)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement, values)
        return [{"id": order_id, "title": title} for order_id, title in cursor] if cursor.description else []


def store(order):
    query("INSERT INTO orders VALUES (%s, %s)", order["id"], order["title"])


def store_slowly(order):
    """The job. RQ does not retry one that fails, so an outage of the database drops it."""
    time.sleep(float(os.environ["JOB_S"]))
    store(order)


@app.post("/migrate")
def migrate():
    query("CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY, title text)")
    return query("CHECKPOINT")


@app.post("/orders")
def create():
    order = {"id": uuid.uuid4().hex, "title": request.json["title"]}
    if "QUEUE_HOST" in os.environ:
        Queue(connection=Redis(os.environ["QUEUE_HOST"])).enqueue("orders.store_slowly", order)
        return order, 202
    store(order)
    cache.set(order["id"], order)
    return order, 201


@app.get("/orders")
def list_all():
    return query("SELECT * FROM orders")


@app.get("/orders/<order_id>")
def read(order_id):
    return cache.get(order_id) or next(iter(query("SELECT * FROM orders WHERE id = %s", order_id)), ("", 404))


@app.delete("/orders/<order_id>")
def remove(order_id):
    cache.delete(order_id)
    return query("DELETE FROM orders WHERE id = %s", order_id)
