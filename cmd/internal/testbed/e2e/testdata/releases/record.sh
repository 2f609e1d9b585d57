#!/usr/bin/env bash
# Runs a cluster of a release, and writes what it has stored to VERSION.tar.gz beside this script, for TestStoredData:
#
#   record.sh VERSION        a version in deploy/ci/released/releases
#
# It needs root or unprivileged user namespaces. GULM_BIN names a directory with the binaries that this script would build.
#
#   operator/        the operator's directory, with bundles from 0.2.0 on. admin/gone is revoked, and no certificate expires before 2100
#   etc/SERVER/      /etc/gulm of each lock server, with the first fence password, monday. The cluster has changed it to tuesday
#   tail/SERVER/     data and membership directories without a snapshot. lk2 has the log store bolt
#   snapshot/SERVER/ the same later, with a snapshot and further entries
#   farm.state       a backup of the same time
#   token            the fencing token of the lock "retained"
#
# The fence of fs2 is pending, and its locks are retained. application/main.go names the locks and value blocks.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
version=${1:?usage: record.sh VERSION}

if [[ ${2-} != sandbox ]]; then
	if [[ ! ${GULM_BIN-} ]]; then
		root=$(git -C "$here" rev-parse --show-toplevel) work=$(mktemp -d)
		trap 'rm -rf "$work"' EXIT
		"$root/deploy/tools/migrate/unpack-release.sh" "$root" "$(awk -v v="$version" '$1 == v { print $3 }' "$root/deploy/ci/released/releases")" "$work"
		cp -r "$here/application" "$work/cmd/"
		# No setting makes a server write a snapshot before 8,192 entries, which would make the archive large.
		grep -rlE '^\s+DefaultSnapshotThreshold +=' "$work/server" |
			xargs sed -i -E 's/(DefaultSnapshotThreshold +=).*/\1 250/; s/(DefaultSnapshotInterval +=).*/\1 time.Second/'
		GULM_BIN=$work/bin
		go build -C "$work" -trimpath -buildvcs=false -o "$GULM_BIN/" ./cmd/{lock_gulmd,gulm_tool,application}
	fi
	# The namespaces keep the name, paths and hardware of this machine out of the files, and end all processes.
	unshare --map-root-user --net --uts --mount --pid --fork --kill-child --mount-proc \
		env -i PATH="$GULM_BIN:/usr/sbin:/usr/bin" "$here/record.sh" "$version" sandbox
	exit
fi

hostname workstation
ip link set lo up
mount -t tmpfs none /sys
mount -t tmpfs -o mode=755 none /mnt
cd /mnt
echo 00000000-0000-4000-8000-000000000001 >boot_id
mount --bind boot_id /proc/sys/kernel/random/boot_id
install -D "$here/../fence_pdu" bin/fence_pdu
touch broken.fs2
PATH+=:/mnt/bin
trap '(($? == 0)) || tail -n 20 /mnt/*.log >&2' EXIT

# await COMMAND... repeats a command until it succeeds.
await() {
	for _ in {1..300}; do
		"$@" >/mnt/await.log 2>&1 && return
		sleep 0.3
	done
	echo "record.sh: no success of $*" >&2
	return 1
}

servers=(lk1 lk2 lk3)
machines=(lk1 lk2 lk3 fs1 fs2)
certificates=(server/lk{1,2,3} node/fs{1,2} admin/admin)

