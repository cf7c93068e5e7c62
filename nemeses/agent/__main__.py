"""Entry point of the agent, which runs as a folder, as a zip file, or as `python -m splitbrain.nemeses.agent`.

A folder or zip file that is run as a program is not a package, but the agent's modules use relative imports. In that case this module
creates a package for them.
"""

from __future__ import annotations

import os
import sys

if __package__:
    from .serve import main
else:
    import types

    package = types.ModuleType("splitbrain_agent")
    package.__path__ = [os.path.dirname(os.path.abspath(__file__))]  # a zip's path works too
    sys.modules["splitbrain_agent"] = package
    from splitbrain_agent.serve import main  # type: ignore[import-not-found,no-redef]

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
