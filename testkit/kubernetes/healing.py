"""Interrupts a real run while its pods have faults, and lets `outside.py` see how soon they end and whether the namespace is as before."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from testkit.kubernetes.images import AGENT, PYTHON
from testkit.kubernetes.lab import CONTEXT
from testkit.kubernetes.outside import Observer, list_differences

ACCIDENTS = ("harness-killed", "agent-pod-deleted", "api-silent", "agents-killed")
AGENT_NAMESPACE, HEAL_LIMIT_S, WAIT_LIMIT_S = "splitbrain", 10.0, 120.0
SETTLE_S = 6.0  # a pod is reported as not ready only after three failed probes, which may be after its faults have ended


def wait_for(condition, what):
    """Return the seconds until the condition holds."""
    began = time.monotonic()
    while not condition():
        assert time.monotonic() - began < WAIT_LIMIT_S, f"timed out waiting for {what}"
        time.sleep(0.2)
    return time.monotonic() - began


def wait_until_clean(list_leftovers):
    """Return [] once there have been no leftovers for SETTLE_S, or else the latest ones."""
    began = clean_since = time.monotonic()
    while time.monotonic() - clean_since < SETTLE_S:
        if leftovers := list_leftovers():
            clean_since = time.monotonic()
            if clean_since - began > WAIT_LIMIT_S:
                return leftovers
        time.sleep(0.2)
    return []


class ApiProxy:
    """A loopback proxy in front of the lab's API server, with a kubeconfig of its own. It forwards nothing while `open` is cleared."""

    def __init__(self, lab, folder):
        self.open, self._listener = threading.Event(), socket.create_server(("127.0.0.1", 0))
        self.open.set()
        config = lab.kubeconfig.read_text()
        self._port = int(re.search(r"127\.0\.0\.1:(\d+)", config)[1])
        self.kubeconfig = Path(folder, "kubeconfig")
        self.kubeconfig.write_text(config.replace(f"127.0.0.1:{self._port}", f"127.0.0.1:{self._listener.getsockname()[1]}"))
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, server = self._listener.accept()[0], socket.create_connection(("127.0.0.1", self._port))
                for ends in ((client, server), (server, client)):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source, destination):
        with contextlib.suppress(OSError), source:
            while (data := source.recv(1 << 16)) and self.open.wait():
                destination.sendall(data)
            destination.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.open.set()
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()


def build_schedule(rotation, with_nft, with_kill):
    """Return a schedule whose faults all begin at once and outlast the trial, and the effects that each pod must then show."""
    a, b, c = (f"etcd-{(rotation + offset) % 3}" for offset in range(3))
    faults = [("partition", a, ""), ("clock", a, 'offset = "60s"'), ("pause", b, ""), ("memory", a, "headroom = 1000")]
    # Signals keep a process to 1 % of a CPU only on a quiet machine; otherwise that fault is refused.
    faults += [("delay", a, ""), *([("dns", b, "")] if with_nft else []), ("kill", c, "") if with_kill else ("slow_cpu", c, "percent = 5")]
    text = "".join(f'[[line]]\nat = "0s"\nfor = "200s"\nfault = "{fault}"\ntarget = "{pod}"\n{more}\n' for fault, pod, more in faults)
    network = {"nft elements"} if with_nft else {"policy rules", "tc filters"}
    return text, {
        a: {"clock patched", "memory limit", *network},
        b: {"stopped", *network},
        c: {"held down on its node" if with_kill else "stopped"},
    }


def list_agent_pods(lab, namespace):
    return lab.kubectl("-n", AGENT_NAMESPACE, "get", "pods", "-l", f"splitbrain/namespace={namespace}", "-o", "name").split()


def cause(accident, lab, namespace, harness, proxy):
    """Make the accident happen."""
    if accident == "harness-killed":
        children = Path(f"/proc/{harness.pid}/task/{harness.pid}/children").read_text().split()
        for pid in (harness.pid, *map(int, children)):  # the command, and the process that executes the run
            os.kill(pid, signal.SIGKILL)
    elif accident == "agent-pod-deleted":
        lab.kubectl("-n", AGENT_NAMESPACE, "delete", "pods", "-l", f"splitbrain/namespace={namespace}", "--wait=false")
    elif accident == "api-silent":
        proxy.open.clear()
    else:  # as by the out-of-memory killer: agents, watchdogs and the pod's main process at once
        agents = Observer(lab.kubectl, lab.enter, AGENT_NAMESPACE)
        for name in list_agent_pods(lab, namespace):
            agents.ask("kill_container", only=name.removeprefix("pod/"))


def check_healing(lab, namespace, accident, number):
    """Run one trial on the etcd pods of a namespace, and return its figures. Even trials use an agent image without nft."""
    lab.kubectl("-n", namespace, "wait", "--for=condition=Ready", "pods", "--all", f"--timeout={WAIT_LIMIT_S:g}s")
    observer = Observer(lab.kubectl, lab.enter, namespace)
    before, with_nft = observer.read_state(), number % 2 == 1
    # The kubelet's back-off grows with each kill, so only some trials have one.
    schedule, expected = build_schedule(number + ACCIDENTS.index(accident), with_nft, with_kill=number <= 3 and accident != "agents-killed")
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.closing(ApiProxy(lab, folder)) as proxy,
        open(f"{folder}/output", "w+") as output,
    ):
        Path(folder, "faults.toml").write_text(schedule)
        line = f"run etcd --context {CONTEXT} --namespace {namespace} --agent-image {AGENT if with_nft else PYTHON} --rate 20 --healthy 0"
        argv = [sys.executable, "-P", "-m", "splitbrain", *line.split(), "--time-limit", "200", "--schedule", "faults.toml"]
        environment = {**os.environ, **lab.environment, **({"KUBECONFIG": str(proxy.kubeconfig)} if accident == "api-silent" else {})}
        harness = subprocess.Popen(argv, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:

            def has_all_faults():
                assert harness.poll() is None, Path(output.name).read_text()
                return any(Path(folder).glob("store/**/history.jsonl")) and all(
                    expected[pod] <= set(effects) for pod, effects in observer.ask("list_effects").items()
                )

            wait_for(has_all_faults, "the faults")
            began = time.monotonic()
            cause(accident, lab, namespace, harness, proxy)
            wait_for(lambda: not any(observer.ask("list_effects").values()), "the faults to end")
            figures = {"healed_s": round(time.monotonic() - began, 1), "nft": with_nft, "kill": "kill" in schedule}
            proxy.open.set()
            if accident != "harness-killed":  # the run must go on with new agents, and blame nothing on etcd
                harness.send_signal(signal.SIGINT)
                harness.wait(WAIT_LIMIT_S)
                figures["verdict"] = json.loads(next(Path(folder).glob("store/**/results.json")).read_text())["valid"]
        finally:
            harness.kill()
            harness.wait()
            print(Path(output.name).read_text()[-3000:])
    leftovers = wait_until_clean(lambda: [*list_agent_pods(lab, namespace), *list_differences(before, observer.read_state())])
    is_clean = not leftovers and figures.get("verdict") is not False
    return {"passed": is_clean and figures["healed_s"] <= HEAL_LIMIT_S, "leftovers": leftovers, **figures}
