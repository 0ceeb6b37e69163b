"""Mutates calls: their JSON fields, or their encoded bytes."""

import copy
import json

# Replacement values. The markers are substituted in the encoded text, because Python cannot serialize what they stand for.
DEEP = ("@lists@", "@objects@", "@invalid-utf-8@", "@not-a-number@", "@infinity@", "@digits@")
NUMBERS = (0, -1, 1, 1e308, -1e308, 5e-324, 0.1 + 0.2, 2**31, 2**32, 2**63, 2**64, -(2**63), 10**400)
TEXTS = ("", " ", "\0", "/", "..", "../../../etc", "a/../b", "*", "%00%ff%zz", "\u202e\U0001f4a5", "\ud800", "-1", "NaN", "x" * 70_000)
OTHERS = (None, True, False, [], {}, [[]], [None], {"": {}}, {"value": None}, [{}] * 300)
BUILT_IN = ("UNKNOWN", "TASK_LOST", "SUBSCRIBE", "LAUNCH", "SCALAR", "MULTI_ROLE", "NO_SUCH_NAME")
DEPTH = 3000


def mutated(rng, call, ids):
    """Returns a copy of the call with one to three fields mutated. `ids` are candidates for any field."""
    call = copy.deepcopy(call)
    for _ in range(rng.choice((1, 1, 1, 2, 3))):
        candidates = list(nodes(call))
        if not candidates:
            break
        parent, key = rng.choice(candidates)
        change(rng, parent, key, ids)
    return call


def nodes(value):
    """Yields the parent and key of every node of a JSON value."""
    if isinstance(value, dict):
        items = list(value.items())
    elif isinstance(value, list):
        items = list(enumerate(value))
    else:
        return
    for key, each in items:
        yield value, key
        yield from nodes(each)


def change(rng, parent, key, ids):
    before, kind = parent[key], rng.randrange(9)
    if kind == 0:
        del parent[key]
    elif kind == 1:
        parent[key] = [before, before] if not isinstance(before, list) else before * 2
    elif kind == 2 and isinstance(parent, dict):
        parent[rng.choice(("no_such_field", "type", "id", ""))] = parent.pop(key)
    elif kind == 3:
        parent[key] = rng.choice(NUMBERS)
    elif kind == 4:
        parent[key] = rng.choice(TEXTS)
    elif kind == 5:
        parent[key] = rng.choice(DEEP)
    elif kind == 6:
        parent[key] = rng.choice(BUILT_IN)
    elif kind == 7 and ids:
        parent[key] = rng.choice(ids)
    # An agent that is marked gone could not be fuzzed any further.
    elif key != "mark_gone":
        parent[key] = copy.deepcopy(rng.choice(OTHERS))


def to_json(rng, call):
    """Encodes a call, substitutes its markers, and sometimes duplicates a key."""
    text = json.dumps(call, ensure_ascii=rng.random() < 0.5).encode("utf-8", "surrogatepass")
    text = text.replace(b'"@lists@"', b"[" * DEPTH + b"]" * DEPTH)
    text = text.replace(b'"@objects@"', b'{"parent":' * DEPTH + b"{}" + b"}" * DEPTH)
    text = text.replace(b"@invalid-utf-8@", b"\xff\xc0\x80")
    text = text.replace(b'"@not-a-number@"', b"NaN").replace(b'"@infinity@"', b"-Infinity")
    text = text.replace(b'"@digits@"', b"9" * 5000)
    if rng.random() < 0.05:
        text = text.replace(b'"type":', b'"type": "LAUNCH", "type":', 1)
    return text


def corrupted(rng, body):
    """Returns the bytes truncated, extended or altered."""
    kind = rng.randrange(5)
    at = rng.randrange(len(body) + 1)
    if kind == 0:
        return body[:at]
    if kind == 1:
        return body + rng.randbytes(rng.randrange(1, 40))
    if kind == 2:
        return body[:at] + rng.randbytes(rng.randrange(1, 9)) + body[at:]
    changed = bytearray(body)
    for _ in range(rng.randrange(1, 4)):
        if changed:
            changed[rng.randrange(len(changed))] = rng.choice((0, 1, 127, 128, 255, rng.randrange(256)))
    return bytes(changed)


def form(rng, fields):
    """Encodes a form. Some values are not percent-encoded."""
    parts = []
    for name, value in fields.items():
        text = value if isinstance(value, str) else to_json(rng, value).decode("utf-8", "replace")
        escaped = "".join(c if c.isalnum() else "".join(f"%{b:02x}" for b in c.encode("utf-8", "replace")) for c in text)
        parts.append(f"{name}={escaped if rng.random() < 0.8 else text}")
    body = "&".join(parts).encode("utf-8", "replace")
    return corrupted(rng, body) if rng.random() < 0.3 else body
