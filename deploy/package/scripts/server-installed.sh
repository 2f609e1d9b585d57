#!/bin/sh
# After the installation. A new version of a lock server is started by its operator, one server after the other.
set -e
# Releases up to 0.2.0 let the group gulm read passwords and keys.
lock_gulmd --post-install || echo "the permissions of secrets were not corrected: run lock_gulmd --check" >&2
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
elif [ -x /etc/init.d/lock_gulmd ] && command -v update-rc.d >/dev/null; then
	update-rc.d lock_gulmd defaults-disabled
fi
# Until then an older one still looks for its agents in /usr/sbin. These links belong to no package, so Pacemaker's
# fence_watchdog can replace one.
if grep -qsx lock_gulmd /proc/[0-9]*/comm; then
	for agent in fence_watchdog fence_pacemaker; do
		[ -e "/usr/sbin/$agent" ] || ln -sf "/usr/libexec/gulm/$agent" "/usr/sbin/$agent"
	done
fi
