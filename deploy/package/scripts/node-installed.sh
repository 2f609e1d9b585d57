#!/bin/sh
# After the installation. A new process of the node daemon takes over what the old one had, so no program notices.
set -e
# Releases up to 0.2.0 let the group gulm read passwords and keys.
gulm_noded --post-install || echo "the permissions of secrets were not corrected: run gulm_noded --check" >&2
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# As in Debian's deb-systemd-invoke, the path is fixed, and status 101 forbids the action.
	helper=/usr/sbin/policy-rc.d policy=0
	[ ! -x "$helper" ] || "$helper" gulm_noded.service restart || policy=$?
	takeover=0
	gulm_noded --check-takeover || takeover=$?
	if [ "$policy" = 101 ]; then
		echo "policy-rc.d forbids the restart of gulm_noded: if it runs, restart it later to use the new version" >&2
	elif [ "$takeover" = 1 ]; then
		echo "gulm_noded is not restarted, since the node could be fenced" >&2
	else
		systemctl try-restart --no-block gulm_noded
	fi
elif [ -x /etc/init.d/gulm_noded ] && command -v update-rc.d >/dev/null; then
	update-rc.d gulm_noded defaults-disabled
fi
