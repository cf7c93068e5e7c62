"""Notes in PostgreSQL, through SQLAlchemy's pool and psycopg2. libpq finds the primary among the hosts."""

import os
import time

from sqlalchemy import create_engine, text
from sqlalchemy.exc import OperationalError
from web import serve

URL = "postgresql+psycopg2://postgres:example-password@/postgres?host=pg1,pg2,pg3&target_session_attrs=read-write"
TIMEOUTS = {"connect_timeout": 2, "tcp_user_timeout": 2000, "keepalives_idle": 1, "keepalives_interval": 1}
SETTINGS = {"default": {}, "tuned": {"pool_pre_ping": True, "pool_timeout": 2, "connect_args": TIMEOUTS}}

engine = create_engine(URL, **SETTINGS[os.environ["SETTINGS"]])


def add_title(title: str) -> None:
    with engine.begin() as connection:
        connection.execute(text("insert into notes values (:title)"), {"title": title})


def list_titles() -> list[str]:
    with engine.connect() as connection:
        return list(connection.scalars(text("select title from notes")))


def create_table() -> None:
    """Wait for the database, and create the table."""
    while True:
        try:
            with engine.begin() as connection:
                connection.execute(text("create table if not exists notes (title text)"))
            return
        except OperationalError:
            time.sleep(1)


create_table()
serve(add_title, list_titles)
