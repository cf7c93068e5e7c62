"""How a target declares the settings that a project keeps outside its files, so that a copy can get them, or be known to lack them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import ClassVar, NamedTuple, Protocol, runtime_checkable

from splitbrain.harness.core.protocols.site import Access

Files = Mapping[str, str]  # path within a data folder -> text


class StoredSettings(NamedTuple):
    """Settings that a server keeps in files of its data folder. Each has either `write` or `send`.

    markers  patterns for the names of files, one of which is in such a folder from the server's first start on
    files    patterns for the further paths in that folder that `read` needs
    read     returns name -> value, without the settings that must differ between a server and its copy, such as its role and its peers
    write    given the copy's files, the original's and some names, returns the files with which the copy has those settings as the original
             does. The server is then restarted
    send     gives a running cluster those settings of the original, through one node, and returns once they are in effect
    can_start_with  given the text of a marker that a service's command names, returns whether a copy can start with it unchanged
    """

    markers: tuple[str, ...]
    files: tuple[str, ...]
    read: Callable[[Files], Mapping[str, str]]
    write: Callable[[Files, Files, Collection[str]], Files] | None = None
    send: Callable[[Access, Files, Collection[str]], Awaitable[None]] | None = None
    can_start_with: Callable[[str], bool] = lambda _: False

    def is_in(self, files: Files) -> bool:
        """Return whether these are the files of such a folder."""
        return any(fnmatchcase(name, marker) for name in files for marker in self.markers)


class LiveSetting(NamedTuple):
    """A setting that can decide a verdict, and that can be changed in a running server. Its value is no secret.

    remedy     how to give a copy this value; {service} stands for the name of the service
    is_stored  it is kept with the data, so that a new container has it too
    """

    value: str
    remedy: str
    is_stored: bool = False


@runtime_checkable
class HasStoredSettings(Protocol):
    """A target whose servers keep settings in files of their data folders."""

    stored_settings: ClassVar[Sequence[StoredSettings]]


@runtime_checkable
class HasLiveSettings(Protocol):
    """A target whose servers can be given settings that no file shows."""

    async def read_live_settings(self, access: Access) -> Mapping[str, LiveSetting]:
        """Return them by name, without changing anything. It is asked of a running original and of its copy, and may raise."""
        ...
