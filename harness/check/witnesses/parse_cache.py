"""Lets a witness verifier reuse the operations that a checker has parsed from a history.

A checker and its verifier share the parser and nothing else. Parsing a large history again for each of eight witnesses would take longer
than the check. Callers must not modify what a parser returns. Nothing is cached outside `use_parse_cache`.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")
ParseCache = list[tuple[object, tuple[Any, ...], Any]]  # (parser, its arguments, its result)
_current: ContextVar[tuple[ParseCache, bool] | None] = ContextVar("readings, and whether they are reused", default=None)


def cached_parser(parser: Callable[P, T]) -> Callable[P, T]:
    """Cache a pure function of a history and options. Histories are compared by identity, and options by value."""

    @functools.wraps(parser)
    def read(*arguments: P.args, **named: P.kwargs) -> T:
        current = _current.get()
        if current is None or named:
            return parser(*arguments, **named)
        cache, reuse = current
        for position, (cached_function, cached_arguments, result) in enumerate(cache):
            if cached_function is parser and cached_arguments == arguments:
                if reuse:
                    return result  # type: ignore[no-any-return]
                del cache[position]
                break
        result = parser(*arguments, **named)
        cache.append((parser, arguments, result))
        return result

    return read


@contextmanager
def use_parse_cache(cache: ParseCache, *, reuse: bool = False) -> Iterator[None]:
    """Store the results of cached parsers in the given list. They are returned again only with `reuse`, so a checker always parses."""
    token = _current.set((cache, reuse))
    try:
        yield
    finally:
        _current.reset(token)
