#!/bin/sh
# Before the removal, not before an upgrade. It is refused while programs or file systems use locks.
set -e
case $1 in
remove | 0)
	if [ -d /run/systemd/system ]; then
		if ! systemctl stop gulm_noded; then
			echo "gulm_noded is needed: stop the applications and unmount the file systems that journalctl -u gulm_noded names" >&2
			exit 1
		fi
		systemctl stop gulm-logins || true # it may be masked
		systemctl disable gulm_noded
	elif [ -x /etc/init.d/gulm_noded ] && command -v invoke-rc.d >/dev/null; then
		invoke-rc.d gulm_noded stop
	fi
	;;
esac
