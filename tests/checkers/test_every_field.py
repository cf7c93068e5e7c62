"""No checker ignores a value: each field of a valid history of every model is changed in turn.

The change must alter the verdict, be reported, or be listed here as one that does not matter. The array paths must give the same verdict.
"""

import re

import msgspec
import pytest

from splitbrain.harness.check.interface.protocol import known_models
from splitbrain.harness.check.interface.signature import get_signature
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key, is_pair, strip_key
from tests.checkers.model_checks import KEYS, check, make_main_checker, read_as_arrays
from tests.checkers.tight_histories import CALLS, build_ops

REPLACEMENTS = (None, True, False, 0, 99, 1.5, "zz", [], [98, 99], {"zz": 99})
# Changes that leave a history valid. A pattern matches "MODEL F TYPE FIELD/PATH=NEW VALUE", where the path leaves out the key.
HARMLESS = {
    r"(rw-register|serial|long-fork|list-append) txn \w+ f=.*": "the micro-ops say what a transaction does",
    r"(rw-register|serial|long-fork|list-append|multi-register) (txn|read) invoke value(/\d/2)?=(null|\[\])": "the completion has it",
    r"versioned-register write invoke value/1/1=null": "the completion has it",
    r"\S+ (acquire|holds|decr|read-init) invoke value=(true|false|0)": "a query may be invoked with its result",
    r"(rw-register|serial|long-fork|list-append) txn invoke value/0/2=(true|\[98,99\])": "so may a micro-op, which is compared loosely",
    r"(versioned-register \w+ ok value/1/0|log \w+ ok value(/0/2/0|/0/1/a/\d/0)?)=null": "a version or an offset may be unknown",
    r"(watch \w+|log assign) ok ext(/seek_to_beginning)?=.*": "the revision or the consumer's position is then unknown",
    r"(long-fork txn ok value/\d/2|monotonic \w+ ok value|causal read ok value|watch watch ok value/0/0/create)=null": "it observes less",
    r"watch watch (invoke value(/\w+)?|ok value/2)=(null|0|\[\]|{.*})": "a wider filter, or a stream that ends earlier",
    r"(mutex|fenced-mutex) \w+ invoke value=.*": "the name of the one lock",
    r"(set-object|linearizable-set|mutex|lease|semaphore) \w+ ok value=(null|true)": "another way to say that it took effect",
    r"semaphore \w+ (ok value=0|invoke value=(null|99))": "0 is a refusal, null is one permit, and more would be refused too",
    r"(mutex|lease) acquire ok value=99": "a token, which only a granted acquire has",
    r"lease holds ok value=false": "a lease may expire at any time",
    r"((monotonic|lease|fenced-mutex) \w+ ok value=(0|99)|unique-ids generate ok value=.*)": "another number that keeps the rule",
    r"predicate-g2 insert (fail value.*|invoke value/1.*)": "a failed insert has no effect",
}


def list_key_forms(model):
    """Return the ways in which the model's values may carry keys."""
    signature = get_signature(make_main_checker(model))
    if model == "multi-register":
        return ["plain", "named"]
    return {"": ["plain"], "named": ["plain", "named"]}.get(signature.keys, [*KEYS]) if model != "versioned-register" else ["plain"]


def iter_variants(value, path=()):
    """Yield (path, new part, the value with that part replaced) for the value itself and each of its parts."""
    yield from ((path, new, new) for new in (*REPLACEMENTS, str(value)) if repr(new) != repr(value))
    for name, part in enumerate(value) if isinstance(value, list) else value.items() if isinstance(value, dict) else ():
        for part_path, new, changed in iter_variants(part, (*path, name)):
            yield part_path, new, [*value[:name], changed, *value[name + 1 :]] if isinstance(value, list) else {**value, name: changed}


def iter_changes(ops, form):
    """Yield (a description as in HARMLESS, the changed ops) for each change of one field of one op."""
    for op in ops:
        variants = [("f", (), "zz", "zz"), ("process", (), 9, 9), *(("value", *each) for each in iter_variants(op.value))]
        variants += [("ext", *each) for each in iter_variants(op.ext)] if op.ext else []
        for field, path, new, changed in variants:
            if field == "value" and form != "plain" and path:
                field, path = "value" if path[0] in ("value", 1) else "key", path[1:]
            description = f"{op.f} {op.type} {'/'.join(map(str, (field, *path)))}={msgspec.json.encode(new).decode()}"
            yield (
                op,
                description,
                [*ops[: op.index], msgspec.structs.replace(op, **{field.replace("key", "value"): changed}), *ops[op.index + 1 :]],
            )


def is_equivalent(model, op, description):
    """Return whether a completion only lost its key or its element, or acknowledges an update in another way."""
    bare = op.value
    while op.type == "ok" and (has_named_key(bare) or is_pair(bare)):
        bare = strip_key(bare, True)
        if description.endswith(f" value={msgspec.json.encode(bare).decode()}") and op.f != "cas":
            return True
    signature = get_signature(make_main_checker(model))
    operation = signature.by_name().get(op.f, signature.others)
    return operation.result is None and description.endswith((" ok value=null", " ok value=true"))


def test_every_model_has_a_signature_and_a_history():
    assert CALLS.keys() == known_models().keys()
    for model in known_models().values():
        for spec in (*model.checkers, *model.of_sessions):
            assert get_signature(make_checker(spec, CheckRequest())) is not None, spec


@pytest.mark.slow
@pytest.mark.parametrize(("model", "form"), [(model, form) for model in CALLS for form in list_key_forms(model)])
def test_each_change_alters_the_verdict_or_is_reported(model, form):
    ops = build_ops(CALLS[model], KEYS[form])
    assert check(model, History(ops)).valid is check(model, read_as_arrays(ops)).valid is True
    ignored, disputed = [], []
    for op, description, changed in iter_changes(ops, form):
        history = History(changed)
        verdict = check(model, history)
        if check(model, read_as_arrays(changed)).valid != verdict.valid:
            disputed.append(description)
        is_listed = is_equivalent(model, op, description) or any(re.fullmatch(each, f"{model} {description}") for each in HARMLESS)
        if verdict.valid is True and not history.notes and not is_listed:
            ignored.append(description)
    assert (ignored, disputed) == ([], [])
