#!/bin/sh
# After the removal, with the settings.
set -e
if [ "$1" = purge ] && command -v update-rc.d >/dev/null; then
	update-rc.d gulm_noded remove
fi
# An init script that no RPM owns must not start a missing program at each boot.
if [ "$1" = 0 ] && [ -f /etc/init.d/gulm_noded ]; then
	chmod a-x /etc/init.d/gulm_noded
fi
