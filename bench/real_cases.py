"""The cases of `./dev bench real`: versions with a published bug, controls, and the searches of the hunt."""

from __future__ import annotations

import re
import shlex
import tomllib

from validation import ALLOW_FAULTS, TOP

BEFORE = "96977111"  # the last commit whose default run had 30 s of faults
BUGS, CONTROLS, HUNT = "bugs", "controls", "hunt"
VERSIONS: dict[str, dict[str, str]] = tomllib.loads((TOP / "bench" / "real_systems" / "versions.toml").read_text())
ATTACHED_MONGODB = "mongodb-attached"
SAFE_MONGODB = ("-o", "w=majority", "-o", "read_concern=linearizable")  # with that project's arbiter, the default is w: 1


def _build_fixed_line(version: dict[str, str]) -> str:
    line = re.sub(r"version=\S+", f"version={version['fixed']}", version["run"])
    return f"{line} {version.get('fixed_with', '')}".strip()


# part -> name -> the arguments that select the system
CASES = {
    BUGS: {name: version["run"] for name, version in VERSIONS.items()},
    CONTROLS: {
        ATTACHED_MONGODB: f"--compose {{project}} {ALLOW_FAULTS} {shlex.join(SAFE_MONGODB)}",
        **{f"{name}-fixed": _build_fixed_line(version) for name, version in VERSIONS.items() if "fixed" in version},
        "consul": "consul",
        "etcd": "etcd",
    },
    # The newest versions that the registries have, with settings under which they promise to lose nothing.
    HUNT: {
        "hunt-nats": "nats -o version=2.15.1 -o sync=always",
        "hunt-etcd": "etcd -o version=3.5.16 --cluster docker",
        "hunt-mongodb": "mongodb -o version=8.3.7",
        "hunt-pysyncobj": "examples/raft_library/target.py -o version=0.3.17",
        "hunt-redis": "bench/real_systems/targets.py:RedisVersion -o version=8.8.0 -o topology=single -o persistence=aof-always --nodes 1",
        "hunt-ovsdb": "examples/ovsdb.py",
    },
}
