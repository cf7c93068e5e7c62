"""A naive oracle for the orders checker, and random shops that sometimes break its rules."""

from itertools import combinations

from splitbrain.checkers.orders import Orders
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from testkit.checkers.interleave import interleave

CHECKER = Orders
TYPES = ["oversold", "double-order", "lost-write", "lost-change", "late-order", "phantom-order", "phantom-change", "stale-read"]
OFFERS = ("a", "b")
UNITS = 3
LASTS = (10e-6, 60e-6, 1.0)  # ops are a microsecond apart


def random_history(rng):
    shop, closes, wrong = {}, {}, {way: rng.random() < 0.15 for way in ("sell", "lose", "forget", "again", "babble")}
    used, texts, now = [], {}, [0]

    def ask(rng, client):
        now[0] += 3  # about as many events as an op takes
        drawn = rng.random()
        waiting = [offer for offer in OFFERS if offer not in closes]
        if waiting:
            closes[waiting[0]] = lasts = rng.choice(LASTS)
            return "offer", {"offer": waiting[0], "units": UNITS, "lasts": lasts}
        if drawn < 0.3:
            return "read", {"offers": list(OFFERS)}
        if drawn < 0.55 and used:
            which = rng.choice(used)
            texts[which] = texts.get(which, 0) + 1
            return "change", {"offer": which[0], "order": which[1], "text": texts[which]}
        if drawn < 0.65 and used:  # a customer asks again
            offer, order = rng.choice(used)
            return "order", {"offer": offer, "order": order}
        used.append((rng.choice(OFFERS), str(len(used))))
        return "order", {"offer": used[-1][0], "order": used[-1][1]}

    def act(asked):
        value, sold = asked.value, shop.setdefault(asked.value.get("offer"), {})
        if asked.f == "order" and value["order"] in sold and not wrong["again"]:
            asked.result = {**value, "unit": sold[value["order"]]["unit"]}
        elif asked.f == "order":
            free = [unit for unit in range(UNITS + 4) if unit not in {entry["unit"] for entry in sold.values()}]
            unit = rng.randrange(UNITS + 1) if wrong["sell"] else free[0]
            if unit >= UNITS and not wrong["sell"]:
                asked.outcome = "fail"
                return
            sold[value["order"]] = {"unit": unit, "text": None}
            asked.result = {**value, "unit": unit}
        if asked.f == "change" and value["order"] in sold and not (wrong["forget"] and rng.random() < 0.5):
            sold[value["order"]]["text"] = max(value["text"], sold[value["order"]]["text"] or 0)
        elif asked.f == "change" and value["order"] not in sold:
            asked.outcome = "fail"
        if asked.f == "read":
            lost = wrong["lose"] and rng.random() < 0.5
            found = {offer: {o: dict(e) for o, e in shop.get(offer, {}).items() if not (lost and rng.random() < 0.5)} for offer in OFFERS}
            if lost and rng.random() < 0.3:
                found.update(a=None) if rng.random() < 0.5 else found.pop("a")
            for entry in (entry for orders in found.values() for entry in (orders or {}).values()):
                entry["text"] = rng.choice([9, True]) if wrong["babble"] and rng.random() < 0.3 else entry["text"]
            asked.result = {**value, "orders": found}

    final = [("read", {"offers": list(OFFERS)}, node) for node in ("n1", "n2")] if rng.random() < 0.7 else []
    crash, count = rng.choice([0.0, 0.3]), rng.randint(6, 16)
    dirty = rng.choice([0.0, 0.0, 0.0, 0.5])
    history = interleave(rng, ask, act, clients=rng.randint(2, 4), count=count, crash=crash, final=final, dirty=dirty, nodes=2)
    phases = [Phase("final", history.ops[-2 * len(final)].time, history.ops[-1].time)] if final and rng.random() < 0.7 else []
    return history, CheckContext(phases=phases), {"grace": rng.choice([0.0, 20e-6])}


def expected(history, context, options):
    calls = list(history.calls())
    by = {f: [call for call in calls if call.invoke.f == f] for f in ("offer", "order", "change", "read")}
    reads = [call for call in by["read"] if call.outcome == "ok"]
    done = [call for call in by["order"] if call.outcome == "ok"]
    found = {type_: set() for type_ in TYPES}
    shown = [(offer, read.completion.value["orders"].get(offer), read) for read in reads for offer in read.invoke.value["offers"]]
    seen = [(offer, order, entry, read) for offer, orders, read in shown for order, entry in (orders or {}).items()]
    having = {(call.invoke.value["offer"], call.completion.value["unit"], call.invoke.value["order"]) for call in done}
    having |= {(offer, entry["unit"], order) for offer, order, entry, _ in seen}
    units = {call.invoke.value["offer"]: call.invoke.value["units"] for call in by["offer"]}
    found["oversold"] |= {one[:2] for one, other in combinations(sorted(having), 2) if one[:2] == other[:2]}
    found["oversold"] |= {(offer, unit, "beyond") for offer, unit, _ in having if unit >= units.get(offer, unit + 1)}
    found["double-order"] |= {one[::2] for one, other in combinations(sorted(having), 2) if one[::2] == other[::2]}
    for offer, order in {(offer, order) for offer, _, order in having}:
        asked = [call for call in by["order"] if call.invoke.value == {"offer": offer, "order": order}]
        taken = [call for call in asked if call.outcome != "fail"]
        for opened in by["offer"]:
            lasts = (opened.invoke.value["lasts"] * 1.01 + options["grace"]) * 1e9
            same = opened.invoke.value["offer"] == offer and opened.outcome == "ok"
            if same and asked and all(call.invoke.time > opened.completion.time + round(lasts) for call in taken or asked):
                found["late-order"].add((offer, order))
        there = [(entry["text"], read.completion.index) for *which, entry, read in seen if which == [offer, order]]
        if there and not any(call.invoke.index < there[0][1] for call in taken):
            found["phantom-order"].add((offer, order))
        for text in {repr(text): text for text, _ in there if text is not None}.values():
            first = next(index for other, index in there if repr(other) == repr(text))
            if not any(
                change.outcome != "fail" and change.invoke.index < first and repr(change.invoke.value["text"]) == repr(text)
                for change in by["change"]
                if change.invoke.value["order"] == order
            ):
                found["phantom-change"].add((order, repr(text)))
    for offer, orders, read in shown:
        if context.phases:
            final = read.invoke.time >= context.phases[0].start
        else:
            final = read is [other for other in reads if other.completion.node == read.completion.node][-1]
        lost = "lost-write" if final else "stale-read"
        before = [call for call in calls if call.outcome == "ok" and call.completion.index < read.invoke.index]
        about = [call for call in before if call.invoke.f != "read" and call.invoke.value["offer"] == offer]
        if orders is None and any(call.invoke.f == "offer" for call in about):
            found[lost].add((offer, "offer"))
        for order in {call.invoke.value["order"] for call in about if call.invoke.f == "order"}:
            if order not in (orders or {}):
                found[lost].add((order, "order"))
                continue
            text = orders[order]["text"]
            texts = [call.invoke.value["text"] for call in about if call.invoke.f == "change" and call.invoke.value["order"] == order]
            if any(newer > (text if type(text) is int else 0) for newer in texts):
                found["lost-change" if final else "stale-read"].add((order, "change"))
    found["stale-read"] -= found["lost-write"] | found["lost-change"]  # something that is lost is not also reported as stale
    counts = {type_: len(what) for type_, what in found.items() if what}
    return (False if counts else True if done and reads else "unknown"), counts
