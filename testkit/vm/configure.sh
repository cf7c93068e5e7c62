#!/bin/sh
# Runs inside the guest's file system, once its packages are installed.
set -eu

echo guest >/etc/hostname
echo '127.0.0.1 localhost guest' >/etc/hosts
echo 'nameserver 127.0.0.1' >/etc/resolv.conf # instead of the building machine's
systemctl enable systemd-networkd
systemctl mask apt-daily.timer apt-daily-upgrade.timer systemd-networkd-wait-online

# The owner of the rootless Engine.
useradd --create-home --uid 1000 user

# Under emulation, compiling the profiles of a hundred desktop programs would double the time to boot. Docker loads its own.
find /etc/apparmor.d -maxdepth 1 -type f ! -name runc ! -name rootlesskit -delete

printf '%s\n' virtio_pci virtio_blk ext4 >>/etc/initramfs-tools/modules
update-initramfs -u
