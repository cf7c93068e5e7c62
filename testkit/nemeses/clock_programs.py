"""Programs in several languages that print their clock on request."""

import shutil
import socket
import subprocess
import sys
import time
from statistics import median

from testkit.nemeses.lab import until
from testkit.programs import require_program

PYTHON = "import sys, time\nfor _ in sys.stdin: print(time.time(), flush=True)"
NODE = "require('readline').createInterface({input: process.stdin}).on('line', () => console.log(Date.now() / 1000))"
JAVA = """
public class Clock {
    public static void main(String[] a) throws Exception {
        var in = new java.io.BufferedReader(new java.io.InputStreamReader(System.in));
        while (in.readLine() != null) { System.out.println(System.currentTimeMillis() / 1000.0); System.out.flush(); }
    }
}
"""
GO = """
package main
import ("bufio"; "fmt"; "os"; "time")
func main() {
    for in := bufio.NewScanner(os.Stdin); in.Scan(); { fmt.Printf("%.6f\\n", float64(time.Now().UnixMicro()) / 1e6) }
}
"""


class ClockPrinter:
    """A program that answers each line with its time."""

    def __init__(self, *command, **more):
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1, **more)
        self.now()

    def now(self):
        self.process.stdin.write("?\n")
        return float(self.process.stdout.readline())


class Redis:
    """A redis-server whose clock is read with the TIME command."""

    def __init__(self, folder):
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.port = free.getsockname()[1]
        command = ["redis-server", "--port", str(self.port), "--bind", "127.0.0.1", "--save", "", "--dir", str(folder)]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        until(self._answers, 5)

    def _answers(self):
        try:
            return self.now() > 0
        except (OSError, ValueError):
            return False

    def now(self):
        with socket.create_connection(("127.0.0.1", self.port), 1) as link:
            link.sendall(b"TIME\r\n")
            words = link.recv(200).decode().split("\r\n")
        return int(words[2]) + int(words[4]) / 1e6


def start_program(name, tmp_path):
    need = {"redis": "redis-server", "java": "javac", "node": "node", "go": "go", "python": sys.executable}[name]
    require_program(need)
    if name == "redis":
        return Redis(tmp_path)
    if name == "java":
        (tmp_path / "Clock.java").write_text(JAVA)
        subprocess.run(["javac", "Clock.java"], cwd=tmp_path, check=True)
        return ClockPrinter("java", "-Xshare:auto", "-XX:TieredStopAtLevel=1", "-cp", str(tmp_path), "Clock")
    if name == "go":
        (tmp_path / "clock.go").write_text(GO)
        env = {"CGO_ENABLED": "0", "HOME": str(tmp_path), "PATH": "/usr/bin:/bin:/usr/local/go/bin", "GOFLAGS": "-mod=mod"}
        subprocess.run([shutil.which("go"), "build", "-o", "clock", "clock.go"], cwd=tmp_path, check=True, env=env)
        return ClockPrinter(str(tmp_path / "clock"))
    return ClockPrinter("node", "-e", NODE) if name == "node" else ClockPrinter(sys.executable, "-c", PYTHON)


def measure_offset(said):
    """Return how far the program's clock is ahead of the true time, in seconds."""
    return median(said.now() - time.time() for _ in range(5))
