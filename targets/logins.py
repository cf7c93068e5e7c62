"""How a target's detection lists the logins that a container offers. `harness/clusters/survey/logins.py` then lets the server choose."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable

from msgspec.structs import replace

from splitbrain.harness.core.protocols.containers import Container, Instance, LoginRank, OfferedLogin
from splitbrain.harness.core.secrets.password_syntax import is_secret_name
from splitbrain.harness.core.secrets.secret_search import SECRETS_FOLDER, holds_name

MAX_PASSWORDS_PER_ACCOUNT = 2  # a usual policy locks an account at the third wrong one
MAX_LOGINS = 6
NO_LOGIN = OfferedLogin({}, LoginRank.LAST_RESORT)  # for a server that ignores what its container offers


def offer_logins(instance: Instance, logins: Iterable[OfferedLogin], default_user: str = "") -> Instance:
    """Return the instance with the few likeliest of these logins. The first is also among its options.

    `default_user` is the account that a client uses if a login names none.
    """
    kept: list[OfferedLogin] = []
    for login in sorted(logins, key=lambda login: login.order):
        same_account = [other for other in kept if (other.account or default_user) == (login.account or default_user)]
        is_repeated = any(_omit_account(other) == _omit_account(login) for other in same_account)
        if not is_repeated and len(same_account) < MAX_PASSWORDS_PER_ACCOUNT:
            kept.append(login)
    if not kept:
        return instance
    # A container that shows nothing, such as a replica's, leaves the choice to the others.
    offered = tuple(kept[:MAX_LOGINS]) if any(login.account or login.has_secret for login in kept) else ()
    return replace(instance, options={**instance.options, **kept[0].options}, logins=offered)


def _omit_account(login: OfferedLogin) -> dict[str, str]:
    return {name: value for name, value in login.options.items() if value and not login.is_account(name)}


def list_loose_passwords(container: Container) -> list[str]:
    """Return the container's Compose secrets that may be a password, although no variable or flag says whose. A script may read them."""
    mounted = {path: text for path, text in container.secrets.items() if posixpath.dirname(path) == SECRETS_FOLDER}
    known = {text.strip() for text in (*container.env.values(), *container.words())}
    paths = [path for path, text in mounted.items() if text and "\n" not in text and text.strip() not in known]
    paths = [path for path in paths if not holds_name(posixpath.basename(path))]
    paths.sort(key=lambda path: not is_secret_name(posixpath.basename(path)))
    return [mounted[path] for path in paths]
