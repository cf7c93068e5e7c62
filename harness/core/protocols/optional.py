"""Gives an extension the optional members of its protocol, so that no caller has to ask whether it has them.

A protocol's optional members are declared once, with their defaults, in a class such as `ClusterDefaults`. Built-in clusters and faults
inherit from it. An extension need not inherit from anything, and may be older than a member, so it is wrapped where it is loaded.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol


class Defaults(Protocol):
    """The base of the defaults that are inherited. They come last: in `class Mine(Fault, Mixin)`, a default hides no member of `Mixin`."""

    def __init_subclass__(cls, **arguments: Any) -> None:
        super().__init_subclass__(**arguments)
        defaults = [base for base in cls.__mro__ if Defaults in base.__bases__]
        for name in {name for base in defaults for name in vars(base) if not name.startswith("_")}:
            owners = [base for base in cls.__mro__ if name in vars(base)]
            if owners[0] in defaults and (mixins := [base for base in owners if base not in defaults]):
                setattr(cls, name, vars(mixins[0])[name])


class SiteDefaults(Protocol):
    """The optional members of a `Site`, which only some sites need.

    No site inherits from it: a wrapper that leads `endpoint` through a relay would hand on a `named_endpoint` that avoids the relay.
    """

    is_copy: bool = False  # the nodes are a disposable copy, which has no other users
    endpoint: Callable[[Any, int], tuple[str, int]]
    own_options: Mapping[str, Mapping[str, Any]] = {}  # node -> those of its options that differ from the target's
    password: str = ""  # made for one run, if other users of a machine can reach the servers that it starts
    redirect: Callable[[str, int], tuple[str, int] | None] | None = None  # (host, port) -> the relay's address, if it is a server's
    divert: Callable[[str, int], tuple[str, int]] | None = None  # likewise -> where it must go, if strangers may take nodes' addresses

    def pin_endpoints(self) -> None:
        """From now on, give out only endpoints that another process may keep: they never lead to a stranger."""
        return

    def named_endpoint(self, node: Any, port: int) -> tuple[str, int]:
        """Return the endpoint under the name that the user gave it."""
        return self.endpoint(node, port)

    def list_addresses(self, node: Any) -> Sequence[str]:
        """Return the node's addresses on all networks. Unless the site follows them, they are those that were detected."""
        return node.instance.addresses if node.instance else ()


class MembershipDefaults(Protocol):
    """The optional members of a `Membership`, which describes them."""

    async def introduce(self, access: Any, member: Any) -> None:
        """Do nothing: the new node joins by itself."""
        return


def with_defaults(extension: Any, defaults: type) -> Any:
    """Return an object or a class with the members of `defaults` that it lacks. It is never changed."""
    cls = extension if isinstance(extension, type) else type(extension)
    return extension if defaults in cls.__mro__ else _Completed(extension, defaults)


class _Completed:
    """Stands in for an extension. Its own members come first, also those that it sets later or finds with `__getattr__`."""

    def __init__(self, extension: Any, defaults: type) -> None:
        vars(self).update(_Completed__extension=extension, _Completed__defaults=defaults)

    def __getattr__(self, name: str) -> Any:
        try:
            return getattr(self.__extension, name)
        except AttributeError:
            if name.startswith("_") or name not in vars(self.__defaults):
                raise
        default = vars(self.__defaults)[name]
        return default.__get__(self, type(self)) if hasattr(default, "__get__") else default  # binds a method

    def __setattr__(self, name: str, value: Any) -> None:
        if name in vars(self.__defaults) and not hasattr(self.__extension, name):
            vars(self)[name] = value
        else:
            setattr(self.__extension, name, value)

    def __call__(self, *arguments: Any) -> Any:
        """Create an instance of the wrapped class, which has the defaults too."""
        return with_defaults(self.__extension(*arguments), self.__defaults)

    def __reduce__(self) -> tuple[Any, ...]:
        return with_defaults, (self.__extension, self.__defaults)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        """The extension's class, so that `isinstance` still recognizes it. A wrapped class is not a class itself."""
        return _Completed if isinstance(self.__extension, type) else self.__extension.__class__
