"""Uses MediaWiki as two editors and an administrator, through its Action API."""

import base64
import secrets
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

ADDRESS, HOST = wait_for_service("web", 80, "/api.php?action=query&format=json"), "wiki.test"
NEW, PASSWORD, FORMAT = secrets.token_hex(4), "a-long-walk-north", {"format": "json", "formatversion": 2}
ANN, BOB, PAGE, MOVED = f"Ann{NEW}", f"Bob{NEW}", f"Lake {NEW}", f"Great Lake {NEW}"
PIXEL = base64.b64decode("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGNoAAAAggCBd81ytgAAAABJRU5ErkJggg==")


def query(user: User, **fields: object) -> dict:
    return user.call("GET", "/api.php", params={"action": "query", **FORMAT, **fields}).json()["query"]


def act(user: User, action: str, kind: str = "csrf", /, refusal: str | None = None, files: dict | None = None, **fields: object) -> dict:
    """Send an action with a token of this kind, and check that it succeeds or gets this refusal."""
    token = query(user, meta="tokens", type=kind)["tokens"][f"{kind}token"]
    fields[{"login": "logintoken", "createaccount": "createtoken"}.get(kind, "token")] = token
    answer = user.call("POST", "/api.php", params={"action": action, **FORMAT}, data=fields, files=files).json()
    assert answer.get("error", {}).get("code") == refusal, answer
    return answer.get(action, answer)


def edit(user: User, title: str, **fields: object) -> int:
    return act(user, "edit", title=title, **fields)["newrevid"]


def sign_up(name: str) -> str:
    fields = {"username": name, "realname": name, "password": PASSWORD, "retype": PASSWORD, "email": f"{name}@example.com"}
    return act(User(ADDRESS, HOST), "createaccount", "createaccount", createreturnurl=f"http://{HOST}/", **fields)["status"]


def log_in(name: str, password: str) -> User:
    user = User(ADDRESS, HOST)
    assert act(user, "clientlogin", "login", username=name, password=password, loginreturnurl=f"http://{HOST}/")["status"] == "PASS"
    return user


# Accounts
assert [sign_up(ANN), sign_up(BOB), sign_up(ANN)] == ["PASS", "PASS", "FAIL"]
admin, ann, bob = log_in("Admin", "admin-password"), log_in(ANN, PASSWORD), log_in(BOB, PASSWORD)
assert act(ann, "options", change="gender=female|nickname=Annie") == "success"

# Pages
edit(ann, f"Template:Stub {NEW}", text="This article is short.")
first = edit(ann, PAGE, text=f"A lake near [[Town {NEW}]]. {{{{Stub {NEW}}}}} [[Category:Lakes {NEW}]]", createonly=1)
act(bob, "edit", refusal="articleexists", title=PAGE, text="A lake.", createonly=1)
assert act(bob, "watch", "watch", titles=PAGE)[0]["watched"]
second = edit(bob, PAGE, appendtext=f"\n\nIt is deep. [[Category:Deep waters {NEW}]]", baserevid=first)
edit(bob, f"User talk:{ANN}", section="new", sectiontitle="Thanks", text="A good article. ~~~~")
edit(ann, PAGE, undo=second)
picture = {"file": ("lake.png", PIXEL)}
assert act(ann, "upload", filename=f"Lake {NEW}.png", comment="The lake", ignorewarnings=1, files=picture)["result"] == "Success"

# Administration
assert act(admin, "patrol", "patrol", revid=first)["title"] == PAGE
mistake = edit(bob, PAGE, text="Nothing to see.")
assert act(admin, "rollback", "rollback", title=PAGE, user=BOB)["old_revid"] == mistake
assert act(admin, "managetags", operation="create", tag=f"checked-{NEW}")["logid"]
assert act(admin, "tag", revid=first, add=f"checked-{NEW}")[0]["status"] == "success"
assert act(ann, "move", **{"from": PAGE, "to": MOVED})["redirectcreated"]
assert act(admin, "protect", title=MOVED, protections="edit=sysop|move=sysop")["protections"]
act(bob, "edit", refusal="protectedpage", title=MOVED, appendtext="It is cold.")
assert act(admin, "block", user=BOB, expiry="1 day", reason="Blanking pages")["id"]
assert act(admin, "unblock", user=BOB)["id"]
assert act(admin, "userrights", "userrights", user=ANN, add="sysop")["added"] == ["sysop"]

# Removal
assert act(ann, "delete", title=MOVED)["logid"]
assert act(admin, "undelete", title=MOVED)["revisions"] > 1
assert act(admin, "delete", title=f"File:Lake {NEW}.png")["logid"]
assert "A lake near" in bob.call("GET", "/index.php", params={"title": MOVED.replace(" ", "_")}).text
