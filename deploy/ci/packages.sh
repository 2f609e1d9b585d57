#!/usr/bin/env bash
# Builds the packages, twice to the same bytes, and lets lintian and rpmlint read them. Then quickstart.sh sets up a cluster with them, and
# one of its machines uses and removes them. The machines have roots of their own: this one's, with all changes kept apart and thrown away.
#
#   deploy/ci/packages.sh            builds them first
#   deploy/ci/packages.sh FOLDER     those that are there
#
# It needs root, Go, lintian, rpm, rpmlint, iproute2 and fence-agents. Where no such root can be made, as in many containers, it says so
# and installs nothing; with GULM_REQUIRE_TOOLS=1 that is a failure.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# inside runs on the machine lk1 after the quick start, and after an operator has shut its lock server down.
inside() {
	# shellcheck source=deploy/ci/steps.sh
	. deploy/ci/steps.sh

	step "an operator's shutdown is final, an end by itself is not"
	soon 20 test ! -d "/proc/$(cat /run/lock_gulmd.pid)"
	/etc/init.d/gulm_noded status >/dev/null
	pkill -KILL -f '^/usr/sbin/gulm_noded'
	soon 10 gulm_tool run --lock trial -- true

	step "the init script restarts the node daemon while /run has no inodes left"
	mountpoint -q /run/gulm || die "the run directory has no file system of its own"
	mount -o remount,nr_inodes=1000 /run
	/etc/init.d/gulm_noded stop
	while mktemp /run/fill.XXXXXX; do :; done &>/dev/null
	/etc/init.d/gulm_noded start
	/etc/init.d/gulm_noded status >/dev/null
	soon 30 gulm_tool run --lock trial -- true
	rm /run/fill.*
	/etc/init.d/gulm_noded stop # it logs out, so it needs the lock servers

	check "version" "lock_gulmd v$VERSION" "$(lock_gulmd --version)"
	man -w lock_gulmd gulm_tool-status nodes.ccs gulm-fence_watchdog >/dev/null

	step "an upgrade leaves Pacemaker its own agent"
	echo theirs >/usr/sbin/fence_watchdog
	rm -f /usr/sbin/fence_pacemaker
	dpkg -i /packages/lock-gulmd_*.deb >/dev/null
	check "agents in /usr/sbin" /usr/sbin/fence_watchdog "$(ls /usr/sbin/fence_{pacemaker,watchdog} 2>/dev/null || true)"

	step "they keep a machine with an armed watchdog awake"
	check "the unit that sleep.target requires" Before=sleep.target "$(grep ^Before= /lib/systemd/system/sleep.target.requires/gulm-no-sleep.service)"

	step "an upgrade under systemd obeys policy-rc.d"
	check "restarts with the statuses 101, 0 and 104" "0 1 1" "$(restarts_with 101) $(restarts_with 0) $(restarts_with 104)"

	step "remove them"
	dpkg --purge lock-gulmd gulm-noded gulm-tools 2>&1 | grep -v "not empty so not removed" | grep -i "warning\|error" && die "the removal complains"
	check "what is left" "" "$(ls /usr/sbin/*gulm* /usr/bin/gulm* /etc/init.d/*gulm* /usr/share/doc/*gulm* 2>/dev/null || true)"
	check "agents that are left" "" "$(ls -d /usr/libexec/gulm /usr/sbin/fence_pacemaker 2>/dev/null || true)"
	check "what sleep.target still requires" "" "$(find /lib/systemd/system/ -name 'gulm-no-sleep*')"
	check "Pacemaker's fence_watchdog" theirs "$(</usr/sbin/fence_watchdog)"
	test -d /var/lib/gulm || die "the removal took the data of the lock server with it"

	step "read, install and remove the RPM packages"
	# Here and not on the host, where rpmlint would leave the files of the packages.
	rpmlint -c /source/deploy/package/rpmlint.toml /packages/*.rpm
	rm -rf /etc/init.d/*gulm* /usr/sbin/*gulm* /usr/bin/gulm*
	rpm --nodeps -i /packages/*.rpm
	check "version" "lock_gulmd v$VERSION" "$(lock_gulmd --version)"
	deploy/ci/secrets.sh rpm
	rpm --nodeps -e lock-gulmd gulm-noded gulm-tools
	check "what is left" "" "$(ls /usr/sbin/*gulm* /usr/bin/gulm* /etc/init.d/*gulm* 2>/dev/null || true)"

	step "an upgrade of the RPMs keeps the init scripts and the units"
	install_former_rpm lock-gulmd
	install_former_rpm gulm-noded
	echo 'echo edited' >/etc/init.d/gulm_noded
	rpm --nodeps -U /packages/*.rpm
	check "the init scripts" "former edited" "$(/etc/init.d/lock_gulmd) $(/etc/init.d/gulm_noded)"
	test -f /usr/lib/systemd/system/sleep.target.requires/gulm-no-sleep.service || die "after the upgrade sleep.target requires nothing"
	rpm --nodeps -V lock-gulmd gulm-noded | grep systemd && die "the upgrade has damaged units"
	check "copies that are left" "" "$(find /etc/init.d -name '*.saved')"
	rpm --nodeps -e lock-gulmd gulm-noded gulm-tools
	check "init scripts that still run" "" "$(find /etc/init.d/{lock_gulmd,gulm_noded} -executable)"
}

# restarts_with STATUS counts the restarts that the node package asks systemd for, if policy-rc.d exits with that status.
restarts_with() {
	mkdir -p /run/systemd/system /tmp/echoing
	ln -sf /bin/echo /tmp/echoing/systemctl
	printf '#!/bin/sh\nexit %d\n' "$1" | install /dev/stdin /usr/sbin/policy-rc.d
	PATH=/tmp/echoing:$PATH sh /var/lib/dpkg/info/gulm-noded.postinst configure | grep -c try-restart || true
	rm -d /usr/sbin/policy-rc.d /run/systemd/system
}

# install_former_rpm PACKAGE installs one that has its init script and unit as in release 0.3.0.
install_former_rpm() {
	local script=/etc/init.d/${1/-/_} unit=/lib/systemd/system/${1/-/_}.service
	cat >/tmp/former.spec <<-SPEC
		Name: $1
		Version: 0.0.1
		Release: 1
		Summary: former
		License: none
		%description
		%install
		mkdir -p %{buildroot}/etc/init.d %{buildroot}/lib/systemd/system
		echo 'echo former' | tee %{buildroot}$unit >%{buildroot}$script
		%files
		%config(noreplace) %attr(755,root,root) $script
		$unit
	SPEC
	rpmbuild --quiet --define '_topdir /tmp/former' -bb /tmp/former.spec
	rpm --nodeps -i /tmp/former/RPMS/*/"$1"-*.rpm
}

