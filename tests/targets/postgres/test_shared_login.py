"""The questions of a survey share a login, without holding more connections than before."""

import contextlib

import pytest

from splitbrain.targets.postgres.shared_login import borrow, share_logins


@pytest.fixture
def log():
    return []


class Connection:
    def __init__(self, log, database="shop"):
        self._log, self.options = log, {"database": database}
        self.address, self.timeout_s, self.broken = ("db", 5432), 1.0, True

    async def open(self):
        self._log.append(f"open {self.options['database']}")
        self.broken = False
        return self

    async def close(self):
        self._log.append(f"close {self.options['database']}")


async def test_a_login_is_kept_until_another_database_or_the_end(log):
    async with share_logins():
        for database in ("shop", "shop", "postgres"):
            async with borrow(Connection(log, database)):
                pass
    assert log == ["open shop", "close shop", "open postgres", "close postgres"]


@pytest.mark.parametrize("raises", [True, False])
async def test_a_connection_that_has_failed_is_not_used_again(log, raises):
    async with share_logins():
        with contextlib.suppress(OSError):
            async with borrow(Connection(log)) as first:
                if raises:
                    raise OSError
                first.broken = True
        async with borrow(Connection(log)) as second:
            assert second is not first
    assert log == ["open shop", "close shop"] * 2


async def test_outside_a_survey_each_question_logs_in(log):
    for _ in range(2):
        async with borrow(Connection(log)):
            pass
    assert log == ["open shop", "close shop"] * 2
