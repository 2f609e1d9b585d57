# How the story of a procedure of the manual ends: with the next ordinary failures.
# shellcheck shell=bash disable=SC2016,SC2154 # kernel.sh and its other parts set them; the nodes expand commands

# next_failures CHANGED OTHER [FURTHER...] crashes the node that the procedure has changed, then one that it has not, and reboots both
# in order. All these nodes must be writing, as after `use`. Whatever a further node has cached dates from the procedure.
next_failures() {
	local members=("$@") start
	start=$(commit_index)
	crashes "$1"
	crashes "$2"
	reboots "$1"
	reboots "$2"
	goes_on "$@"
	check "failures that the lock servers recorded" "node_expired node$1, node_fenced node$1, node_expired node$2, node_fenced node$2" "$(failures "$start")"
	soon 60 problems 'all(.level != "stopped")'
}

# after_boot N repeats what a real machine would have in /etc. A story that configures its nodes replaces it.
after_boot() { :; }

# crashes N: the other members recover before the node returns, since its return can hide that they cannot.
crashes() {
	local rest u command=''
	read -ra rest <<<"${members[*]/$1/}"
	goes_on "$1"
	loses_power "$1"
	for u in "${users[@]}"; do command+="has $u $1 $(synced "$u" "$1"); "; done
	on "${rest[0]}" "$command"
	goes_on "${rest[@]}"
	returns "$1"
}

loses_power() { # N
	step "node$1 crashes"
	power_off "$1"
	gulm expire "node$1" --yes --reason crash >/dev/null # quicker than the expiry time
	soon 60 is "$1" fenced
}

reboots() { # N
	shuts_down "$1"
	returns "$1"
}

# shuts_down N stops what systemd would stop, in its order.
shuts_down() {
	step "node$1 shuts down"
	on "$1" "stop; close ${users[*]}"'; touch /run/hold; kill $(</run/gulm/pid)' >>"$dir/use.log"
	soon 60 is "$1" "logged out"
	power_off "$1"
}

returns() { # N
	boot "$1"
	after_boot "$1"
	use "$1"
}

# array_survives LEGS CHANGED OTHER [FURTHER...] is that ending for the array that a story has made. It leaves the array open and idle.
array_survives() {
	local users=(md) n
	touch "$dir/made.md"
	use "${@:2}"
	next_failures "${@:2}"
	stop_and_read "${@:2}"
	for n in "${@:2}"; do check "legs of node$n" "$1" "$(legs_of "$n")"; done
	[[ $1 == *_* ]] || soon 60 on "$2" 'blockdev --flushbufs /dev/ubd{c,d}; md_check' # a resync after the crashes may still run
}
