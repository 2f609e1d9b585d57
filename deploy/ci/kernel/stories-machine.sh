# Stories of the test machines themselves, whose faults look like those of the product.
# shellcheck shell=bash disable=SC2154 # kernel.sh and its other parts set them

timer() { # story: a node on User-Mode Linux still wakes its programs after it has lost timer interrupts
	local i
	if [[ $KERNEL != 6.1 ]]; then
		step "skipped: this kernel runs under QEMU"
		return
	fi
	for ((i = 0; i < 10; i++)); do
		drop_timer_interrupt 1
		limit=$EXPIRY on 1 'pause 0.1'
	done
	not_fenced
}

# drop_timer_interrupt N traces a node's kernel until its next SIGALRM, and does not deliver that.
drop_timer_interrupt() {
	perl -MPOSIX -e 'my ($pid, $ptrace, $seize, $continue, $detach) = (0 + shift, 101, 0x4206, 7, 17);
		alarm 30;
		syscall($ptrace, $seize, $pid, 0, 0) == 0 or die "cannot trace $pid: $!\n";
		while (waitpid($pid, 0) == $pid) {
			my $signal = WSTOPSIG(${^CHILD_ERROR_NATIVE});
			exit syscall($ptrace, $detach, $pid, 0, 0) if $signal == SIGALRM;
			syscall($ptrace, $continue, $pid, 0, $signal);
		}
		die "the kernel has exited\n"' "$(<"$dir/control/node$1/pid")"
}
