#!/bin/sh
# Before the removal, not before an upgrade: the server logs out. Its data stays.
set -e
case $1 in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl disable --now lock_gulmd
	elif [ -x /etc/init.d/lock_gulmd ] && command -v invoke-rc.d >/dev/null; then
		invoke-rc.d lock_gulmd stop
	fi
	for agent in fence_watchdog fence_pacemaker; do # the links of an upgrade
		[ "$(readlink "/usr/sbin/$agent")" != "/usr/libexec/gulm/$agent" ] || unlink "/usr/sbin/$agent"
	done
	;;
esac
