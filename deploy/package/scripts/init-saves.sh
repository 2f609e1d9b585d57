#!/bin/sh
# Before an RPM is installed. Those up to release 0.3.0 own an init script, which RPM would remove although the machine may use it.
set -e
if [ -f /etc/init.d/lock_gulmd ]; then
	cp -p /etc/init.d/lock_gulmd /etc/init.d/.lock_gulmd.saved
fi
