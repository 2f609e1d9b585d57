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
