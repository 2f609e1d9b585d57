# What the nodes need of the machine that they run on.
# shellcheck shell=bash

# check_host fails with a list of all prerequisites that are missing.
check_host() {
	local missing=() pair pairs=(cc:gcc git:git ip:iproute2 jq:jq openssl:openssl)
	((EUID == 0)) || missing+=("root")
	[[ $(uname -m) == x86_64 ]] || missing+=("an x86-64 CPU")
	grep -qs '^12\.' /etc/debian_version || missing+=("Debian 12")
	[[ -c /dev/net/tun ]] || missing+=("/dev/net/tun")
	if [[ $KERNEL == 6.1 ]]; then # User-Mode Linux maps its memory from a file there.
		[[ -d /dev/shm && $(findmnt -n -o OPTIONS -T /dev/shm | tail -n 1) != *noexec* ]] || missing+=("/dev/shm without noexec")
	else
		pairs+=(qemu-system-x86_64:qemu-system-x86 xz:xz-utils)
	fi
	((EUID != 0)) || unshare --net --mount true 2>/dev/null || missing+=("permission to create namespaces")
	command -v go >/dev/null || missing+=("go in PATH")
	for pair in "${pairs[@]}"; do
		command -v "${pair%:*}" >/dev/null || missing+=("package ${pair#*:}")
	done
	[[ -e /usr/include/stdlib.h ]] || missing+=("package libc6-dev")
	perl -MTime::HiRes -e '' 2>/dev/null || missing+=("package perl")
	((${#missing[@]} == 0)) || die "$(printf 'missing prerequisite: %s\n' "${missing[@]}")"
}
