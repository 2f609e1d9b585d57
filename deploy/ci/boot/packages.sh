# The packages beside Debian's cluster stack: boot.sh reads this file.
# shellcheck shell=bash disable=SC2154,SC2016 # machines.sh sets them; commands are expanded in the machines

packages() {
	step "packages: build those of this tree and of release 0.1.0"
	tree_packages
	cp -r "$PACKAGES" "$dir/share/new"
	release_packages 0.1.0 "$RELEASE"
	cp -r "$RELEASE" "$dir/share/release"
	declare -f intact >"$dir/share/intact"

	step "packages: install them beside pacemaker, sbd and fence-agents, and remove the lock server's"
	on fs3 'set -ex; . /share/intact
		rm -r /usr/libexec/gulm /usr/lib/gulm
		dpkg -i /share/new/*.deb
		intact lock-gulmd gulm-noded gulm-tools
		/usr/libexec/gulm/fence_watchdog -o metadata | grep "own watchdog"
		dpkg --purge lock-gulmd
		intact
		dpkg -i /share/new/lock-gulmd_*.deb
		[[ ! -e /etc/gulm/server.key ]] || systemctl enable --now lock_gulmd' >>"$dir/packages.log"

	# Only that release has a file of Pacemaker's, so its sites have none.
	step "packages: upgrade those of the release, then install pacemaker"
	on fs2 'set -ex; . /share/intact
		printf "#!/bin/sh\nexit 101\n" | install /dev/stdin /usr/sbin/policy-rc.d
		dpkg --remove --force-depends pacemaker
		dpkg -i /share/release/*.deb
		dpkg -i /share/new/*.deb
		dpkg -i /var/cache/apt/archives/pacemaker_*.deb
		rm /usr/sbin/policy-rc.d
		intact lock-gulmd gulm-noded gulm-tools' >>"$dir/packages.log"
	each writes
	fenced
}

# intact PACKAGE... runs in a machine: these and the cluster stack are installed, with all their files unchanged.
intact() {
	set -- "$@" pacemaker corosync libcmap4 sbd fence-agents
	[[ $(dpkg-query --show --showformat '${Status}\n' "$@" | sort -u) == "install ok installed" ]] || return
	! dpkg --verify "$@" | grep -v ' c /etc/'
}
