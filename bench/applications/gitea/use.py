"""Works on a repository in Gitea through its API, as its owner and a contributor. Usage: python use.py PROJECT"""

import base64
import sys
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import TIMEOUT_S, User, wait_for_service

address, hooks = wait_for_service("nginx", 80, "/api/healthz"), User(wait_for_service("hooks", 9000, "/"))
tag = uuid.uuid4().hex[:8]
bob_name, organization, repository = f"bob{tag}", f"lab{tag}", f"repos/lab{tag}/tools{tag}"


def call(user: User, method: str, path: str, status: int = 200, **fields: object) -> Any:
    answer = user.call(method, f"/api/v1/{path}", status, json=fields or None)
    return answer.json() if answer.content else None


def log_in(name: str, password: str) -> User:
    user = User(address)
    answer = user.call("POST", f"/api/v1/users/{name}/tokens", 201, auth=(name, password), json={"name": tag, "scopes": ["all"]})
    user.headers["Authorization"] = f"token {answer.json()['sha1']}"
    return user


def wait_until(is_done: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not is_done():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.5)


# Accounts, an organization and its repository
ann = log_in("ann", "ann-password")
account = {"username": bob_name, "email": f"{bob_name}@example.com", "password": "bob-password", "must_change_password": False}
call(ann, "POST", "admin/users", 201, **account)
call(ann, "POST", "admin/users", 422, **account)
bob = log_in(bob_name, "bob-password")
call(ann, "POST", "orgs", 201, username=organization)
units = ["repo.code", "repo.issues", "repo.pulls", "repo.releases"]
team = call(ann, "POST", f"orgs/{organization}/teams", 201, name="Writers", permission="write", units=units, includes_all_repositories=True)
call(ann, "PUT", f"teams/{team['id']}/members/{bob_name}", 204)
call(ann, "POST", f"orgs/{organization}/repos", 201, name=f"tools{tag}", auto_init=True, default_branch="main")
call(ann, "POST", f"orgs/{organization}/repos", 409, name=f"tools{tag}")
assert call(ann, "PATCH", repository, description="Small tools")["description"] == "Small tools"
hook = {"url": "http://hooks:9000/issues", "content_type": "json"}
call(ann, "POST", f"{repository}/hooks", 201, type="gitea", active=True, events=["issues"], config=hook)
call(bob, "PUT", f"user/starred/{organization}/tools{tag}", 204)

# An issue
label = call(ann, "POST", f"{repository}/labels", 201, name="feature", color="#00aa00")["id"]
milestone = call(ann, "POST", f"{repository}/milestones", 201, title="First release")["id"]
number = call(bob, "POST", f"{repository}/issues", 201, title=f"Add a guide {tag}")["number"]
issue = f"{repository}/issues/{number}"
wait_until(lambda: hooks.call("GET", "/", params={"has": f"Add a guide {tag}"}).json(), "the webhook")
assert call(ann, "POST", f"{issue}/labels", labels=[label])[0]["id"] == label
assert call(ann, "PATCH", issue, 201, milestone=milestone, assignees=[bob_name])["assignee"]["login"] == bob_name
comment = call(ann, "POST", f"{issue}/comments", 201, body="Please keep it short.")["id"]
call(bob, "POST", f"{repository}/issues/comments/{comment}/reactions", 201, content="+1")

# A pull request and a release
content = base64.b64encode(b"# Guide\n").decode()
call(bob, "POST", f"{repository}/contents/guide.md", 201, content=content, message="Add a guide", branch="main", new_branch="guide")
number = call(bob, "POST", f"{repository}/pulls", 201, title="Add a guide", head="guide", base="main")["number"]
pull = f"{repository}/pulls/{number}"
assert call(ann, "POST", f"{pull}/reviews", event="APPROVED", body="Good.")["state"] == "APPROVED"
wait_until(lambda: call(ann, "GET", pull)["mergeable"], "the check for conflicts")
call(ann, "POST", f"{pull}/merge", do="merge")
assert call(ann, "GET", f"{repository}/contents/guide.md")["content"] == content
assert call(bob, "PATCH", issue, 201, state="closed")["state"] == "closed"
call(ann, "POST", f"{repository}/releases", 201, tag_name="v1.0", target_commitish="main", name="First release")

# Deleting
call(ann, "DELETE", f"{repository}/issues/comments/{comment}", 204)
call(ann, "DELETE", f"teams/{team['id']}/members/{bob_name}", 204)
call(ann, "DELETE", repository, 204)
call(ann, "DELETE", f"admin/users/{bob_name}", 204)
