# Machines made of namespaces, for a script that has a network, mounts and processes of its own. Machine NAME has its root in
# $dir/NAME/root. In $dir/power, which it sees as /power, N is its switch, N.is its state, and NAME the PID of its first process.
# shellcheck shell=bash disable=SC2154 # the scripts set dir

create_network() {
	mount -t proc none /proc
	mount -t tmpfs none /run
	ip link set lo up
	ip link add br0 address 02:00:00:00:00:01 type bridge
	ip address add 192.0.2.100/24 dev br0
	ip link set br0 up
	mkdir "$dir/power"
}

# machine NAME N runs one whenever its outlet is on, each time with another boot ID.
machine() {
	while :; do
		until [[ $(<"$dir/power/$2") == on ]]; do sleep 0.2; done
		# shellcheck disable=SC2016 # for the inner shell
		ip netns exec "$1" unshare --mount --uts --pid --fork --kill-child bash -euc '
			read -r pid _ </proc/self/stat
			root=$0 name=$1 power=$2 outlet=$3
			hostname "$name"
			mkdir -p "$root/power"
			for fs in proc:proc tmpfs:run tmpfs:tmp; do mount -t "${fs%:*}" none "$root/${fs#*:}"; done
			for fs in "$power:/power" /dev:/dev; do mount --bind "${fs%:*}" "$root${fs#*:}"; done
			cat /proc/sys/kernel/random/uuid >"$root/run/boot_id"
			mount --bind "$root/run/boot_id" "$root/proc/sys/kernel/random/boot_id"
			echo "$pid" >"$power/$name"
			echo on >"$power/$outlet.is"
			exec chroot "$root" /bin/bash -c "
				for unit in /etc/*.enabled; do systemctl start --no-block \$(basename \$unit .enabled); done
				until [[ \$(</power/$outlet) == off ]]; do sleep 0.2; done"' "$dir/$1/root" "$1" "$dir/power" "$2" || true
		echo off >"$dir/power/$2.is"
	done
}

# plug_in NAME N [FUNCTION] boots a machine with the address 192.0.2.N. The link NAME is its cable. FUNCTION replaces machine.
plug_in() {
	ip netns add "$1"
	ip link add name "$1" type veth peer name eth0 netns "$1"
	ip link set dev "$1" master br0 up
	ip -n "$1" address add "192.0.2.$2/24" dev eth0
	ip -n "$1" link set lo up
	ip -n "$1" link set eth0 up
	echo on >"$dir/power/$2"
	chmod 666 "$dir/power/$2"
	"${3-machine}" "$1" "$2" >"$dir/$1.log" 2>&1 &
	soon 30 test -e "$dir/power/$2.is"
}
