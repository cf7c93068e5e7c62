"""Edits a Wagtail site through its admin, as an administrator and an editor. Usage: python use.py PROJECT"""

import re
import sys
import uuid
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

HOME, ROOT_COLLECTION, EDITORS = 3, 1, 2  # ids that the migrations create
PIXEL = b"GIF89a\1\0\1\0\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0\1\0\1\0\0\2\2D\1\0;"
PUBLISH = {"action-publish": "1"}
address, tag = wait_for_service("nginx", 80, "/admin/login/"), uuid.uuid4().hex[:8]
admin, editor, visitor = User(address), User(address), User(address)


def post(user: User, path: str, status: int = 302, files: dict | None = None, **fields: object) -> str:
    """Send a form of the admin, and return the page that the user sees next."""
    answer = user.call("POST", f"/admin/{path}", status, data={"csrfmiddlewaretoken": user.cookies["csrftoken"], **fields}, files=files)
    page = user.call("GET", answer.headers["Location"]).text if answer.is_redirect else answer.text
    page = re.sub("<template.*?</template>", "", page, flags=re.DOTALL)
    assert status != 302 or '<li class="error"' not in page, f"POST {path} shows an error"
    return page


def log_in(user: User, name: str, password: str) -> None:
    user.call("GET", "/admin/login/")
    post(user, "login/", username=name, password=password)


def find_id(pattern: str, page: str) -> int:
    """Return the newest id that a page has in the place of ID."""
    return max(map(int, re.findall(pattern.replace("ID", r"(\d+)"), page)))


def page_form(slug: str, title: str = "") -> dict[str, object]:
    return {"title": title or slug.title(), "slug": slug, "comments-TOTAL_FORMS": 0, "comments-INITIAL_FORMS": 0}


def add_page(user: User, parent: int, slug: str, **action: str) -> int:
    return find_id("/admin/pages/ID/edit/", post(user, f"pages/add/home/homepage/{parent}/", **page_form(slug), **action))


# Accounts
log_in(admin, "admin", "admin-password")
account = {"username": f"ed{tag}", "email": f"ed{tag}@example.com", "first_name": "Ed", "last_name": "Itor", "groups": EDITORS}
passwords = {"password1": "editor-password", "password2": "editor-password"}
editor_id = find_id("/admin/users/edit/ID/", post(admin, "users/new/", **account, **passwords))
assert "already exists" in post(admin, "users/new/", 200, **account, **passwords)
assert "updated" in post(admin, f"users/edit/{editor_id}/", **{**account, "first_name": "Edith"}, is_active="on")
log_in(editor, account["username"], "editor-password")

# Pages, and the review of an editor's draft
news, archive = (add_page(admin, HOME, f"{name}-{tag}", **PUBLISH) for name in ("news", "archive"))
assert "already in use" in post(admin, f"pages/add/home/homepage/{HOME}/", 200, **page_form(f"news-{tag}"), **PUBLISH)
story = add_page(editor, news, "story")
assert "has been updated" in post(editor, f"pages/{story}/edit/", **page_form("story", "A better title"))
assert "submitted for moderation" in post(editor, f"pages/{story}/edit/", **page_form("story", "A better title"), **{"action-submit": "1"})
task = find_id(f"/workflow/action/{story}/approve/ID/", admin.call("GET", "/admin/").text)
post(admin, f"pages/workflow/action/{story}/approve/{task}/")
assert "A better title" in visitor.call("GET", f"/news-{tag}/story/").text

comment = {"comments-TOTAL_FORMS": 1, "comments-0-text": "Is this right?", "comments-0-contentpath": "title"}
comment |= {"comments-0-replies-TOTAL_FORMS": 0, "comments-0-replies-INITIAL_FORMS": 0}
assert "Is this right?" in post(admin, f"pages/{archive}/edit/", **page_form(f"archive-{tag}") | comment)
post(admin, f"pages/{story}/lock/")
assert "was locked" in editor.call("GET", f"/admin/pages/{story}/edit/").text
assert "now unlocked" in post(admin, f"pages/{story}/unlock/")
post(admin, f"pages/{story}/edit/", **page_form("report"), **PUBLISH)
visitor.call("GET", f"/news-{tag}/story/", 301)
copy = {"new_title": "Sequel", "new_slug": "sequel", "new_parent_page": news, "publish_copies": "on"}
sequel = find_id("/admin/pages/ID/edit/", post(admin, f"pages/{story}/copy/", **copy))
post(admin, f"pages/{sequel}/set_position/?position=0", 200)
post(admin, f"pages/{story}/move/{archive}/confirm/")
visitor.call("GET", f"/archive-{tag}/report/")
post(admin, f"pages/{story}/privacy/", 200, restriction_type="login")
visitor.call("GET", f"/archive-{tag}/report/", 302)
post(admin, f"pages/{sequel}/unpublish/")
visitor.call("GET", f"/news-{tag}/sequel/", 404)
assert "deleted" in post(admin, f"pages/{sequel}/delete/")

# Collections, images, documents and redirects
collection = find_id("/admin/collections/ID/", post(admin, "collections/add/", name=f"Press {tag}", parent=ROOT_COLLECTION))
photo = {"title": f"Photo {tag}", "collection": collection, "tags": f"photo{tag}"}
image = find_id("/admin/images/ID/", post(admin, "images/add/", files={"file": (f"{tag}.gif", PIXEL)}, **photo))
assert "updated" in post(admin, f"images/{image}/", **{**photo, "tags": f"photo{tag}, press"})
notes = {"title": f"Notes {tag}", "collection": collection}
document = find_id("/admin/documents/edit/ID/", post(admin, "documents/add/", files={"file": (f"{tag}.txt", b"Notes")}, **notes))
assert visitor.call("GET", f"/documents/{document}/{tag}.txt").text == "Notes"
post(admin, "redirects/add/", old_path=f"/latest-{tag}", redirect_page=news, is_permanent="on")
visitor.call("GET", f"/latest-{tag}/", 301)
assert "deleted" in post(admin, f"documents/delete/{document}/")
assert "deleted" in post(admin, f"images/{image}/delete/")
assert "deleted" in post(admin, f"collections/{collection}/delete/")
assert "deleted" in post(admin, f"users/delete/{editor_id}/")
