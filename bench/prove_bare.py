"""Tests the README's first two commands in a fresh clone on a bare machine.

    ./dev prove bare [container|novenv|root|user]

The cases are a container with only git and Python (default seccomp, no added capability), the same without the venv package, and this
machine as root and as an ordinary user. The figures are the seconds of whole commands. After installation, the demo must take less than 2
minutes.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from validation import TOP, Validation

CA_VARIABLES = (
    "PIP_CERT",
    "SSL_CERT_FILE",
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "PIP_INDEX_URL",
    "HTTPS_PROXY",
    "HTTP_PROXY",
    "NO_PROXY",
)
IMAGES = {
    "container": "FROM debian:bookworm-slim\nRUN apt-get update && "
    "apt-get install -y --no-install-recommends git python3 python3-venv && apt-get purge -y iproute2 || true\n",
    "novenv": "FROM debian:bookworm-slim\nRUN apt-get update && apt-get install -y --no-install-recommends git python3\n",
}


def build_image(name: str) -> str:
    """Build a bare image, and return its tag."""
    tag = f"splitbrain-bare:{name}"
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "Dockerfile").write_text(IMAGES[name])
        subprocess.run(["docker", "build", "-q", "-t", tag, folder], check=True, stdout=subprocess.DEVNULL)
    return tag


def run_in_container(name: str, script: str) -> tuple[int, str, float]:
    """Run a script in a bare container, with this repository mounted read-only. Return its exit code, output and seconds.

    This network's CA and proxy are passed in through the usual environment variables.
    """
    tag = build_image(name)
    bundle = os.environ.get("SSL_CERT_FILE", "")
    arguments = ["docker", "run", "--rm", "-v", f"{TOP}:/source:ro"]
    if bundle:
        arguments += ["-v", f"{bundle}:/ca.crt:ro"]
        for variable in CA_VARIABLES[:4]:
            arguments += ["-e", f"{variable}=/ca.crt"]
    for variable in CA_VARIABLES[4:]:
        if variable in os.environ:
            arguments += ["-e", variable]
    start = time.monotonic()
    result = subprocess.run([*arguments, tag, "sh", "-c", script], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900)
    return result.returncode, result.stdout, time.monotonic() - start


CLONE = "git config --global --add safe.directory '*' && git clone -q /source /tmp/clone && cd /tmp/clone && "


def check_container() -> dict[str, object]:
    """Install Splitbrain in the bare container, and time the demo."""
    code, output, seconds = run_in_container(
        "container",
        CLONE + "./dev setup && date +%s >/tmp/t && ./dev demo --quiet; c=$?; echo demo_s=$(( $(date +%s) - $(cat /tmp/t) )); exit $c",
    )
    print("\n".join("    " + line for line in output.splitlines()[-45:]))
    demo_s = next((int(line.split("=")[1]) for line in output.splitlines() if line.startswith("demo_s=")), 999)
    return {"passed": code == 0 and demo_s < 120, "exit": code, "demo_s": demo_s, "with_install_s": round(seconds)}


def check_without_venv() -> dict[str, object]:
    """Check that without the venv package, `./dev` exits with 254 and names the package."""
    code, output, _ = run_in_container("novenv", CLONE + "./dev demo")
    print("    " + output.strip())
    return {"passed": code == 254 and "python3-venv" in output, "exit": code}


def check_on_this_machine(user: str | None) -> dict[str, object]:
    """Run the demo in a fresh clone on this machine, as `user`, or as the current user if that is None."""
    folder = Path(tempfile.mkdtemp(prefix="splitbrain-clone-"))
    try:
        folder.chmod(0o755)
        subprocess.run(["git", "clone", "-q", str(TOP), str(folder / "clone")], check=True)
        prefix: list[str] = []
        env = dict(os.environ)
        if user is not None:
            subprocess.run(["chown", "-R", user, str(folder)], check=True)
            prefix = ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]
            env["HOME"] = str(folder)
            python = next((p for p in ("/usr/bin/python3.11", "/usr/bin/python3") if Path(p).exists()), sys.executable)
            env["PYTHON"] = python
        subprocess.run([*prefix, "./dev", "setup"], cwd=folder / "clone", env=env, check=True)
        start = time.monotonic()
        result = subprocess.run(
            [*prefix, "./dev", "demo", "--quiet"],
            cwd=folder / "clone",
            env=env,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        demo_s = time.monotonic() - start
        print("\n".join("    " + line for line in result.stdout.splitlines()[-45:]))
        return {"passed": result.returncode == 0 and demo_s < 120, "exit": result.returncode, "demo_s": round(demo_s)}
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    validation = Validation("bare")
    cases = {
        "container": ("bare container, default seccomp, no capability (relay mode)", check_container),
        "novenv": ("bare container without the venv package", check_without_venv),
        "root": ("this machine, root", lambda: check_on_this_machine(None)),
        "user": ("this machine, an ordinary user", lambda: check_on_this_machine("65534")),
    }
    for key in [key for key in cases if key in sys.argv[1:]] or list(cases):
        validation.run_case(*cases[key])
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
