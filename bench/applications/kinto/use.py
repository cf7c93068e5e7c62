"""Keeps and shares a task list in Kinto through its API. Usage: python use.py PROJECT"""

import sys
import uuid
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

address, tag = wait_for_service("kinto", 8888, "/v1/__heartbeat__"), uuid.uuid4().hex[:8]
ann, bob = User(address), User(address)
ann.auth, bob.auth = (f"ann{tag}", "ann-password"), (f"bob{tag}", "bob-password")  # with basicauth, any login is an account
bucket = f"/buckets/home{tag}"
group, tasks = f"{bucket}/groups/family{tag}", f"{bucket}/collections/tasks{tag}"
NEW = {"If-None-Match": "*"}


def call(user: User, method: str, path: str, status: int = 200, headers: dict[str, str] | None = None, **body: object) -> Any:
    return user.call(method, f"/v1{path}", status, headers=headers, json=body or None).json()


def if_unchanged(record: dict[str, Any]) -> dict[str, str]:
    return {"If-Match": f'"{record["last_modified"]}"'}


# A bucket, a collection, and a group that may write to it
call(ann, "PUT", bucket, 201, NEW)
call(ann, "PUT", bucket, 412, NEW)
assert call(ann, "PATCH", bucket, data={"title": "Home"})["data"]["title"] == "Home"
call(ann, "PUT", tasks, 201, data={"title": "Tasks"})
call(ann, "PUT", group, 201, data={"members": []})
call(ann, "PATCH", group, data={"members": [call(bob, "GET", "/")["user"]["id"]]})
call(bob, "POST", f"{tasks}/records", 403, data={"title": "Too early"})
assert group in call(ann, "PATCH", tasks, permissions={"write": [group]})["permissions"]["write"]

# Records
first = call(bob, "POST", f"{tasks}/records", 201, data={"title": "Buy milk", "done": False, "tags": []})["data"]
milk, rent = f"{tasks}/records/{first['id']}", f"{tasks}/records/rent{tag}"
stored = call(ann, "PUT", rent, 201, NEW, data={"title": "Pay the rent", "done": False})["data"]
call(ann, "PUT", rent, 200, if_unchanged(stored), data={"title": "Pay the rent today", "done": False})
assert call(ann, "PATCH", milk, 200, if_unchanged(first), data={"done": True})["data"]["done"]
call(bob, "PATCH", milk, 412, if_unchanged(first), data={"title": "Buy oat milk"})
addition = [{"op": "add", "path": "/data/tags/-", "value": "shop"}]
patched = bob.call("PATCH", f"/v1{milk}", json=addition, headers={"Content-Type": "application/json-patch+json"}).json()
assert patched["data"]["tags"] == ["shop"]
call(ann, "PATCH", rent, permissions={"read": ["system.Everyone"]})
call(User(address), "GET", rent)
chores = [{"body": {"data": {"title": title, "done": done}}} for title, done in (("Cook", True), ("Clean", False))]
batch = call(bob, "POST", "/batch", defaults={"method": "POST", "path": f"{tasks}/records"}, requests=chores)
assert [each["status"] for each in batch["responses"]] == [201, 201]

# Objects whose ids the server chooses
notes = call(ann, "POST", f"{bucket}/collections", 201, data={"title": "Notes"})["data"]["id"]
call(ann, "POST", f"{bucket}/groups", 201, data={"members": []})
call(bob, "POST", "/buckets", 201, data={"title": "Private"})

# Deleting
assert call(ann, "DELETE", rent)["data"]["deleted"]
assert len(call(bob, "DELETE", f"{tasks}/records?done=true")["data"]) == 2
call(ann, "DELETE", group)
call(bob, "GET", tasks, 403)
call(ann, "DELETE", f"{bucket}/collections/{notes}")
call(ann, "DELETE", bucket)
