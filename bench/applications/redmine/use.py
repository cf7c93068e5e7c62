"""Uses Redmine as an administrator, a manager and a developer, through its REST API."""

import secrets
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

ADDRESS, NEW = wait_for_service("redmine", 3000, "/robots.txt"), secrets.token_hex(4)
PROJECT = f"/projects/site-{NEW}"
MANAGER, DEVELOPER, CLOSED, DEVELOPMENT = 3, 4, 5, 9  # ids in the default data: two roles, a status and an activity


def log_in(name: str, password: str) -> User:
    user = User(ADDRESS)
    user.auth = (name, password)
    return user


def create(user: User, path: str, kind: str, **fields: object) -> int:
    return user.call("POST", f"{path}.json", 201, json={kind: fields}).json()[kind]["id"]


def change(user: User, path: str, kind: str, **fields: object) -> None:
    user.call("PUT", f"{path}.json", 204, json={kind: fields})


def account(name: str) -> dict[str, str]:
    return {"login": name + NEW, "firstname": name, "lastname": "Smith", "mail": f"{name}{NEW}@example.com", "password": f"{name}-password"}


# Accounts
admin = log_in("admin", "admin-password")
ann_id, bob_id = (create(admin, "/users", "user", **account(name)) for name in ("ann", "bob"))
admin.call("POST", "/users.json", 422, json={"user": account("ann")})
ann, bob = log_in(f"ann{NEW}", "ann-password"), log_in(f"bob{NEW}", "bob-password")
change(bob, "/my/account", "user", lastname="Miller")
group = create(admin, "/groups", "group", name=f"Developers {NEW}")
admin.call("POST", f"/groups/{group}/users.json", 204, json={"user_id": bob_id})

# A project
project = create(admin, "/projects", "project", name=f"Site {NEW}", identifier=f"site-{NEW}")
admin.call("POST", "/projects.json", 422, json={"project": {"name": "Another site", "identifier": f"site-{NEW}"}})
create(admin, f"{PROJECT}/memberships", "membership", user_id=ann_id, role_ids=[MANAGER])
developers = create(ann, f"{PROJECT}/memberships", "membership", user_id=group, role_ids=[DEVELOPER])
version = create(ann, f"{PROJECT}/versions", "version", name="1.0")
category = create(ann, f"{PROJECT}/issue_categories", "issue_category", name="Design")
ann.call("POST", f"{PROJECT}/news.json", 204, json={"news": {"title": "We have started", "description": "See the plan."}})
ann.call("PUT", f"{PROJECT}/wiki/Plan.json", 201, json={"wiki_page": {"text": "First the design."}})
change(bob, f"{PROJECT}/wiki/Plan", "wiki_page", text="First the design, then the text.", version=1)

# Issues
launch = create(ann, "/issues", "issue", project_id=project, subject="Launch", fixed_version_id=version)
logo = create(
    ann, "/issues", "issue", project_id=project, subject="Logo", parent_issue_id=launch, category_id=category, assigned_to_id=bob_id
)
flyer = create(bob, "/issues", "issue", project_id=project, subject="Flyer")
create(ann, f"/issues/{logo}/relations", "relation", issue_to_id=flyer, relation_type="blocks")
ann.call("POST", f"/issues/{flyer}/watchers.json", 204, json={"user_id": ann_id})
upload = bob.call(
    "POST", "/uploads.json?filename=logo.txt", 201, data=b"A blue circle.", headers={"Content-Type": "application/octet-stream"}
)
change(bob, f"/issues/{logo}", "issue", notes="Here is a draft.", done_ratio=50, uploads=[{"token": upload.json()["upload"]["token"]}])
create(bob, "/time_entries", "time_entry", issue_id=logo, hours=2, activity_id=DEVELOPMENT)
change(ann, f"/issues/{logo}", "issue", status_id=CLOSED)
assert ann.call("GET", f"/issues/{launch}.json").json()["issue"]["done_ratio"] == 100

# Removal
ann.call("DELETE", f"/issues/{flyer}.json", 204)
ann.call("DELETE", f"/issue_categories/{category}.json", 204)
ann.call("DELETE", f"/memberships/{developers}.json", 204)
admin.call("DELETE", f"/users/{bob_id}.json", 204)
