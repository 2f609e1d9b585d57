#!/usr/bin/env bash
# Checks that a member of the group gulm can lock but not fence. It changes /etc, so it runs only on the machine lk1 of quickstart.sh:
#
#   secrets.sh cluster     after the quick start, with lk1.bundle and the admin certificate in /root
#   secrets.sh rpm         after that, with the RPM packages installed
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=deploy/ci/steps.sh
. deploy/ci/steps.sh
[[ -e /power/lk1 ]] || die "this is not a machine of quickstart.sh"
cd /

secrets=(/etc/gulm/{fence.ccs,nodes.ccs,server.key,node.key})

as() { setpriv --reuid "$1" --regid "$1" --init-groups "${@:2}"; }
readable() { as "$1" find /etc/gulm/cluster.ccs "${secrets[@]}" -readable -printf '%f '; }
warnings() { "$1" --check --lenient 2>&1 >/dev/null | sed -n '/other users can access/s/.*run: //p'; }

# expose sets the permissions that release 0.2.0 wrote or allowed.
expose() {
	chown root:gulm "${secrets[@]}"
	chmod 640 "${secrets[@]}"
	for daemon in lock_gulmd gulm_noded; do check "warnings of $daemon" 4 "$(warnings $daemon | wc -l)"; done
}

restricted() {
	check "what the job's user reads after $1" "cluster.ccs " "$(readable app)"
	check "what the lock server reads after $1" "cluster.ccs fence.ccs nodes.ccs server.key " "$(readable gulm)"
	check "warnings after $1" "" "$(warnings lock_gulmd)"
}

if [[ $1 == rpm ]]; then
	for package in lock-gulmd gulm-noded; do
		expose
		rpm --nodeps -U --replacepkgs /packages/$package-*.rpm
		restricted "an upgrade of $package"
	done
	exit
fi

useradd --user-group --groups gulm app
restricted join
if as app fence_node --yes lk2 >/tmp/fence.log 2>&1; then die "the job's user has fenced lk2"; fi
grep -q 'fence.ccs.*permission denied' /tmp/fence.log || die "fence_node: $(</tmp/fence.log)"

install -o app -m 600 /root/admin-admin.* /tmp/
admin=(--tls-cert /tmp/admin-admin.pem --tls-key /tmp/admin-admin.key --tls-ca /etc/gulm/ca.pem)
quiet() { check "messages of gulm_tool $*" "" "$(as app gulm_tool "$@" 2>&1 >/dev/null || echo failed)"; }
quiet run --lock report -- true
quiet status
quiet nodelist --server lk2
quiet locks --config /etc/gulm
quiet config show "${admin[@]}"
quiet nodelist --server lk2 "${admin[@]}"

expose
if lock_gulmd --check >/dev/null 2>&1; then die "--check passes with exposed secrets"; fi
warnings lock_gulmd | sh -e
restricted "the commands of --check"
expose
gulm_tool join /root/lk1.bundle
restricted "a repeated join"
for package in lock-gulmd gulm-noded; do
	expose
	dpkg -i /packages/${package}_*.deb >/dev/null
	restricted "an upgrade of $package"
done
rm -f /usr/sbin/fence_{watchdog,pacemaker} # the links of that upgrade; packages.sh tests them from the start
chown root:gulm /etc/gulm/fence.ccs
chmod 640 /etc/gulm/fence.ccs
gulm_tool config pull /etc/gulm --yes "${admin[@]}"
restricted "config pull"
