#!/bin/sh
# After the removal, with the settings.
set -e
if [ "$1" = purge ] && command -v update-rc.d >/dev/null; then
	update-rc.d lock_gulmd remove
fi
# An init script that no RPM owns must not start a missing program at each boot.
if [ "$1" = 0 ] && [ -f /etc/init.d/lock_gulmd ]; then
	chmod a-x /etc/init.d/lock_gulmd
fi
