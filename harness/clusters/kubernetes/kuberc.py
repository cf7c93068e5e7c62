"""Keeps the user's kubectl preferences from changing Splitbrain's commands.

A `kuberc` file can give any option a default. With the recommended `delete --interactive`, kubectl deletes nothing and exits with 0;
`--dry-run`, `--force` or `--all-namespaces` would be as bad. So defaults and aliases are left out. The file's policy for credential plugins
protects the user, and is kept.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from pathlib import Path

from splitbrain.harness.clusters.install.recipes import cache_root
from splitbrain.harness.core.errors import SetupError

PREFERENCES = "defaults|overrides|aliases"  # `overrides` is the name of `defaults` in v1alpha1
# A top-level key of a YAML block mapping, and the indented lines, list items and comments below it.
PREFERENCE_BLOCK = re.compile(rf"""^["']?(?:{PREFERENCES})["']?\s*:.*\n(?:(?:[ \t#].*|-(?:[ \t].*)?)?\n)*""", re.MULTILINE)
PREFERENCE_KEY = re.compile(rf"""^[^#\n]*\b(?:{PREFERENCES})["']?\s*:""", re.MULTILINE)


def choose_kuberc() -> str:
    """Return the kuberc for our commands: "off", a file with only the user's policy, or "" if there are no preferences."""
    if os.environ.get("KUBERC") == "off":
        return ""
    # Both count, because kubectl 1.34 ignores a path in KUBERC.
    paths = [path for path in (os.environ.get("KUBERC", ""), os.path.expanduser("~/.kube/kuberc")) if os.path.isfile(path)]
    texts = {path: Path(path).read_text(errors="replace") for path in paths if os.access(path, os.R_OK)}
    path, text = next((each for each in texts.items() if "credentialPlugin" in each[1]), ("", ""))
    if not text:
        return "off" if texts else ""
    policy = _remove_preferences(text)
    hint = "write it as an ordinary YAML block, or set KUBERC=off"
    if PREFERENCE_KEY.search(policy):
        raise SetupError(f"the defaults in {path} cannot be separated from its policy for credential plugins", "nothing was touched", hint)
    # The copy must outlive this process, since a kubectl deletes the agent pods after its death.
    copy = cache_root() / "kuberc" / hashlib.sha256(policy.encode()).hexdigest()[:16]
    try:
        if not copy.exists():
            copy.parent.mkdir(parents=True, exist_ok=True)
            (unfinished := copy.with_suffix(f".{os.urandom(4).hex()}")).write_text(policy)
            unfinished.replace(copy)
    except OSError as error:
        hint = "set SPLITBRAIN_CACHE to a writable folder, or KUBERC=off"
        raise SetupError(f"a copy of {path} without its defaults cannot be written: {error}", "nothing was touched", hint) from error
    return str(copy)


def _remove_preferences(text: str) -> str:
    try:
        return json.dumps({key: value for key, value in dict(json.loads(text)).items() if not re.fullmatch(PREFERENCES, key)})
    except (ValueError, TypeError):
        return PREFERENCE_BLOCK.sub("", f"{text}\n")
