"""The Raft store of testkit/consensus, with a status and all the usual invariants. `-o bug=term-not-saved` breaks some."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))  # `testkit` is not installed

import splitbrain as sb
from testkit.consensus import base_target
from testkit.consensus.raft.node import Raft

SERVER = "testkit/inside/status_server.py"


class RaftWithStatus(base_target.ConsensusTarget):
    name, core = "raft", Raft

    def recipe(self):
        recipe = super().recipe()
        return recipe._replace(files={**recipe.files, SERVER: Path(__file__).with_name("status_server.py")})

    def service(self, node, site):
        plain_server = site.file("testkit/consensus/server.py")
        return sb.Service([site.file(SERVER) if word == plain_server else word for word in super().service(node, site).argv])

    async def node_status(self, access):
        return await base_target.ask_once(self.client(access), op="status")

    def status_invariants(self):
        return [
            sb.NeverDecreases("term", durable=True),
            sb.NeverDecreases("commit"),
            sb.OneVotePerTerm(durable=True),
            sb.OneLeaderPerTerm(),
            sb.SameStateAtIndex(),
            sb.Holds("commit is within the log", lambda commit, last_index: commit <= last_index),
        ]
