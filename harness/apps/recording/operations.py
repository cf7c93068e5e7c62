"""Reads what a request asks for if many share one path: in GraphQL, JSON-RPC, XML-RPC or SOAP, or by a form's `_method` or `action`.

These protocols also put a refusal or a failure into an answer with status 200, so its body decides how the request ended.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator
from typing import Any, Literal, NamedTuple
from urllib.parse import parse_qsl

from splitbrain.harness.apps.recording import fields
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.store.trials import Outcome

MAX_NAME_CHARS = 60
# Strings and comments are tokens too, so that their braces do not count.
GRAPHQL_TOKEN = re.compile(r'"""(?:[^\\]|\\.)*?"""|"(?:[^"\\\n]|\\.)*"|#.*?$|\.\.\.|[@$]?\w+|[{}():]', re.DOTALL | re.MULTILINE)
GRAPHQL_KINDS = ("query", "mutation", "subscription")
IDENTIFIER = re.compile(r"[A-Za-z_][\w.:/-]{0,59}", re.ASCII)  # as a program's source has it
FORM_ACTION = re.compile(r"(?=.{,40}$)[A-Za-z][a-z]*([_.:/-]?[A-Za-z][a-z]+)*")  # stricter, since a form's field may hold users' data
XML_RPC_METHOD = re.compile(rb"<methodCall>\s*<methodName>\s*([\w.:/-]+)")
SOAP_ACTION = re.compile(rb'([A-Za-z_][\w.-]*)"?\s*$')
SOAP_CONTENT_TYPE = re.compile(rb'application/soap\+xml.*;\s*action="([^"]*)"')  # version 1.2 has no SOAPAction
DOCUMENT_HASH = re.compile(r"(?:\w+:)?([0-9a-fA-F]{8})[0-9a-fA-F]{24,}")
PERSISTED_FIELDS = frozenset(("documentId", "doc_id", "id", "query", "operationName", "variables", "extensions"))
GRAPHQL_REFUSALS = (  # the codes of Apollo Server and of Hasura
    *("BAD_USER_INPUT", "BAD_REQUEST", "FORBIDDEN", "UNAUTHENTICATED", "GRAPHQL_PARSE_FAILED", "GRAPHQL_VALIDATION_FAILED"),
    *("constraint-violation", "permission-error", "access-denied", "validation-failed"),
)
JSON_RPC_REFUSALS = (-32700, -32600, -32601, -32602)  # the request was malformed, so no method has run


class Operation(NamedTuple):
    """What a request asks for. It `is_query` if its protocol says that it only reads."""

    name: str = ""
    protocol: Literal["", "GraphQL", "JSON-RPC"] = ""
    is_query: bool = False


class Definition(NamedTuple):
    """An operation or a fragment in a GraphQL document. `selection` are the tokens between its outer braces, without any arguments."""

    kind: str
    name: str
    selection: list[str]


def read_operation(request: RecordedRequest) -> Operation:
    """Return a request's operation. A batch is named by its first call that may write."""
    body = _read_body(request)
    batch = [_read_call(call) for call in _list_calls(request, body)]
    if calls := [call for call in batch if call]:
        first = next((call for call in calls if not call.is_query), calls[0])
        return first._replace(is_query=False) if None in batch else first  # a call that cannot be read may write
    if match := XML_RPC_METHOD.search(body[:1000]) or SOAP_ACTION.search(_read_soap_action(request)):
        return Operation(match[1].decode()[:MAX_NAME_CHARS])
    form = dict(reversed(list(fields.list_fields(request))))
    # A call that is too long or is in chunks cannot be parsed, but its first fields can.
    if operation := _read_call({name: form[name] for name in ("query", "operationName", "jsonrpc", "method") if name in form}):
        return operation._replace(is_query=False)  # the rest may be a batch
    actions = (form.get(name, "") for name in ("operationName", "_method", "action"))
    return Operation(next(filter(FORM_ACTION.fullmatch, actions), ""))


def classify_answer(request: RecordedRequest, value: Any) -> Outcome:
    """Return how a request ended that got a successful status and this JSON.

    An error is taken for a refusal only if its code says so. Any other may come after a part of the work, or all of it.
    """
    results = value if isinstance(value, list) else [value]
    has_error = any(isinstance(result, dict) and (result.get("errors") or result.get("error")) for result in results)
    if not has_error or not (protocol := read_operation(request).protocol):
        return "ok"
    outcomes = {_classify_graphql(result) if protocol == "GraphQL" else _classify_json_rpc(result) for result in results}
    return outcomes.pop() if len(outcomes) == 1 else "unsure"


def _classify_graphql(result: Any) -> Outcome:
    if not isinstance(result, dict) or not isinstance(errors := result.get("errors"), list) or not errors:
        return "ok"
    data = result.get("data")
    if isinstance(data, dict) and any(value is not None for value in data.values()):
        return "unsure"  # a part of the operation has succeeded
    return "refused" if all(map(_is_graphql_refusal, errors)) else "unsure"


def _is_graphql_refusal(error: Any) -> bool:
    """Return True if an error says that the operation was declined before it wrote anything."""
    if not isinstance(error, dict):
        return False
    path = error.get("path")
    if isinstance(path, list) and len(path) > 1:
        return False  # below a mutation's own field, an error comes from reading its result, after it has written
    extensions = error.get("extensions")
    return isinstance(extensions, dict) and extensions.get("code") in GRAPHQL_REFUSALS


