#!/usr/bin/env bash
# Runs the commands of deploy/docs/quickstart.md as they are written, then those that status prints when a fence fails.
# packages.sh makes the roots of the machines "desk", "lk1", "lk2" and "lk3" in FOLDER, and calls this script with a network and
# processes of its own:
#
#   quickstart.sh FOLDER
#
# Stand-ins are ssh and scp, systemctl, since no systemd runs there, and the outlets of the power strip.
set -euo pipefail
dir=$1
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=deploy/ci/steps.sh
. deploy/ci/steps.sh
# shellcheck source=deploy/ci/namespaces.sh
. deploy/ci/namespaces.sh
unset GULM_CONFIG
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

# program MACHINE NAME writes a program, which is found before those of the packages.
program() {
	cat >"$dir/$1/root/usr/local/sbin/$2"
	chmod +x "$dir/$1/root/usr/local/sbin/$2"
}

create_network
for n in 1 2 3; do
	m=lk$n
	program $m systemctl <<-'SYSTEMCTL'
		#!/bin/bash
		for unit in "${@:2}"; do
			[[ $unit != -* ]] || continue
			case $1 in
			enable) touch "/etc/$unit.enabled" ;;
			disable) rm "/etc/$unit.enabled" ;;
			is-enabled) [[ -e /etc/$unit.enabled ]] ;;
			start) "/etc/init.d/$unit" start ;;
			esac || exit
		done
		[[ $* != "start gulm_noded" ]] || until [[ -S /run/gulm/node.sock ]]; do sleep 0.1; done
	SYSTEMCTL
	program $m fence_apc_snmp <<-'AGENT'
		#!/bin/bash
		call=$(cat)
		[[ $call =~ action=(on|off|status) ]] || exec /usr/sbin/fence_apc_snmp "$@" <<<"$call"
		action=${BASH_REMATCH[1]}
		[[ ! -e /power/broken ]] || { echo "no route to the power strip" >&2; exit 1; }
		[[ $call =~ (port|plug)=([0-9]) ]]
		outlet=/power/${BASH_REMATCH[2]}
		if [[ $action == status ]]; then
			[[ $(<"$outlet.is") == on ]] || exit 2
			exit
		fi
		echo "$action" >"$outlet"
		until [[ $(<"$outlet.is") == "$action" ]]; do sleep 0.1; done
	AGENT
	plug_in $m $n
done

desk=$dir/desk/root
mkdir "$desk/power"
for fs in "$dir/power:/power" /proc:/proc /dev:/dev; do mount --bind "${fs%:*}" "$desk${fs#*:}"; done
program desk ssh <<-'SSH'
	#!/bin/bash
	[[ $1 != -f ]] || exec setsid --fork "$0" "${@:2}" </dev/null
	exec nsenter --target "$(<"/power/${1#root@}")" --mount --uts --net --pid --root env -i -C /root PATH="$PATH" bash -c "${*:2}"
SSH
program desk scp <<-'SCP'
	#!/bin/bash
	to=${*: -1}
	machine=${to%%:*}
	exec cp "${@:1:$#-1}" "/proc/$(<"/power/${machine#root@}")/root${to#*:}"
SCP

# on_desk runs commands where those of the page are run.
on_desk() { chroot "$desk" /bin/bash -euc "cd /packages; $1"; }

step "quick start"
# The operator types the community when init asks for it.
blocks deploy/docs/quickstart.md 'Quick start' | sed '/^gulm_tool init/s/^/echo private | /' >"$desk/commands"
check "number of steps" 6 "$(($(grep -c '^```$' deploy/docs/quickstart.md) / 2))"
on_desk 'declare -x PS4="+ "; set -x; . /commands; set +x; echo "cd $PWD" >/environment' >"$dir/commands.log" 2>&1 || die "$(tail -n 50 "$dir/commands.log")"
check "the job that waited for the fence" "lk1 has the lock" "$(tail -n 2 "$dir/commands.log" | head -n 1)"

step "permission to lock is not permission to fence"
soon 120 on_desk '. /environment; gulm_tool status --check'
on_desk '. /environment; scp lk1.bundle admin-admin.* root@lk1:/root/; ssh root@lk1 /source/deploy/ci/secrets.sh cluster'

step "paste the advice for a fence that fails"
soon 120 on_desk '. /environment; ssh root@lk3 gulm_tool run --wait 2s --lock trial -- true && gulm_tool status --check'
on_desk 'ssh -f root@lk3 gulm_tool run --lock emergency -- sleep 3600' >/dev/null 2>&1
soon 60 on_desk '. /environment; gulm_tool locks | grep emergency'
touch "$dir/power/broken"
on_desk '. /environment; gulm_tool expire lk3 --reason trial --yes' >/dev/null
soon 120 on_desk '. /environment; gulm_tool status >/status || true; grep "lk3 failed and cannot be fenced" /status'
echo off >"$dir/power/3" # by hand, as the advice says
soon 60 grep off "$dir/power/3.is"
# The commands of the first problem. The one that asks for a confirmation gets the node's name.
mapfile -t advice < <(awk '/^(!|\.\.)/ { problem++ } problem == 1 && /^     [a-z_]+ / && !/ says: /' "$desk/status" | grep -E '^ +(gulm|fence)_')
check "commands in the advice" 2 "${#advice[@]}"
for command in "${advice[@]}"; do
	on_desk ". /environment; echo lk3 | timeout 60 $command" >"$dir/advice.log" 2>&1 || die "$command: $(<"$dir/advice.log")"
done
check "the job after the advice" released "$(on_desk 'ssh root@lk1 gulm_tool run --wait 60s --lock emergency -- echo released')"
rm "$dir/power/broken"
echo on >"$dir/power/3"

# It is refused until lk3 is back.
soon 120 on_desk '. /environment; gulm_tool shutdown lk1'
on_desk 'ssh root@lk1 VERSION=$VERSION /source/deploy/ci/packages.sh inside'
