"""A machine whose process 1 is a real systemd, in namespaces of its own.

It shares `/usr` with the real machine, read-only. Its other folders, its users and its services are its own, and it
boots with no service but the journal. `/opt/crdtmesh` runs this checkout.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
import time
from pathlib import Path

ROOT = Path(__file__).parents[2]
BRIDGE = "lan"
TIMEOUT_S = 180

_UNITS = Path("/usr/lib/systemd/system")
_BOOT = Path(__file__).with_name("boot.sh")

# The machine has no PAM, which the real sudo needs. The guide's shell is root's already.
_SUDO = """#!/bin/sh
case $1 in -u | -Hu) ;; *) exec "$@" ;; esac
[ "$1" = -u ] || HOME=$(getent passwd "$2" | cut -d: -f6)
user=$2; shift 2
exec setpriv --reuid "$user" --regid "$user" --clear-groups "$@"
"""
_CRDTMESH = f"""#!/bin/sh
export LD_LIBRARY_PATH=/opt/python/lib PYTHONPATH=/opt/checkout:/opt/packages:/opt/actors
exec /opt/python/bin/python3.{sys.version_info.minor} -m crdtmesh "$@"
"""


def ip(*lines):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)


def until(what, check):
    deadline_s = time.monotonic() + TIMEOUT_S
    while not check():
        assert time.monotonic() < deadline_s, f"timed out: {what}"
        time.sleep(0.5)
    print(what, flush=True)


class Machine:
    """Boots a machine below `folder`, with its processes in a child of the control group `group`."""

    def __init__(self, name, address, *, folder, group):
        self.name = name
        self.root = folder / name
        self._lay_out()
        self._connect(address)
        (group / name).mkdir()
        mounts = {"PYTHON": sys.base_prefix, "PACKAGES": sysconfig.get_path("purelib"), "CHECKOUT": str(ROOT)}
        variables = {"PATH": os.environ["PATH"], "GROUP": str(group / name), **mounts}
        self._parent = subprocess.Popen(["sh", _BOOT, name, self.root], env=variables)
        until(f"{name} has booted", self._has_booted)

    def _lay_out(self):
        for path in ("etc/systemd/system", "var/lib", "var/tmp", "tmp", "root", "units/sysinit.target.wants"):
            (self.root / path).mkdir(parents=True)
        for path in ("tmp", "var/tmp"):
            (self.root / path).chmod(0o1777)
        for path in ("bin", "sbin", "lib", "lib64"):
            (self.root / path).symlink_to(f"usr/{path}")
        for pattern in ("*.target", "*.slice", "systemd-journald*.s*", "systemd-exit.service"):
            for unit in filter(Path.is_file, _UNITS.glob(pattern)):
                shutil.copy(unit, self.root / "units")
        (self.root / "units/sysinit.target.wants/systemd-journald.service").symlink_to("../systemd-journald.service")
        self.write("etc/passwd", "root:x:0:0::/root:/bin/sh\n")
        self.write("etc/group", "root:x:0:\n")
        self.write("etc/hosts", f"127.0.0.1 localhost {self.name}\n")
        self.write("etc/machine-id", f"{os.urandom(16).hex()}\n")
        self.write("etc/os-release", Path("/etc/os-release").read_text())
        self.write("opt/tools/sudo", _SUDO).chmod(0o755)
        self.write("opt/crdtmesh/bin/crdtmesh", _CRDTMESH).chmod(0o755)

    def _connect(self, address):
        name = self.name
        ip(
            f"netns add {name}",
            f"link add {name} type veth peer name eth0 netns {name}",
            f"link set {name} master {BRIDGE} up",
        )
        gateway = f"{address.rpartition('.')[0]}.1"
        inside = f"link set lo up\nlink set eth0 up\naddress add {address}/24 dev eth0\nroute add default via {gateway}"
        subprocess.run(["ip", "-netns", name, "-batch", "-"], input=inside, text=True, check=True)

    def _systemd_pid(self):
        pid = self._parent.pid
        return Path(f"/proc/{pid}/task/{pid}/children").read_text().strip()

    def _has_booted(self):
        assert self.is_on, f"{self.name} did not boot"
        pid = self._systemd_pid()
        if not pid or Path(f"/proc/{pid}/comm").read_text().strip() != "systemd":
            return False
        return Path(f"/proc/{pid}/root/run/systemd/journal/stdout").exists()

    def write(self, path, text):
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def run(self, script, *, check=True, **variables):
        """Runs a shell script as root, in the checkout. Returns its output."""
        enter = ["nsenter", "--target", self._systemd_pid(), "--mount", "--pid", "--net", "--uts", "--ipc", "--root"]
        done = subprocess.run(
            [*enter, "sh", "-ec", f"cd /opt/checkout\n{script}"],
            env={"PATH": "/opt/tools:/usr/sbin:/usr/bin", "HOME": "/root", **variables},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        assert not (check and done.returncode), f"{self.name}: {script}\n{done.stdout}\n{self.journal('-n 30')}"
        return done.stdout

    def journal(self, flags):
        return self.run(f"journalctl --quiet --no-pager --output cat --unit crdtmesh {flags}", check=False)

    def status_text(self):
        return self.run("systemctl show crdtmesh --value --property StatusText").strip()

    @property
    def is_on(self):
        return self._parent.poll() is None

    def power_off(self):
        self._parent.kill()  # `unshare --kill-child` takes systemd with it
        self._parent.wait()
