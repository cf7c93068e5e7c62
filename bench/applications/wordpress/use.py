"""Uses WordPress as an administrator, an author and a reader, through its forms and the REST API of its editor."""

import secrets
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

ADDRESS, HOST, API = wait_for_service("web", 80, "/wp-login.php"), "blog.test", "/wp-json/wp/v2"
NEW = secrets.token_hex(4)


def log_in(name: str, password: str) -> User:
    user = User(ADDRESS, HOST)
    user.call("POST", "/wp-login.php", 302, data={"log": name, "pwd": password})
    user.headers["X-WP-Nonce"] = user.call("GET", "/wp-admin/admin-ajax.php?action=rest-nonce").text
    return user


def create(user: User, kind: str, **fields: object) -> int:
    return user.call("POST", f"{API}/{kind}", 201, json=fields).json()["id"]


def change(user: User, path: str, **fields: object) -> dict:
    return user.call("PUT", f"{API}/{path}", json=fields).json()


def delete(user: User, path: str, **options: object) -> None:
    assert user.call("DELETE", f"{API}/{path}", params={"force": "true", **options}).json()["deleted"]


# Accounts
admin, visitor = log_in("admin", "admin-password"), User(ADDRESS, HOST)
form = {"user_login": f"eve{NEW}", "user_email": f"eve{NEW}@example.com"}
visitor.call("POST", "/wp-login.php?action=register", 302, data=form)
assert "already registered" in visitor.call("POST", "/wp-login.php?action=register", data=form).text
visitor.call("POST", "/wp-login.php?action=lostpassword", 302, data={"user_login": f"eve{NEW}"})
ann_id = create(admin, "users", username=f"ann{NEW}", email=f"ann{NEW}@example.com", password="ann-password", roles=["author"])
bob_id = create(admin, "users", username=f"bob{NEW}", email=f"bob{NEW}@example.com", password="bob-password")
ann, bob = log_in(f"ann{NEW}", "ann-password"), log_in(f"bob{NEW}", "bob-password")
assert change(ann, "users/me", name=f"Ann {NEW}", description="I write about travel.")["name"] == f"Ann {NEW}"

# The site
assert change(admin, "settings", description=f"Notes {NEW}")["description"] == f"Notes {NEW}"
category = create(admin, "categories", name=f"Travel {NEW}")
assert admin.call("POST", f"{API}/categories", 400, json={"name": f"Travel {NEW}"}).json()["code"] == "term_exists"
page = create(admin, "pages", title=f"About {NEW}", content="Who we are.", status="publish")
menu = create(admin, "menus", name=f"Main {NEW}")
create(admin, "menu-items", menus=menu, type="post_type", object="page", object_id=page)

# A post
tag = create(ann, "tags", name=f"hiking {NEW}")
post = create(ann, "posts", title=f"A walk {NEW}", content="We set off early.", categories=[category])
upload = ann.call("POST", f"{API}/media", 201, data={"post": post}, files={"file": (f"route{NEW}.txt", b"North, then east.")}).json()["id"]
ann.call("POST", f"{API}/posts/{post}/autosaves", json={"content": "We set off at six."})
assert change(ann, f"posts/{post}", status="publish", tags=[tag])["tags"] == [tag]
assert "seven" in change(admin, f"posts/{post}", content="We set off at seven.", sticky=True)["content"]["raw"]

# Comments
form = {"comment_post_ID": post, "comment": f"How long did it take? {NEW}"}
comment = int(bob.call("POST", "/wp-comments-post.php", 302, data=form).headers["Location"].rpartition("#comment-")[2])
assert "Duplicate comment" in bob.call("POST", "/wp-comments-post.php", 409, data=form).text
assert change(admin, f"comments/{comment}", status="approved")["status"] == "approved"
reply = create(ann, "comments", post=post, parent=comment, content="Five hours.")
assert "Five hours." in visitor.call("GET", f"/a-walk-{NEW}/").text

# Removal
delete(admin, f"comments/{reply}")
delete(ann, f"media/{upload}")
delete(admin, f"categories/{category}")
assert ann.call("DELETE", f"{API}/posts/{post}").json()["status"] == "trash"
delete(admin, f"users/{ann_id}", reassign=bob_id)
