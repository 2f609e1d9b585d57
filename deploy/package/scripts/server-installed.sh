#!/bin/sh
# After the installation. A new version of a lock server is started by its operator, one server after the other.
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
elif command -v update-rc.d >/dev/null; then
	update-rc.d lock_gulmd defaults-disabled
fi
# Until then an older one still looks for its agents in /usr/sbin. These links belong to no package, so Pacemaker's
# fence_watchdog can replace one.
if grep -qsx lock_gulmd /proc/[0-9]*/comm; then
	for agent in fence_watchdog fence_pacemaker; do
		[ -e "/usr/sbin/$agent" ] || ln -sf "/usr/libexec/gulm/$agent" "/usr/sbin/$agent"
	done
fi
