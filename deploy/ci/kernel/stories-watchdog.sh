# Stories of a node's watchdog, with the kernel's softdog. They need QEMU: under User-Mode Linux /dev/watchdog runs a program on the host.
# shellcheck shell=bash disable=SC2034,SC2154,SC2016 # kernel.sh and its other parts set and read them; commands are expanded in the node

softdog_setup() {
	nodes=(1)
	modules+=(drivers/watchdog/{watchdog,pretimeout_noop}.ko.xz)
}

softdog() { # story: a healthy node never reaches its watchdog's pretimeout, and the manual's test of a watchdog resets it (needs QEMU)
	# 0xc0045706 is WDIOC_SETTIMEOUT, and 0xc0045708 WDIOC_SETPRETIMEOUT.
	cat >"$dir/preset.pl" <<-'PERL'
		my ($timeout, $pretimeout, $unfed) = @ARGV;
		open my $dog, '>', '/dev/watchdog' or die "open: $!";
		ioctl $dog, 0xc0045706, $timeout = pack 'i', $timeout or die "timeout: $!";
		ioctl $dog, 0xc0045708, $pretimeout = pack 'i', $pretimeout or die "pretimeout: $!";
		syswrite $dog, '.';
		exit unless defined $unfed;
		sleep $unfed;
		syswrite $dog, 'V';
	PERL
	on 1 'modprobe softdog && { modprobe pretimeout_noop || true; } && echo noop >/sys/class/watchdog/watchdog0/pretimeout_governor'

	step "control: without the daemon the pretimeout is reached"
	on 1 'perl /share/preset.pl 30 29 2'
	check "pretimeouts" 1 "$(pretimeouts)"

	step "a stopped watchdog with a pretimeout above the daemon's timeout"
	on 1 'mkdir -p /etc/gulm; echo "watchdog = \"/dev/watchdog\"" >/etc/gulm/gulm_noded.toml; kill $(</run/gulm/pid)'
	fed_without_pretimeout 1

	step "a running watchdog with hpwdt's pretimeout, as another program may leave it"
	on 1 'touch /run/hold; kill -9 $(</run/gulm/pid); until perl /share/preset.pl 60 9; do sleep 0.1; done; rm /run/hold' >>"$dir/use.log"
	fed_without_pretimeout 2

	step "it is disarmed and armed again during a fencing pause"
	gulm --timeout 60s fence pause --reason trial >>"$dir/use.log"
	on 1 'touch /run/hold; kill $(</run/gulm/pid); until perl /share/preset.pl 10 9 0; do sleep 0.1; done; rm /run/hold' >>"$dir/use.log"
	fed_without_pretimeout 3
	gulm --timeout 60s fence resume --yes >>"$dir/use.log"

	step "the test in the manual"
	on 1 'touch /run/hold; kill $(</run/gulm/pid); until grep -qx inactive /sys/class/watchdog/watchdog0/state; do sleep 0.1; done'
	on 1 "$(blocks deploy/docs/fencing.md 'Test a watchdog' 1)"
	soon 120 grep -aq 'softdog: Initiating system reboot' "$dir/kernel1.log"
}

pretimeouts() { on 1 'dmesg | grep -c "pretimeout event" || true'; }

has_armed() { (($(grep -c 'watchdog is armed' "$dir/noded1.log") >= $1)); }

# fed_without_pretimeout N waits until the watchdog is armed for the Nth time, and then for longer than its timeout.
fed_without_pretimeout() {
	soon 120 has_armed "$1"
	sleep 12
	check "state, timeout and pretimeout" "active 10 0" "$(on 1 'cat /sys/class/watchdog/watchdog0/{state,timeout,pretimeout}' | xargs)"
	check "pretimeouts, with that of the control" 1 "$(pretimeouts)"
}