export VERSION=${VERSION:-$(<cmd/internal/version/VERSION)}
if [[ ${1-} == inside ]]; then
	inside
	exit
fi

dir=$(mktemp -d)
trap 'wait; umount "$dir"/*/root 2>/dev/null || true; rm -rf "$dir"' EXIT
# shellcheck source=deploy/ci/steps.sh
. deploy/ci/steps.sh

again=''
if (($#)); then
	cp -r "$1" "$dir/packages"
else
	step "build"
	deploy/package/build.sh "$VERSION" "$dir/packages" >/dev/null
	# Once more, while the machines below wait for each other.
	deploy/package/build.sh "$VERSION" "$dir/again" >/dev/null &
	again=$!
fi

# same compares the packages with those of the second build.
same() {
	[[ -n $again ]] || return 0
	step "compare two builds"
	wait "$again"
	diff -r "$dir/packages" "$dir/again" || die "the same sources gave other packages"
}

step "lintian"
printf '%s\0' "$dir"/packages/*.deb | xargs -0 -n 1 -P 0 lintian --fail-on error,warning --suppress-tags-from-file deploy/package/lintian.txt

step "names that belong to Pacemaker, corosync and the fence agents"
for package in "$dir"/packages/*.deb; do dpkg-deb --fsys-tarfile "$package" | tar -t; done >"$dir/files"
check "such files, but for one in a private directory" ./usr/lib/gulm/libcmap.so.4 "$(grep -E '/(s?bin|man8)/fence_|libcmap\.so|resource\.d/(heartbeat|pacemaker)' "$dir/files" | grep -vw fence_node || true)"

step "conventions of Red Hat and SUSE"
rpm --dbpath "$dir/rpmdb" -qlpR "$dir"/packages/*.rpm >"$dir/files"
check "foreign paths and names" "" "$(grep -E '^(/etc/init\.d|/lib/|shadow|passwd)' "$dir/files" || true)"
check "units, examples and useradd" 6 "$(grep -cE '^/usr/(lib/systemd/system/(lock_gulmd|gulm_noded)\.service|.*/examples/.*\.init|sbin/useradd)$' "$dir/files")"

step "links of the documents"
dpkg-deb -x "$dir"/packages/gulm-tools_*.deb "$dir/tools"
links=0
while IFS=: read -r page target; do
	[[ -e $(dirname "$page")/$target ]] || die "${page#"$dir/tools"} links to $target, which is not installed"
	links=$((links + 1))
done < <(grep -roP --include='*.md' '\]\((?![a-z]+://)\K[^)#\s]+' "$dir/tools/usr/share/doc")
((links > 100)) || die "only $links links"

# new_root NAME makes a root: that of this machine, with all changes kept apart.
new_root() {
	mkdir -p "$dir/$1"/{upper,work,root}
	mount -t overlay overlay -o "lowerdir=/,upperdir=$dir/$1/upper,workdir=$dir/$1/work" "$dir/$1/root" || return
	rm -rf "$dir/$1/root/var/lib/apt/lists" # apt would read them for each installation
}

if ! unshare --mount --net --pid --fork true || ! new_root desk; then
	[[ ${GULM_REQUIRE_TOOLS-} != 1 ]] || die "missing, and GULM_REQUIRE_TOOLS=1: namespaces and overlay mounts, to install the packages"
	step "NOT INSTALLED: this machine gives no root of its own"
	same
	exit
fi
for name in lk1 lk2 lk3; do new_root $name; done
cp -r "$dir/packages" "$dir/desk/root/packages"
cp -r "$dir/packages" "$dir/lk1/root/packages"
mkdir "$dir/lk1/root/source"
cp -r deploy "$dir/lk1/root/source"
# With a network, processes and mounts of its own, so that nothing outlives it.
unshare --mount --net --pid --fork --kill-child deploy/ci/quickstart.sh "$dir"
same
step "all well"
