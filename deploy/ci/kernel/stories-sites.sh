# Two sites, each with a node and a leg, lose the storage link between them. This machine needs the package systemd.
# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # kernel.sh and its other parts set and read them; the nodes expand commands

sitereboot_setup() {
	[[ -x /lib/systemd/systemd ]] || die "missing prerequisite: package systemd"
	queueing_setup
	touch "$dir/systemd2" # see init in machine.sh
}

sitereboot() { # story: with the manual's multipath setup, the shutdown of a node that lacks a leg does not split the mirror
	local n west
	for n in 1 2; do multipath_legs $n; done
	west=$(on 2 '/lib/udev/scsi_id -gu /dev/sdb')
	on 1 "$(guide_array /dev/mapper/{east,west} '')" >>"$dir/use.log"
	on 2 "multipathd shutdown; while pgrep -x multipathd; do pause 0.5; done; $(declare -f multipath_unit); multipath_unit
		systemctl start cluster-md@md0" >>"$dir/use.log"
	each "1 2" 'block_write /dev/md0p1 $NODE old'

	step "node1 loses west, node2 loses east, and the writes of both wait"
	cable 1 west offline
	cable 2 east offline
	each "1 2" '(block_write /dev/md0p1 $NODE waiting$NODE && touch /share/confirmed$NODE) &>/dev/null &'
	stays_without legs_differ
	[[ ! -e $dir/confirmed1 && ! -e $dir/confirmed2 ]] || die "a write has succeeded with one leg"

	step "node2 is shut down, which stops multipathd"
	on 2 '(pause 1; systemctl poweroff) &>/dev/null &'
	soon $((150 + 2 * EXPIRY)) is 2 fenced
	check "legs in the superblocks of east and west" "AA AA" "$(recorded_legs c) $(recorded_legs d)"
	[[ ! -e $dir/confirmed2 ]] || die "node2 has confirmed a write to west alone"

	step "the operator gives up west"
	on 1 "$(blocks deploy/docs/volumes.md 'Continue without a leg')" >>"$dir/use.log"
	soon 90 test -e "$dir/confirmed1"

	step "node2 boots, still without a path to east, and does not start the array on west"
	boot 2
	on 2 "$(declare -f scsi_legs multipath_unit); scsi_legs; echo 1 >/sys/block/sda/device/delete
		cp /share/multipath.conf /etc/; multipath -a $west; multipath_unit
		until [[ -e /dev/mapper/west ]]; do pause 0.5; done
		echo 'DEVICE /dev/mapper/*' >>/etc/mdadm/mdadm.conf; systemctl start --no-block cluster-md@md0" >>"$dir/use.log"
	soon 90 on 2 'systemctl show -P StatusText cluster-md@md0 | grep "waiting for leg 0"'
	on 2 '! grep -sw active /proc/mdstat' || die "node2 has started the array on the leg that was given up"
	check "legs of node1" '[U_]' "$(legs_of 1)"
	check "what node1 reads" "waiting1 old" "$(on 1 'block_read /dev/md0p1 0 2' | xargs)"
	stays_without legs_differ
}

# multipath_unit runs on node 2. It installs the units of multipathd, of the array and of systemd's shutdown, and starts the first.
multipath_unit() {
	local target
	until systemctl list-jobs &>/dev/null; do pause 0.5; done
	cp /lib/systemd/system/{multipathd.service,cluster-md@.service,systemd-poweroff.service,{poweroff,shutdown,umount,final}.target} /run/units/
	for target in sysinit basic; do printf '[Unit]\nDefaultDependencies=no\n' >"/run/units/$target.target"; done
	mkdir /run/units/service.d
	printf '[Service]\nTimeoutStopSec=10\n' >/run/units/service.d/short.conf # 90 s by default
	cp /share/multipath.conf /etc/
	systemctl daemon-reload
	systemctl start multipathd
}

recorded_legs() { "$dir/pkg/usr/sbin/mdadm" --examine "$dir/disk/$1" | awk '/Array State/ { print $4 }'; } # c|d
