"""Deploys and runs a flow through Prefect's API, as its client and a worker would. Usage: python use.py PROJECT"""

import sys
import uuid
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[1]))
from client import User, wait_for_service

user, tag = User(wait_for_service("server", 4200, "/api/ready")), uuid.uuid4().hex[:8]
pool = f"pool{tag}"


def call(method: str, path: str, status: int = 200, /, **fields: object) -> Any:
    answer = user.call(method, f"/api/{path}", status, json=fields or None)
    return answer.json() if answer.content else None


def set_state(run: str, state: str) -> None:
    assert call("POST", f"{run}/set_state", 201, state={"type": state})["status"] == "ACCEPT"


# A work pool and a deployment
call("POST", "work_pools/", 201, name=pool, type="process")
call("POST", "work_pools/", 409, name=pool, type="process")
call("PATCH", f"work_pools/{pool}", 204, concurrency_limit=5)
call("POST", f"work_pools/{pool}/queues", 201, name="urgent", priority=1)
call("POST", f"work_pools/{pool}/workers/heartbeat", 204, name=f"worker{tag}")
flow = call("POST", "flows/", 201, name=f"report{tag}")["id"]
settings = {"name": "daily", "flow_id": flow, "work_pool_name": pool, "work_queue_name": "urgent"}
deployment = "deployments/" + call("POST", "deployments/", 201, **settings)["id"]
call("PATCH", deployment, 204, description="The daily report", tags=["reports"])
schedule = [{"schedule": {"cron": "0 6 * * *"}, "active": False}]  # an active one would add runs in the background
user.call("POST", f"/api/{deployment}/schedules", 201, json=schedule)

# A run with a task, a log and an artifact
run_id = call("POST", f"{deployment}/create_flow_run", 201, state={"type": "SCHEDULED"})["id"]
run = f"flow_runs/{run_id}"
set_state(run, "PENDING")
set_state(run, "RUNNING")
call("PATCH", run, 204, name=f"first{tag}")
task = "task_runs/" + call("POST", "task_runs/", 201, flow_run_id=run_id, task_key="load", dynamic_key="0")["id"]
set_state(task, "RUNNING")
log = {"name": "report", "level": 20, "message": "Loaded", "timestamp": call("GET", task)["created"], "flow_run_id": run_id}
user.call("POST", "/api/logs/", 201, json=[log])
call("POST", "artifacts/", 201, key=f"summary{tag}", type="markdown", data="# Done", flow_run_id=run_id)
set_state(task, "COMPLETED")
set_state(run, "COMPLETED")
assert call("GET", run)["state_type"] == "COMPLETED"

# A variable, a concurrency limit and an automation
call("POST", "variables/", 201, name=f"region{tag}", value="north")
call("POST", "variables/", 409, name=f"region{tag}", value="south")
call("PATCH", f"variables/name/region{tag}", 204, value="south")
assert call("GET", f"variables/name/region{tag}")["value"] == "south"
call("POST", "v2/concurrency_limits/", 201, name=f"database{tag}", limit=1)
slot = {"names": [f"database{tag}"], "slots": 1}
call("POST", "v2/concurrency_limits/increment", **slot)
call("POST", "v2/concurrency_limits/increment", 423, **slot)
call("POST", "v2/concurrency_limits/decrement", **slot)
trigger = {"type": "event", "posture": "Reactive", "expect": ["prefect.flow-run.Failed"], "threshold": 1}
automation = call("POST", "automations/", 201, name=f"alarm{tag}", trigger=trigger, actions=[{"type": "do-nothing"}])["id"]

# Deleting
call("DELETE", f"automations/{automation}", 204)
call("DELETE", run, 204)
call("DELETE", deployment, 204)
call("DELETE", f"work_pools/{pool}", 204)
