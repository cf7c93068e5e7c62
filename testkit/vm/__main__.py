"""An emulated Debian 13 with systemd, cgroup v2, AppArmor, netem and Docker, on a closed network. It needs root on an x86-64 Debian."""

import argparse
import os
import sys

from testkit.kubernetes.programs import LabError
from testkit.vm.machine import VirtualMachine


def parse_arguments():
    parser = argparse.ArgumentParser(prog="./dev vm", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("build", help="build the disk, which `up` otherwise does")
    commands.add_parser("up", help="start or resume the machine")
    commands.add_parser("test", help="run the checks; other arguments go to pytest")  # ./dev does that itself, with .venv
    commands.add_parser("pause", help="stop its processor until `up`")
    commands.add_parser("down", help="shut it down, and keep its disk")
    commands.add_parser("remove", help="end it, and delete its files")
    load = commands.add_parser("load", help="copy images from this machine's Engine to the guest's")
    load.add_argument("images", nargs="+")
    run = commands.add_parser("run", help="run one of this machine's programs, with DOCKER_HOST at the guest")
    for each in (load, run):
        each.add_argument("--rootless", action="store_true", help="use the guest's rootless Engine")
    for each in (run, commands.add_parser("exec", help="run a command in the guest")):
        each.add_argument("program")
        each.add_argument("words", nargs=argparse.REMAINDER)
    return parser.parse_args()


def main():
    arguments, machine = parse_arguments(), VirtualMachine()
    match arguments.command:
        case "build":
            machine.build()
        case "up":
            machine.up()
            print("the virtual machine is up: ./dev vm run docker info")
        case "pause":
            machine.pause()
        case "down":
            machine.down()
        case "remove":
            machine.remove()
        case "load":
            machine.load_images(arguments.images, arguments.rootless)
        case "run":
            os.execvp("nsenter", [*machine.use_engine(arguments.rootless), arguments.program, *arguments.words])
        case "exec":
            os.execvp("nsenter", machine.enter_guest(arguments.program, *arguments.words))


if __name__ == "__main__":
    try:
        main()
    except (LabError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(254)
    except KeyboardInterrupt:
        sys.exit(130)
