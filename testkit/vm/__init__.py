"""A virtual machine with what users have and CI lacks: systemd, cgroup v2, AppArmor, Yama, netem, and a rootless Docker Engine.

`./dev vm` is its command line.

disk     builds its disk from Debian's packages and the files in guest/
machine  starts, uses and stops it
images   copies images to its Engines
checks   the tests of `./dev vm test`
"""
