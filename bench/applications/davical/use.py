"""Uses DAViCal as an administrator, through its forms, and as two users, through CalDAV and CardDAV."""

import re
import secrets
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

ADDRESS, HOST, NEW = wait_for_service("web", 80, "/davical/index.php"), "calendar.test", secrets.token_hex(4)
ANN, BOB, PRINCIPAL = f"ann{NEW}", f"bob{NEW}", "/davical/admin.php?action=edit&t=principal"
HOME, BOB_HOME = f"/davical/caldav.php/{ANN}", f"/davical/caldav.php/{BOB}"
NAMESPACES = 'xmlns="DAV:" xmlns:C="urn:ietf:params:xml:ns:caldav" xmlns:A="urn:ietf:params:xml:ns:carddav"'


def submit(path: str, **fields: object) -> str:
    token = re.findall(r'name="csrf_token" value="([^"]+)"', admin.call("GET", path).text)[0]
    return admin.call("POST", path, data={"csrf_token": token, **fields}).text


def add_principal(name: str, kind: int) -> int:
    fields = {"xxxxusername": name, "fullname": name, "email": f"{name}@example.com", "newpass1": "a-password", "newpass2": "a-password"}
    fields |= {"user_active": "on", "default_privileges[schedule-deliver-invite]": "on", "default_privileges[schedule-deliver-reply]": "on"}
    page = submit(PRINCIPAL, **fields, type_id=kind, submit="Create", **{"_editor_action[editor_1]": "insert"})
    return int(re.findall(r'name="id" value="(\d+)"', page)[0])


def log_in(name: str) -> User:
    user = User(ADDRESS, HOST)
    user.auth = (name, "a-password")
    return user


def send_xml(user: User, method: str, path: str, status: int, root: str, body: str) -> str:
    return user.call(method, path, status, data=f"<{root} {NAMESPACES}>{body}</{root}>", headers={"Content-Type": "text/xml"}).text


def put(user: User, path: str, status: int, text: str, etag: str | None = None) -> None:
    kind = "text/vcard" if path.endswith(".vcf") else "text/calendar"
    user.call("PUT", path, status, data=text, headers={"Content-Type": kind} | ({"If-Match": etag} if etag else {"If-None-Match": "*"}))


def edit(user: User, path: str, old: str, new: str) -> str:
    """Replace text in a resource, and return the ETag of the version before."""
    before = user.call("GET", path)
    text = before.text.replace("\r\n ", "")
    assert old in text, text
    put(user, path, 204, text.replace(old, new), before.headers["ETag"])
    return before.headers["ETag"]


def entry(kind: str, name: str, *lines: str) -> str:
    fields = [f"UID:{name}-{NEW}", f"SUMMARY:{name}", "DTSTAMP:20300101T080000Z", "DTSTART:20300107T090000Z", "DURATION:PT1H", *lines]
    return "\r\n".join(["BEGIN:VCALENDAR", "VERSION:2.0", "PRODID:use.py", f"BEGIN:{kind}", *fields, f"END:{kind}", "END:VCALENDAR", ""])


# Accounts
admin = User(ADDRESS, HOST)
assert "logout" in admin.call("POST", "/davical/index.php", data={"username": "admin", "password": "admin-password"}).text
ann_id, bob_id, team = add_principal(ANN, 1), add_principal(BOB, 1), add_principal(f"team{NEW}", 3)
page = submit(f"{PRINCIPAL}&id={team}", id=team, member_id=bob_id, savegrouprow="Add")
assert f"delete_member={bob_id}" in page
ann, bob = log_in(ANN), log_in(BOB)

# A calendar
send_xml(ann, "MKCALENDAR", f"{HOME}/team/", 201, "C:mkcalendar", "<set><prop><displayname>Team</displayname></prop></set>")
ann.call("MKCALENDAR", f"{HOME}/team/", 405)
assert "200 OK" in send_xml(
    ann, "PROPPATCH", f"{HOME}/team/", 207, "propertyupdate", "<set><prop><displayname>Office</displayname></prop></set>"
)
put(ann, f"{HOME}/team/review.ics", 201, entry("VEVENT", "Review", "RRULE:FREQ=WEEKLY;COUNT=4"))
stale = edit(ann, f"{HOME}/team/review.ics", "COUNT=4", "COUNT=6")
put(ann, f"{HOME}/team/review.ics", 412, entry("VEVENT", "Review"), stale)
put(ann, f"{HOME}/team/report.ics", 201, entry("VTODO", "Report"))
ann.call("MOVE", f"{HOME}/team/report.ics", headers={"Destination": f"http://{HOST}{HOME}/calendar/report.ics"})
ann.call("GET", f"{HOME}/calendar/report.ics")
assert "review.ics" in send_xml(
    ann, "REPORT", f"{HOME}/team/", 207, "sync-collection", "<sync-token/><sync-level>1</sync-level><prop><getetag/></prop>"
)

# Sharing and an invitation
grant = "<grant><privilege><read/></privilege><privilege><write/></privilege></grant>"
send_xml(ann, "ACL", f"{HOME}/team/", 200, "acl", f"<ace><principal><href>{BOB_HOME}/</href></principal>{grant}</ace>")
send_xml(bob, "BIND", f"{BOB_HOME}/", 201, "bind", f"<segment>ann</segment><href>{HOME}/team/</href>")
put(bob, f"{HOME}/team/visit.ics", 201, entry("VEVENT", "Visit"))
people = (
    f"ORGANIZER:mailto:{ANN}@example.com",
    f"ATTENDEE;ROLE=CHAIR:mailto:{ANN}@example.com",
    f"ATTENDEE;PARTSTAT=NEEDS-ACTION;RSVP=TRUE:mailto:{BOB}@example.com",
)
put(ann, f"{HOME}/calendar/Lunch-{NEW}.ics", 201, entry("VEVENT", "Lunch", *people))
edit(ann, f"{HOME}/calendar/Lunch-{NEW}.ics", "SUMMARY:Lunch", "SUMMARY:Picnic")
assert "Picnic" in bob.call("GET", f"{BOB_HOME}/calendar/Lunch-{NEW}.ics").text

# An address book
send_xml(
    ann, "MKCOL", f"{HOME}/clients/", 201, "mkcol", "<set><prop><resourcetype><collection/><A:addressbook/></resourcetype></prop></set>"
)
card = [
    "BEGIN:VCARD",
    "VERSION:3.0",
    f"UID:eve-{NEW}",
    "FN:Eve Smith",
    "N:Smith;Eve;;;",
    "EMAIL:eve@example.com",
    "TEL:555-0100",
    "END:VCARD",
    "",
]
put(ann, f"{HOME}/clients/eve.vcf", 201, "\r\n".join(card))
edit(ann, f"{HOME}/clients/eve.vcf", "555-0100", "555-0101")

# Removal
ann.call("DELETE", f"{HOME}/clients/eve.vcf", 204)
ann.call("DELETE", f"{HOME}/calendar/Lunch-{NEW}.ics", 204)
ann.call("DELETE", f"{HOME}/team/", 204)
admin.call("GET", f"{PRINCIPAL}&id={team}&delete_member={bob_id}")
assert f"delete_member={bob_id}" not in admin.call("GET", f"{PRINCIPAL}&id={team}").text
