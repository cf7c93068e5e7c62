"""Manages research data in Girder through its API, as an administrator and a user. Usage: python use.py PROJECT"""

import json
import sys
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import TIMEOUT_S, User, wait_for_service

WRITE, ADMIN = 1, 2  # access levels
address, tag = wait_for_service("web", 8080, "/api/v1/system/version"), uuid.uuid4().hex[:8]
admin, bob = User(address), User(address)


def call(user: User, method: str, path: str, status: int = 200, body: object = None, **parameters: object) -> Any:
    content = {"data": body} if isinstance(body, bytes) else {"json": body}
    return user.call(method, f"/api/v1/{path}", status, params=parameters, **content).json()


def log_in(user: User, name: str, password: str) -> str:
    answer = user.call("GET", "/api/v1/user/authentication", auth=(name, password)).json()
    user.headers["Girder-Token"] = answer["authToken"]["token"]
    return answer["user"]["_id"]


def wait_for_worker(is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not is_done():
        assert time.monotonic() < deadline, "the worker has not done its job"
        time.sleep(0.5)


# Accounts and a group
admin_id = log_in(admin, "admin", "admin-password")
account = {"login": f"bob{tag}", "email": f"bob{tag}@example.com", "firstName": "Bob", "lastName": "Baker", "password": "first-password"}
call(bob, "POST", "user", **account)
assert "already" in call(User(address), "POST", "user", 400, **account)["message"]
bob_id = log_in(bob, account["login"], "first-password")
assert call(bob, "PUT", f"user/{bob_id}", firstName="Robert", lastName="Baker", email=account["email"])["firstName"] == "Robert"
call(bob, "PUT", "user/password", old="first-password", new="second-password")
log_in(bob, account["login"], "second-password")
assert call(bob, "POST", "api_key", name="Scripts")["active"]
group = call(admin, "POST", "group", name=f"Lab {tag}")["_id"]
call(admin, "POST", f"group/{group}/invitation", userId=bob_id)
call(bob, "POST", f"group/{group}/member")
call(admin, "POST", f"group/{group}/moderator", userId=bob_id)
assert group in call(bob, "GET", "user/me")["groups"]

# A collection that the group may change, with folders, items and files
collection = call(admin, "POST", "collection", name=f"Survey {tag}")["_id"]
access = {"users": [{"id": admin_id, "level": ADMIN}], "groups": [{"id": group, "level": WRITE}]}
call(admin, "PUT", f"collection/{collection}/access", access=json.dumps(access))
inside = {"parentType": "collection", "parentId": collection}
raw, clean = (call(bob, "POST", "folder", name=name, **inside)["_id"] for name in ("Raw", "Clean"))
assert "already exists" in call(bob, "POST", "folder", 400, name="Raw", **inside)["message"]
assert call(bob, "PUT", f"folder/{raw}", description="As measured")["description"] == "As measured"
item = call(bob, "POST", "item", folderId=raw, name="Site A")["_id"]
assert call(bob, "PUT", f"item/{item}/metadata", body={"depth": 12})["meta"] == {"depth": 12}
data = f"site,value\n{tag},7\n".encode()
upload = call(bob, "POST", "file", parentType="item", parentId=item, name="values.csv", size=len(data))["_id"]
file = call(bob, "POST", "file/chunk", body=data, uploadId=upload, offset=0)["_id"]
assert bob.call("GET", f"/api/v1/file/{file}/download").content == data
copy = call(bob, "POST", f"item/{item}/copy", name="Site B")["_id"]
assert call(bob, "PUT", f"item/{copy}", folderId=clean)["folderId"] == clean
call(bob, "POST", f"folder/{clean}/copy", name="Backup")
wait_for_worker(lambda: call(admin, "GET", f"collection/{collection}")["size"] == 3 * len(data))

# Deleting
call(bob, "DELETE", f"file/{file}")
call(bob, "DELETE", f"item/{copy}")
call(bob, "DELETE", f"folder/{raw}")
wait_for_worker(lambda: not call(bob, "GET", "folder", name="Raw", **inside))
call(admin, "DELETE", f"group/{group}/member", userId=bob_id)
assert not call(bob, "GET", "user/me")["groups"]
call(admin, "DELETE", f"collection/{collection}")
wait_for_worker(lambda: all(each["_id"] != collection for each in call(admin, "GET", "collection", limit=0)))
call(admin, "DELETE", f"group/{group}")
call(admin, "DELETE", f"user/{bob_id}")
