"""Decides whether a command or a configuration may be repeated in a run's folder.

Masking would make such a text useless, so it is withheld as a whole. That costs little, and therefore any doubt counts as a secret.
"""

from __future__ import annotations

import re

from splitbrain.harness.core.masking import MASK, mask_distinctive

_REFERENCE = re.compile(r"\$+(?:\w+|\{\w+(?::?\?[^{}]*|:?-)?\}|\(cat [^()]*\))")  # a default value would be spelled out
_VALUE = r"""[\\"']*\0*[^\s\0\\"';]"""  # references have been replaced by NUL
_SECRET = re.compile(
    rf"""(?:(?<![.g])pass|(?<!native_)(?<!sha2_)password|passwd|passphrase|pwd|secret|token|auth|[-_]key|identified\ by)
         [\\"']*(?:\s*[=:][ ]*|\s+){_VALUE}
      | ://[^\s/:@]*:\0*[^\s\0@/][^\s@/]*@                    # in a URL
      | nats://[^\s\0/:@]+@                                   # a token
      | -cli\b.*\s-a\s+{_VALUE}                               # redis-cli
      | \b(?:mysql|mariadb)\S*\s(?:.*\s)?(?-i:-p){_VALUE}
      | user\s.*\bon\s.*[>\#]{_VALUE}                         # a rule of Redis's ACL
      | :[^\s:]+:[^\s:]+:[^\s:]+:{_VALUE}                     # a line of .pgpass
    """,
    re.IGNORECASE | re.VERBOSE,
)


def has_written_secret(text: str) -> bool:
    """Return whether the text may spell out a secret. A reference such as ${PASSWORD} does not."""
    literal = _REFERENCE.sub("\0", text)
    if _SECRET.search(literal):
        return True
    return any(MASK in mask_distinctive(part) for part in literal.split("\0"))
