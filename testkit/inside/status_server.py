"""The Raft server of testkit/consensus, with a command that returns its status. It takes the same arguments."""

import json
import os
import sys
import zlib

if __name__ == "__main__":
    sys.path[0] = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))  # makes `testkit` a package

from testkit.consensus.core import succeed
from testkit.consensus.server import Server, main


class StatusServer(Server):
    boot = os.urandom(4).hex()

    def _serve_client(self, connection, command):
        if command.get("op") != "status":
            super()._serve_client(connection, command)
            return
        raft = self._core
        state = raft.machine.dump()
        state["sets"] = {name: sorted(elements) for name, elements in state["sets"].items()}
        status = {
            "boot": self.boot,
            "term": raft.storage.term,
            "vote": raft.storage.voted_for,
            "is_leader": raft.is_primary(),
            "commit": raft.commit_index,
            "last_index": raft.storage.last_index,
            "applied": raft.applied_index,
            "hash": zlib.crc32(json.dumps(state, sort_keys=True).encode()),
        }
        self._queue(connection, succeed(status))


if __name__ == "__main__":
    main(*sys.argv[1:], server_class=StatusServer)