# Release 0.1.0 has neither init nor bundles.
create_by_hand() {
	mkdir -m 700 operator
	cd operator
	echo 'cluster { name = "farm" lock_gulm { servers = ["lk1", "lk2", "lk3"] heartbeat_rate = 2.0 } }' >cluster.ccs
	echo 'fence_devices { pdu { agent = "fence_pdu" proves = "power" passwd = "monday" } }' >fence.ccs
	{
		echo 'nodes {'
		for i in "${!machines[@]}"; do
			echo "  ${machines[i]} { ip_interfaces { eth0 = \"127.0.107.$((i + 1))\" } fence { power { pdu { port = \"${machines[i]}\" } } } }"
		done
		echo '}'
	} >nodes.ccs
	chmod 600 ./*.ccs
	gulm_tool cert init farm --days 36500
	gulm_tool cert issue --days 36000 "${certificates[@]}" admin/gone
	gulm_tool cert revoke admin/gone
	for s in "${servers[@]}"; do
		mkdir -p "../etc/$s"
		cp -p ./*.ccs ca.pem "../etc/$s"
		cp -p "server-$s.pem" "../etc/$s/server.pem"
		cp -p "server-$s.key" "../etc/$s/server.key"
	done
}

create_with_init() {
	local args=()
	for i in "${!machines[@]}"; do args+=("${machines[i]}" "127.0.107.$((i + 1))" --fence pdu "port=${machines[i]}"); done
	echo monday | gulm_tool init farm --dir operator --server-only lk1,lk2,lk3 --device pdu agent=fence_pdu proves=power passwd=- "${args[@]}"
	cd operator
	gulm_tool cert renew ca --days 36500
	gulm_tool cert renew --days 36000 "${certificates[@]}"
	gulm_tool cert revoke ca
	gulm_tool cert issue --days 36000 admin/gone
	gulm_tool cert revoke admin/gone
	mkdir ../etc
	for s in "${servers[@]}"; do
		mkdir -p "../image/$s/etc"
		echo 'gulm:x:0:0::/:' >"../image/$s/etc/passwd"
		echo 'gulm:x:0:' >"../image/$s/etc/group"
		gulm_tool join "$s.bundle" --name "$s" --root "../image/$s" --no-services
		cp -a "../image/$s/etc/gulm" "../etc/$s"
	done
}

has_standbys() { (($(gulm_tool status | grep -cE '^ *lk[123] .* standby ') == 2)); }
has_snapshot() { compgen -G "/mnt/live/$1/data/snapshots/*[0-9]"; }

start() {
	pids=()
	for s in "${servers[@]}"; do
		local store=wal
		[[ $s != lk2 ]] || store=bolt
		mkdir -p "/mnt/live/$s"
		# The membership directory knows a data directory by its path, so that must be the same wherever the files are unpacked.
		env -i -C "/mnt/live/$s" PATH="$PATH" lock_gulmd --config "/mnt/etc/$s" --name "$s" --log-store "$store" --agent-path /mnt/bin --http-listen off \
			--data-dir /proc/self/cwd/data --membership-dir "/mnt/live/$s/membership" --run-dir "/mnt/run-$s" >>"/mnt/$s.log" 2>&1 &
		pids+=($!)
	done
	await has_standbys
}

# stop NAME stops the servers as systemd would, and copies their directories.
stop() {
	sleep 1 # for the standbys to store the last entry
	for pid in "${pids[@]}"; do
		kill "$pid"
		wait "$pid"
	done
	cp -a /mnt/live "/mnt/$1"
}

if [[ $version == 0.1.0 ]]; then create_by_hand; else create_with_init; fi
first=127.0.107.1:40040
if [[ $version == 0.1.0 ]]; then export GULM_CONFIG=$PWD GULM_TLS_CERT=$PWD/admin-admin.pem GULM_TLS_KEY=$PWD/admin-admin.key GULM_TLS_CA=$PWD/ca.pem; fi
start
await gulm_tool config show
sed -i s/monday/tuesday/ fence.ccs
await gulm_tool config apply . --yes
application fs1 "$first" keep first
application fs2 "$first" hold >../token
gulm_tool expire fs2 --reason "it hangs" --yes
await grep 'passwd=tuesday' ../calls
stop tail
for s in "${servers[@]}"; do
	if has_snapshot "$s"; then exit 1; fi
done

start
application fs1 "$first" churn
for s in "${servers[@]}"; do await has_snapshot "$s"; done
application fs1 "$first" keep second
sleep 1 # a standby may save the backup
gulm_tool state save ../farm.state
stop snapshot

cd /mnt
tar --sparse --hole-detection=raw --sort=name --numeric-owner -c operator etc tail snapshot farm.state token | gzip -9n >"$here/$version.tar.gz"
