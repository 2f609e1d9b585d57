# What scripts need that run step by step and wait for things to happen.
# shellcheck shell=bash

step() { echo "$SECONDS s: $*"; }

die() {
	echo "$*" >&2
	exit 1
}

# soon SECONDS COMMAND...: repeats the command until it succeeds.
soon() {
	local end=$((SECONDS + $1))
	shift
	until "$@" >/dev/null 2>&1; do
		((SECONDS < end)) || die "not in time: $*"
		sleep 0.1
	done
}

check() { # WHAT WANT GOT
	[[ $2 == "$3" ]] || die "$1: want $2, got $3"
}

# blocks PAGE HEADING [N] prints the code blocks of a section of a page, or only its Nth.
# A block that names a language, such as output, does not count.
blocks() {
	awk -v heading="$2" -v want="${3-}" '
		/^ *```/ { code = !code; commands = code && inside && /```$/; n += commands; next }
		!code && sub(/^#+ /, "") { inside = $0 == heading }
		commands && (want == "" || n == want) { print; found = 1 }
		END { exit !found }' "$1"
}

# --- machines of User-Mode Linux and QEMU, in the network namespace $net ---

# cpu_of N: the host's CPU for a User-Mode Linux. Its kernel and its programs take turns through ptrace, which is slow across CPUs.
cpu_of() {
	local range cpus=()
	for range in $(sed -n 's/^Cpus_allowed_list://p' /proc/self/status | tr , ' '); do
		mapfile -t -O "${#cpus[@]}" cpus < <(seq "${range%-*}" "${range#*-}")
	done
	echo "${cpus[($1 + $$) % ${#cpus[@]}]}"
}

# prepare_uml DIRECTORY adds what run_uml needs to the unpacked package user-mode-linux.
prepare_uml() { cc -O1 -Wall -shared -fPIC -Wl,-z,now -o "$1/uml-fixes.so" deploy/ci/kernel/uml-{timer,xstate}.c; }

run_uml() { # DIRECTORY N ARGUMENT...
	within setsid taskset -c "$(cpu_of "$2")" env TMPDIR=/dev/shm "LD_PRELOAD=$1/uml-fixes.so" "$1/usr/bin/linux.uml" "${@:3}"
}

# run_qemu NAME MEGABYTES PARAMETERS ARGUMENT... runs a machine without KVM. The parameters are those of its kernel.
run_qemu() {
	local khz
	# A machine reads the host's time stamp counter. On a busy host it would misjudge its frequency, and its clock would race.
	khz=$(awk '/^bogomips/ { printf "%d", $3 * 500; exit }' /proc/cpuinfo)
	# norandmaps: QEMU translates a library again for each address at which it is mapped. When memory pressure reuses such a page,
	# discarding the translations stops the whole machine for seconds, and it may be fenced.
	# highres=off: the Go runtime of a busy daemon wakes every 20 µs, and under emulation each wake-up takes longer than that.
	# maxcpus: for a machine that can have only one CPU, QEMU leaves out memory barriers. Without them virtio can lose a notification.
	within setsid qemu-system-x86_64 -name "guest=$1" -accel tcg -smp 1,maxcpus=2 -m "$2" -nodefaults -display none "${@:4}" \
		-append "console=ttyS0 net.ifnames=0 \
			norandmaps highres=off mitigations=off tsc=reliable tsc_early_khz=$khz no_timer_check cryptomgr.notests init_on_alloc=0 $3"
}

# uml_console DIRECTORY COMMAND sends a command to the management console of the User-Mode Linux that has this directory.
uml_console() {
	perl -MSocket -e 'my ($path, $command) = @ARGV; socket my $s, AF_UNIX, SOCK_DGRAM, 0;
		send $s, pack("L3 a512", 0xcafebabe, 2, length $command, $command), 0, pack_sockaddr_un($path) or die "$path: $!\n"' "$1/mconsole" "$2"
}

# find_machine NAME sets kernel and traced: the processes that are the machine's kernel, and those that run in it.
find_machine() {
	local p
	kernel=() traced=()
	# shellcheck disable=SC2154 # the scripts set it
	for p in $(ip netns pids "$net" | sed 's|.*|/proc/&/cmdline|' | xargs -r grep -lszE "^(umid|guest)=$1\$"); do
		p=${p//[^0-9]/}
		if grep -qs '^TracerPid:.0$' "/proc/$p/status"; then kernel+=("$p"); else traced+=("$p"); fi
	done
	[[ -n ${kernel[*]}${traced[*]} ]]
}

# end_machine NAME ends a machine without a warning. Its kernel goes last, and stands still until then: without it, what runs in
# the machine would go on as processes of this one.
end_machine() {
	while find_machine "$1"; do
		kill -STOP "${kernel[@]}" || true
		find_machine "$1" || true
		kill -9 "${traced[@]}" || true
		kill -9 "${kernel[@]}" || true
	done 2>/dev/null
}
