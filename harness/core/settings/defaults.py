"""The defaults that the command line shares with a `Plan` and the commands. Durations are in seconds.

A stored plan omits the values that equal these, so changing one changes what stored runs mean. This module imports nothing, so that the
commands can be declared without loading the code that runs them.
"""

STORE = "store"
CLUSTER = "local"
NODES = 3
RATE = 200.0
CONCURRENCY = "2n"
OP_TIMEOUT = 2.0
HEALTHY = 5.0
TIME_LIMIT = 30.0
ROUND_LIMIT = 300.0
ALLOW_FAULTS = "--allow-faults"  # the option by which a script lets Splitbrain choose these faults for a running system
NO_FAULTS = "none"  # as the value of --nemesis
NO_VIA = "none"  # as the value of --via
NEMESIS_NAMES = ("default", "all")  # the values of --nemesis that mean the default faults
ASSESS = "assess"  # the value of --nemesis that means an assessment
INTERVAL = 10.0
FINAL_WAIT = 30.0
MAX_CONNECTIONS = 50
MAX_TRAFFIC_MB = 200.0
CHECK_TIMEOUT = 120.0
CHECK_MEMORY_MB = 4096
MOST_EXPLAINED = 3
MINIMIZE_PATIENCE = 120.0