def _classify_json_rpc(result: Any) -> Outcome:
    if not isinstance(result, dict) or not (error := result.get("error")):
        return "ok"
    return "refused" if isinstance(error, dict) and error.get("code") in JSON_RPC_REFUSALS else "unsure"


def _read_body(request: RecordedRequest) -> bytes:
    data = request.data[: fields.MAX_SEARCHED_BYTES]
    return data if request.is_http2 else data.partition(b"\r\n\r\n")[2]


def _read_soap_action(request: RecordedRequest) -> bytes:
    headers = dict(request.headers)
    match = SOAP_CONTENT_TYPE.match(headers.get(b"content-type", b""))
    return match[1] if match else headers.get(b"soapaction", b"")


def _list_calls(request: RecordedRequest, body: bytes) -> list[Any]:
    """Return the JSON values in a request that may each be a call."""
    content_type = dict(request.headers).get(b"content-type", b"").lower()
    if content_type.partition(b";")[0].strip() == b"application/graphql":
        return [{"query": body.decode(errors="replace")}]
    text = body.decode(errors="replace")
    if content_type.startswith(b"multipart/"):  # an upload in GraphQL
        text = dict(fields.list_fields(request)).get("operations", "")
    elif not text:
        return [dict(parse_qsl(request.target.partition("?")[2]))]
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        return []
    return value if isinstance(value, list) else [value]


def _read_call(call: Any) -> Operation | None:
    if not isinstance(call, dict):
        return None
    document = call.get("query")
    chosen = call.get("operationName")
    method = call.get("method")
    if isinstance(document, str) and (operation := _read_document(document, chosen)):
        return operation
    if _is_identifier(chosen) and ("variables" in call or "extensions" in call):  # a persisted query, whose text only the server has
        return Operation(str(chosen), "GraphQL")
    if document_hash := _read_document_hash(call):
        return Operation(f"persisted {document_hash}", "GraphQL")
    if _is_identifier(method) and ("jsonrpc" in call or call.keys() == {"method", "params", "id"}):  # the latter is version 1.0
        return Operation(str(method), "JSON-RPC")
    return None


def _read_document_hash(call: dict[str, Any]) -> str:
    """Return the start of the hash by which a call names a persisted query, or "". Other requests have fields like `documentId` too."""
    if not call.keys() <= PERSISTED_FIELDS:
        return ""
    extensions = call.get("extensions")
    if isinstance(extensions, str):  # in a URL
        with contextlib.suppress(ValueError, RecursionError):
            extensions = json.loads(extensions)
    persisted = extensions.get("persistedQuery") if isinstance(extensions, dict) else None
    hashes = [persisted.get("sha256Hash")] if isinstance(persisted, dict) else []
    if "variables" in call:
        hashes += [call.get(name) for name in ("documentId", "doc_id", "id")]
    matches = (DOCUMENT_HASH.fullmatch(text) for text in hashes if isinstance(text, str))
    return next((match[1] for match in matches if match), "")


def _is_identifier(value: object) -> bool:
    return isinstance(value, str) and bool(IDENTIFIER.fullmatch(value))


def _read_document(document: str, chosen: object) -> Operation | None:
    """Return the operation that a GraphQL document runs. It is named by its first field, since clients choose its own name freely."""
    definitions = list(_list_definitions(document))
    operations = [each for each in definitions if each.kind in GRAPHQL_KINDS]
    operation = next((each for each in operations if each.name == chosen), operations[0] if operations else None)
    if operation is None:
        return None
    fragments = {each.name: each.selection for each in definitions if each.kind == "fragment"}
    field = _find_first_field(operation.selection, fragments)
    return Operation(field[:MAX_NAME_CHARS], "GraphQL", operation.kind == "query") if field else None


def _list_definitions(document: str) -> Iterator[Definition]:
    """Yield the definitions, up to the first text that begins none. A search box also sends a field named `query`."""
    head: list[str] = []
    selection: list[str] = []
    depth = 0
    for token in _list_tokens(document):
        if token == "{":
            depth += 1
        elif token == "}":
            depth -= 1
        if depth < 0 or (head and head[0] not in (*GRAPHQL_KINDS, "fragment")):
            return
        if depth:
            selection.append(token)
        elif token == "}":
            kind, name, *_ = [*(head or ["query"]), ""]
            yield Definition(kind, name, selection[1:])
            head = []
            selection = []
        else:
            head.append(token)


def _list_tokens(document: str) -> Iterator[str]:
    """Yield a document's names and punctuation, without comments, directives and all that is in parentheses."""
    depth = 0
    for token in GRAPHQL_TOKEN.findall(document):
        if token == "(":
            depth += 1
        elif token == ")":
            depth -= 1
        elif not depth and not token.startswith(("#", '"', "@")):
            yield token


def _find_first_field(selection: list[str], fragments: dict[str, list[str]]) -> str:
    """Return the first field other than `__typename`, by its real name and not by its alias."""
    tokens = selection[::-1]
    while tokens:
        token = tokens.pop()
        if tokens and tokens[-1] == ":":  # an alias
            tokens.pop()
        elif token == "..." and tokens and tokens[-1] == "on":
            del tokens[-2:]
        elif token == "..." and tokens and tokens[-1] != "{":
            tokens += fragments.pop(tokens.pop(), [])[::-1]  # each only once, since fragments may refer to each other
        elif token != "__typename" and _is_identifier(token):
            return token
    return ""
