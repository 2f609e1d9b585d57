# A node whose kernel hits a BUG. User-Mode Linux panics at every BUG, so it would show nothing.
# shellcheck shell=bash disable=SC2034,SC2154 # other parts read $users, and set the rest

# With this option, GFS2 answers a withdrawal with a BUG, while the node holds its locks.
oops_setup() { users=(gfs2) node_settings=options=debug; }

oops() { # story: a node whose kernel hits a BUG is fenced; with panic_on_oops = false it blocks the others (needs QEMU)
	local n
	step "the daemons set the sysctl at the first mount, unless the setting is off"
	for n in 2 3; do restart_with "$n" 'panic_on_oops = false'; done
	check "the sysctl before any mount" '0 0 0' "$(oops_sysctls)"
	use 1 2 3
	check "the sysctl after the mounts" '1 0 0' "$(oops_sysctls)"
	restart_with 2 ''
	check "the sysctl after a daemon has taken a mount over" '1 1 0' "$(oops_sysctls)"
	for n in 1 2; do grep 'kernel.panic_on_oops set' "$dir/noded$n.log" || die "node$n has not logged the change"; done
	oops_with_panic
	if on 3 'test -e /sys/fs/gfs2/e2e:data/tune/withdraw_helper_timeout'; then
		step "no control: with the withdrawal of newer kernels a second BUG can follow, which halts a machine with one CPU"
		finish 1 3
	else
		oops_without_panic
		finish 1
	fi
}

oops_with_panic() {
	step "node2 hits a BUG"
	goes_on 2
	hit_bug 2
	soon 60 grep -a 'Kernel panic' "$dir/kernel2.log"
	soon $((60 + EXPIRY)) is 2 fenced
	check "nodes that the fence agent has switched off" 2 "$(<"$dir/switched-off")"
	step "node2 is fenced"
	recovered 1 2
	goes_on 1 3
}

oops_without_panic() {
	local index
	step "the control: node3 hits a BUG without the sysctl"
	index=$(commit_index)
	hit_bug 3
	on 1 '(ls -l /gfs2 && touch /run/listed) >/dev/null 2>&1 &'
	sleep $((EXPIRY + 15))
	check "failures" '' "$(failures "$index")"
	on 3 true
	on 1 '[[ ! -e /run/listed ]]' || die "node1 does not wait for node3"
	step "node3 is still logged in, and node1 still waits for it"
	gulm expire node3 --reason 'kernel BUG' --yes
	recovered 1 2 3
	soon 60 on 1 '[[ -e /run/listed ]]'
	goes_on 1
}

# restart_with N SETTINGS starts the node's daemon again, with this gulm_noded.toml.
restart_with() {
	local before
	before=$(starts "$1")
	on "$1" "mkdir -p /etc/gulm; echo '$2' >/etc/gulm/gulm_noded.toml; kill_daemon"
	soon 60 started "$1" $((before + 1))
}

oops_sysctls() {
	local n
	for n in 1 2 3; do on "$n" 'cat /proc/sys/kernel/panic_on_oops'; done | xargs
}

# hit_bug N: the node takes the lock of the root directory, and crashes. As by Debian's default, a panic does not reboot it.
hit_bug() {
	on "$1" 'echo 0 >/proc/sys/kernel/panic
		(pause 2; : >/gfs2/last; echo 1 >/sys/fs/gfs2/e2e:data/withdraw) >/dev/null 2>&1 &'
	soon 60 grep -a 'kernel BUG at' "$dir/kernel$1.log"
	step "$(grep -a -o 'kernel BUG at [^!]*' "$dir/kernel$1.log" | head -n 1)"
}
