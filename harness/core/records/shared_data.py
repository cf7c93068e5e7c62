"""What a run records about servers that keep their data in the same place on the host. The event `subject` has it as `shared_data`."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.util.formatting import format_name_list


class SharedData(msgspec.Struct, omit_defaults=True):
    """Several containers that write the same files, or could come to.

    folders   service, or a container without one -> where it has the shared folder
    files     the names that they have in common there; none if each takes the whole folder
    setting   they share these files only once a server has this setting, as NAME=VALUE
    is_unconfirmed  they mount the same folder, but not all have told which files they use
    """

    folders: dict[str, str]
    files: list[str] = []
    setting: str = ""
    is_unconfirmed: bool = False

    @property
    def is_in_effect(self) -> bool:
        """Whether they are known to overwrite each other's data as they are set up now."""
        return not self.setting and not self.is_unconfirmed

    def describe(self) -> str:
        """Return a sentence that names the servers, the folder and the files."""
        if len(set(self.folders.values())) == 1:
            servers, folder = format_name_list(list(self.folders)), next(iter(self.folders.values()))
            if len(self.folders) == 1:
                servers = f"the containers of {servers}"
        else:
            servers, folder = format_name_list([f"{name} ({folder})" for name, folder in self.folders.items()]), "on the host"
        if self.is_unconfirmed:
            return f"{servers} mount the same folder {folder}, and may write the same files there"
        shares = f"{servers} share the data folder {folder}"
        if self.setting:
            return f"{shares}, and with {self.setting} they would all write {format_name_list(self.files)} there"
        written = f"the same {format_name_list(self.files)}" if self.files else "the same files"
        return f"{shares} and write {written}, so each can overwrite or load another's data"

    def advise(self) -> str:
        """Return how to separate them, as a sentence."""
        if len(self.folders) == 1:
            separation = f"Make each container of {next(iter(self.folders))} a service with a volume or host folder of its own"
        else:
            separation = f"Give each of {format_name_list(list(self.folders))} a volume or host folder of its own"
        return f"{separation}. First back up the data through the servers: the shared files may hold that of only one"
