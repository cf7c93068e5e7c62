"""Says what an error means without the name of its Python class, for verdicts and progress.

Histories keep the names, since checkers and programs read them there. So does a bug, whose class is half of its message.
"""

from __future__ import annotations

import re

from splitbrain.harness.core.secrets.masking import mask

MEANINGS = {  # of the errors that often come without a message
    "TimeoutError": "no answer in time",
    "CancelledError": "the request was cancelled",
    "ConnectionRefusedError": "the connection was refused",
    "ConnectionResetError": "the connection was reset",
    **dict.fromkeys(("BrokenPipeError", "ConnectionAbortedError", "EOFError", "IncompleteReadError"), "the connection was closed"),
    "ConnectionError": "the connection failed",
}
BUGS = frozenset(
    f"{kind}Error"
    for kind in ("Assertion", "Attribute", "Import", "Index", "Key", "ModuleNotFound", "Name", "NotImplemented", "Recursion", "Type")
) | {"UnboundLocalError", "ValueError", "ZeroDivisionError"}
MAX_MESSAGE_CHARS = 160
NO_CLIENT = "no-client: "  # begins the error of an operation whose client could not connect
NOT_SENT = "not sent: "  # begins that of a request which never left the client
_OWN_CLASSES = "Definite|Indefinite|NotLeader|Compacted|UndeclaredReply|UnreadableReply"
_AMQP_CLASSES = r"Channel[A-Z]\w+|ConnectionClosed"
_CLASS = re.compile(rf"(\w*(?:Error|Exception)|{_OWN_CLASSES}|{_AMQP_CLASSES})(?:: (.*))?", re.DOTALL)


def explain_error(error: BaseException) -> str:
    """Return the first line of an error's message, shortened and with secrets masked, or what its class means if it has none."""
    message = mask(str(error)).strip().partition("\n")[0][:MAX_MESSAGE_CHARS]
    return _choose_words(type(error).__name__, reword_op_error(message)) if message else name_error(error)


def name_error(error: BaseException) -> str:
    """Return what an error without a message means. That is the name of its class only if nothing else is known."""
    return next((MEANINGS[cls.__name__] for cls in type(error).__mro__ if cls.__name__ in MEANINGS), type(error).__name__)


def reword_op_error(text: str) -> str:
    """Return an operation's error, as its history has it, without the names of classes. A client may have wrapped one in another."""
    if text.startswith(NO_CLIENT):
        return f"no connection: {reword_op_error(text.removeprefix(NO_CLIENT))}"
    if text.startswith(NOT_SENT):
        return NOT_SENT + reword_op_error(text.removeprefix(NOT_SENT))
    match = _CLASS.fullmatch(text)
    return _choose_words(match[1], reword_op_error(match[2]) if match[2] else "") if match else text


def _choose_words(name: str, message: str) -> str:
    if not message:
        return MEANINGS.get(name, name)
    return f"{name}: {message}" if name in BUGS else message
