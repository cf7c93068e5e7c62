"""Shares the costs of a trip with I Hate Money, through its forms and then its API. Usage: python use.py PROJECT"""

import re
import sys
import uuid
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

NO_CURRENCY = 3 * "X"  # in ISO 4217
address, mailbox = wait_for_service("nginx", 80, "/healthcheck"), User(wait_for_service("mail", 9000, "/"))
trip, flat, party = (f"{name}{uuid.uuid4().hex[:8]}" for name in ("trip", "flat", "party"))
ann, api, admin = User(address), User(address), User(address)


def submit(user: User, path: str, status: int = 302, files: dict | None = None, **fields: object) -> str:
    """Send a form, and return the page that the user sees next."""
    token = re.search(r'name="csrf_token"[^>]* value="([^"]+)"', user.call("GET", "/").text)[1]
    answer = user.call("POST", path, status, data={"csrf_token": token, **fields}, files=files)
    return user.call("GET", answer.headers["Location"]).text if answer.is_redirect else answer.text


def read_ids(kind: str, key: str) -> dict[str, int]:
    return {each[key]: each["id"] for each in api.call("GET", f"/api/projects/{trip}/{kind}").json()}


def log_in_to_api(project: str, code: str) -> None:
    token = api.call("GET", f"/api/projects/{project}/token", auth=(project, code)).json()["token"]
    api.headers["Authorization"] = f"Bearer {token}"


# A project and its members
project = {"name": trip, "id": trip, "password": "first-code", "contact_email": f"{trip}@example.com", "default_currency": NO_CURRENCY}
assert "reminder email has just been sent" in submit(ann, "/create", **project)
assert "already exists" in submit(User(address), "/create", 200, **project)
log_in_to_api(trip, "first-code")
settings = {"name": "Summer trip", "contact_email": project["contact_email"], "default_currency": NO_CURRENCY, "project_history": "y"}
assert "changed successfully" in submit(ann, f"/{trip}/edit", current_password="first-code", **settings)
for name in ("Ann", "Bob", "Cy", "Dee"):
    assert f"{name} has been added" in submit(ann, f"/{trip}/members/add", name=name, weight=1)
assert "already have this participant" in submit(ann, f"/{trip}/members/add", 200, name="Bob", weight=1)
members = read_ids("members", "name")
assert "has been modified" in submit(ann, f"/{trip}/members/{members['Cy']}/edit", name="Cyril", weight=2)
assert "invitations have been sent" in submit(ann, f"/{trip}/invite", emails="bob@example.com, cy@example.com")

# Bills
bill = {
    "date": "2026-05-01",
    "original_currency": NO_CURRENCY,
    "bill_type": "Expense",
    "payed_for": [members[n] for n in ("Ann", "Bob", "Cy")],
}
assert "has been added" in submit(ann, f"/{trip}/add", what="Hotel", amount=200, payer=members["Ann"], **bill)
assert "has been added" in submit(ann, f"/{trip}/add", what="Taxi", amount=24, payer=members["Bob"], **bill)
bills = read_ids("bills", "what")
assert "has been modified" in submit(ann, f"/{trip}/edit/{bills['Hotel']}", what="Hotel", amount=240, payer=members["Ann"], **bill)
assert "has been deleted" in submit(ann, f"/{trip}/delete/{bills['Taxi']}")
assert "successfully added" in submit(ann, f"/{trip}/settle", amount=60, sender_id=members["Bob"], receiver_id=members["Ann"])
assert "has been removed" in submit(ann, f"/{trip}/members/{members['Dee']}/delete")
assert "has been deactivated" in submit(ann, f"/{trip}/members/{members['Cy']}/delete")
assert "part of this project again" in submit(ann, f"/{trip}/members/{members['Cy']}/reactivate")
exported = ann.call("GET", f"/{trip}/export/bills.json").content

# A forgotten code, and the end of the project
submit(ann, "/password-reminder", id=trip)
[reminder] = mailbox.call("GET", "/", params={"has": [trip, "password recovery"]}).json()
link = re.search(r"/reset-password\?token=[\w.-]*[\w-]", reminder)[0]
assert "successfully reset" in submit(ann, link, password="second-code", password_confirmation="second-code")
assert "Deleted project history" in submit(ann, f"/{trip}/erase_history", password="second-code")
assert "successfully deleted" in submit(ann, f"/{trip}/delete", password="second-code")

# An import into a new project, which the administrator deletes
submit(ann, "/create", **{**project, "name": party, "id": party})
assert "successfully uploaded" in submit(ann, f"/{party}/import", files={"file": ("bills.json", exported, "application/json")})
assert party in submit(admin, "/admin?goto=/dashboard", admin_password="admin-password")
assert f"/{party}/" not in submit(admin, f"/dashboard/{party}/delete")

# The API
api.call("POST", "/api/projects", 201, data={**project, "name": flat, "id": flat})
log_in_to_api(flat, "first-code")
base = f"/api/projects/{flat}"
eve, fay = (api.call("POST", f"{base}/members", 201, data={"name": name}).json() for name in ("Eve", "Fay"))
assert api.call("PUT", f"{base}/members/{fay}", data={"name": "Fay", "weight": 2, "activated": "true"}).json()["weight"] == 2
rent = {**bill, "what": "Rent", "payer": eve, "payed_for": [eve, fay]}
rent_id = api.call("POST", f"{base}/bills", 201, data={**rent, "amount": 900}).json()
api.call("PUT", f"{base}/bills/{rent_id}", data={**rent, "amount": 930})
assert sorted(each["balance"] for each in api.call("GET", f"{base}/statistics").json()) == [-620, 620]
api.call("DELETE", f"{base}/bills/{rent_id}")
api.call("DELETE", f"{base}/members/{fay}")
api.call("DELETE", base)
