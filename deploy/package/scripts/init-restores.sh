#!/bin/sh
# After an RPM transaction. The init script that was there before belongs to the administrator.
set -e
if [ -f /etc/init.d/.lock_gulmd.saved ]; then
	[ -e /etc/init.d/lock_gulmd ] || cp -p /etc/init.d/.lock_gulmd.saved /etc/init.d/lock_gulmd
	unlink /etc/init.d/.lock_gulmd.saved
fi
