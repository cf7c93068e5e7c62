"""Uses Request Tracker as an administrator and two agents, through its REST API and its forms."""

import re
import secrets
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

ADDRESS, HOST, API = wait_for_service("web", 8000, "/"), "rt.test", "/REST/2.0"
NEW = secrets.token_hex(4)
ANN, BOB, CUSTOMER = f"ann{NEW}", f"bob{NEW}", f"eve{NEW}@example.com"
RIGHTS = ["SeeQueue", "CreateTicket", "ShowTicket", "ModifyTicket", "OwnTicket", "DeleteTicket", "SeeCustomField", "ModifyCustomField"]


def log_in(name: str, password: str) -> User:
    user = User(ADDRESS, HOST)
    user.auth = (name, password)
    return user


def create(user: User, path: str, **fields: object) -> int:
    return int(user.call("POST", f"{API}/{path}", 201, json=fields).json()["id"])


def change(user: User, path: str, message: str, **fields: object) -> None:
    answer = user.call("PUT", f"{API}/{path}", json=fields).text
    assert message in answer, answer


def write(user: User, path: str, text: str, **fields: object) -> None:
    user.call("POST", f"{API}/{path}", 201, json={"Content": text, "ContentType": "text/plain", **fields})


# Accounts and a queue
root = log_in("root", "password")
for name in (ANN, BOB):
    root.call(
        "POST", f"{API}/user", 201, json={"Name": name, "EmailAddress": f"{name}@example.com", "Password": "a-password", "Privileged": 1}
    )
ann_id, bob_id = (root.call("GET", f"{API}/user/{name}").json()["id"] for name in (ANN, BOB))
assert "in use" in root.call("POST", f"{API}/user", 400, json={"Name": ANN}).text
group = create(root, "group", Name=f"Agents {NEW}")
assert root.call("PUT", f"{API}/group/{group}/members", json=[ann_id, bob_id]).text.count("Member added") == 2
queue = create(root, "queue", Name=f"Support {NEW}")
field = create(root, "customfield", Name=f"Product {NEW}", Type="Select", MaxValues=1, LookupType="RT::Queue-RT::Ticket")
create(root, f"customfield/{field}/value", Name="Printer")

browser = User(ADDRESS, HOST)
browser.headers["Referer"] = f"http://{HOST}/"
next_page = re.findall(r'name="next" value="(\w+)"', browser.call("GET", "/").text)
browser.call("POST", "/NoAuth/Login.html", 302, data={"user": "root", "pass": "password", "next": next_page})
form = {"id": queue, f"SetRights-{group}-RT::Queue-{queue}": RIGHTS, "CheckACL": f"{group}-RT::Queue-{queue}"}
assert "Granted right" in browser.call("POST", "/Admin/Queues/GroupRights.html", data=form).text
form = {"id": field, "UpdateObjs": 1, f"AddCustomField-{field}": queue}
assert "Added custom field" in browser.call("POST", "/Admin/CustomFields/Objects.html", data=form).text

# Tickets
ann, bob = log_in(ANN, "a-password"), log_in(BOB, "a-password")
jam, again, part = (
    create(ann, "ticket", Queue=queue, Subject=subject, Requestor=CUSTOMER, Content="Please help.", ContentType="text/plain")
    for subject in ("Paper jam", "Paper jam again", "Order a roller")
)
change(ann, f"ticket/{jam}/take", "Owner changed")
change(ann, f"ticket/{jam}", "Printer", Priority=50, CustomFields={f"Product {NEW}": "Printer"})
change(ann, f"ticket/{jam}", "Added", Cc=[f"boss{NEW}@example.com"])
write(ann, f"ticket/{jam}/correspond", "Which tray is it?", TimeTaken=10)
write(bob, f"ticket/{jam}/comment", "See the log.", Attachments=[{"FileName": "log.txt", "FileType": "text/plain", "FileContent": "amFt"}])
change(ann, f"ticket/{jam}", "depends on", AddDependsOn=part)
change(ann, f"ticket/{jam}/untake", "Owner changed")
change(bob, f"ticket/{part}", "resolved", Status="resolved")
change(ann, f"ticket/{again}", "Merge Successful", MergeInto=jam)
change(bob, f"ticket/{jam}", "resolved", Status="resolved")

# An asset and an article
asset = create(root, "asset", Catalog="General assets", Name=f"Printer {NEW}")
change(root, f"asset/{asset}", "in-use", Status="in-use")
create(root, "article", Class="General", Name=f"Paper jams {NEW}", Summary="Replace the roller.")

# Removal
bob.call("DELETE", f"{API}/ticket/{part}", 204)
root.call("DELETE", f"{API}/group/{group}/member/{bob_id}", 204)
root.call("DELETE", f"{API}/user/{bob_id}", 204)
