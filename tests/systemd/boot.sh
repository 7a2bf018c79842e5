# Boots a machine of machine.py: `sh boot.sh NAME ROOT`. The script runs twice: outside, and then as process 1.
set -eu
name=$1 root=$2

if [ $$ != 1 ]; then
    echo $$ >"$GROUP/cgroup.procs"
    exec ip netns exec "$name" unshare --mount --pid --uts --ipc --cgroup --fork --kill-child sh "$0" "$@"
fi

share() {
    mkdir -p "$2"
    mount --bind -o ro "$1" "$2"
}

mount --bind "$root" "$root" # pivot_root needs a mount point
cd "$root"
mkdir -p proc sys run dev nothing previous
share /usr usr
share /etc/alternatives etc/alternatives
share units usr/lib/systemd/system
share nothing usr/lib/systemd/system-generators
share "$PYTHON" opt/python
share "$PACKAGES" opt/packages
share "$CHECKOUT" opt/checkout

# The kernel's settings are read-only, because systemd would change them for the real machine.
mount -t proc proc proc
share proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
mkdir dev/pts dev/shm dev/mqueue dev/hugepages
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mount -t devpts -o newinstance devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t tmpfs tmpfs dev/shm

hostname "$name"
pivot_root . previous
umount --lazy /previous
exec setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-sys_boot,-syslog,-audit_control,-audit_read \
    env -i container=other /lib/systemd/systemd --unit=multi-user.target
