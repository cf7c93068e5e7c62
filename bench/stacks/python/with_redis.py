"""Notes in a Redis list, through redis-py's pool for Sentinel."""

import os

from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel
from web import serve

SENTINELS = [("sentinel1", 26379), ("sentinel2", 26379), ("sentinel3", 26379)]
SETTINGS = {"default": {}, "tuned": {"socket_timeout": 0.5, "socket_connect_timeout": 0.5, "retry": Retry(NoBackoff(), 0)}}

primary = Sentinel(SENTINELS, **SETTINGS[os.environ["SETTINGS"]]).master_for("notes", decode_responses=True)
serve(lambda title: primary.rpush("notes", title), lambda: primary.lrange("notes", 0, -1))
