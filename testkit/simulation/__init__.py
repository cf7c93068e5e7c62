"""A simulated cluster: the real command tests a store that exists only in virtual time, and that knows what really happened.

Start with `running.py`, which has `assess` and `play`. docs/development/ci.md has an example.

stores        the switches that describe a store
servers       what one node holds, and which faults act on it
replication   how the servers of one shard accept, copy and lose writes, and elect a primary
world         all shards, and the passing of time
truth         what really happened in one run
faults        the fault backend
target        the store as a target, with its client
cluster       the cluster and its copies
clock         the virtual clock
running       runs the command
company       lets an assessment's rows count as played beside others
series        runs `search` and `shrink`
random_runs   draws a store and a schedule from a seed
comparison    holds a run's results against the truth
"""
