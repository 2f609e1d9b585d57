# fcntl locks beside corosync and dlm_controld, on the same nodes. It prints figures and asserts none; deploy/docs/performance.md has the results.
# shellcheck shell=bash disable=SC2034,SC2154,SC2016 # kernel.sh and its other parts set and read them; the nodes expand commands

# unpack_controld puts the packages beside the nodes' files, where libcmap is that of gulm_noded.
unpack_controld() {
	local n debs=(corosync dlm-controld lib{cfg7,cmap4,corosync-common4,cpg4,dlmcontrol3,knet1,nl-3-200,nl-route-3-200,nozzle1,qb100,quorum5}
		lib{statgrab10,votequorum8})
	download "${debs[*]}"
	unpack "$dir/controld" "${debs[@]}"
	cat >"$dir/controld/corosync.conf" <<-CONF
		totem {
		  version: 2
		  cluster_name: e2e
		  token: ${EXPIRY}000
		}
		system {
		  state_dir: /run
		}
		quorum {
		  provider: corosync_votequorum
		}
		nodelist {
		$(for n in 1 2; do printf '  node {\n    name: node%d\n    nodeid: %d\n    ring0_addr: 10.9.0.%d\n  }\n' "$n" "$n" "$n"; done)
		}
	CONF
}

# to_controld replaces gulm_noded on two nodes that have nothing mounted.
to_controld() {
	local n
	# The parent of the daemon would start it again.
	each "1 2" 'pid=$(</run/gulm/pid); kill $(ps -o ppid= -p "$pid"); kill "$pid"; while [[ -e /proc/$pid ]]; do pause 0.1; done'
	for n in 1 2; do soon 60 is "$n" "logged out"; done
	each "1 2" 'export PATH=/share/controld/usr/sbin:$PATH LD_LIBRARY_PATH=/share/controld/usr/lib/x86_64-linux-gnu
		mkdir -p /dev/shm; mount -t tmpfs shm /dev/shm
		corosync -f -c /share/controld/corosync.conf >>"/share/corosync$NODE.log" 2>&1 &
		until corosync-quorumtool -s >/dev/null 2>&1; do kill -0 $!; pause 1; done
		dlm_controld --foreground --enable_fencing 0 --plock_rate_limit 0 >>"/share/controld$NODE.log" 2>&1 &
		until dlm_tool status 2>/dev/null | grep -q "quorate 1"; do kill -0 $!; pause 1; done'
}

# to_noded undoes to_controld. Once dlm_controld has run, the DLM makes no lockspace without it until it is loaded again.
to_noded() {
	power_off 1 2
	boot 1 2
}

# count_pairs DAEMON notes the pairs per second of one node, and of two nodes on one file, in slices of 3 s.
count_pairs() {
	local slice alone both index
	for slice in 1 2 3; do
		alone=$(on 1 '/share/bin/files pairs /gfs2/alone 3')
		index=$(commit_index)
		both=$(each "1 2" ': >>/gfs2/shared; : >"/share/controld/ready$NODE"
			until [[ -e /share/controld/ready$((3 - NODE)) ]]; do pause 0.01; done # or one would be alone at first
			/share/bin/files pairs /gfs2/shared 3' | xargs)
		rm "$dir"/controld/ready?
		echo $((alone / 3)) >>"$dir/controld/$1.alone"
		echo $(((${both/ /+}) / 3)) >>"$dir/controld/$1.both"
		step "$1: pairs in 3 s: $alone by one node, ${both/ / and } by two, with $(($(commit_index) - index)) log entries"
	done
}

# count_refusals DAEMON prints how often one node is refused a lock that the other has released. fcntl.c exits with 1 if ever.
count_refusals() {
	local counts ask=ask
	# Debian 12's dlm_controld never answers the cancel request that Linux 6.6 and later send for a killed waiter.
	[[ $1 != dlm_controld || $KERNEL == 6.1 ]] || ask='ask-nokill'
	on 2 '/share/bin/fcntl serve /gfs2/released 4001 >/share/fcntl.log 2>&1 &'
	counts=$(limit=600 on 1 "/share/bin/fcntl $ask /gfs2/released 4001 10.9.0.2 ${ROUNDS:-30}") || [[ $counts == *", each of "* ]] || die "$1: $counts"
	step "$1: $counts"
	soon 30 on 2 '! pgrep -f /gfs2/released'
}

median_of() { sort -n "$1" | awk '{ v[NR] = $1 } END { print (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'; } # FILE

compare_pairs() { # alone|both TITLE
	step "$2: $(awk -v "a=$(median_of "$dir/controld/gulm_noded.$1")" -v "b=$(median_of "$dir/controld/dlm_controld.$1")" \
		'BEGIN { printf "gulm_noded %d, dlm_controld %d pairs per second (medians), ratio %.2f", a, b, a / b }')"
}

controld() { # story: fcntl pairs and false conflicts on GFS2 with gulm_noded, and with corosync and dlm_controld, TURNS times (1) in turn
	local users=(gfs2) round
	rm -rf "$dir/controld"
	unpack_controld
	build_fcntl
	for ((round = 1; round <= ${TURNS:-1}; round++)); do
		use_idle
		count_pairs gulm_noded
		count_refusals gulm_noded
		each "1 2" gfs2_close
		to_controld
		each "1 2" gfs2_open
		count_pairs dlm_controld
		count_refusals dlm_controld
		each "1 2" gfs2_close
		to_noded
	done
	compare_pairs alone "one node"
	compare_pairs both "two nodes on one file"
	use 1 2
	not_fenced
	finish 1 2
}
