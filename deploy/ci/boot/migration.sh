# From Pacemaker with dlm_controld and back, by the commands of deploy/docs/moving-from-pacemaker.md: boot.sh reads this file.
# shellcheck shell=bash disable=SC2154,SC2016 # machines.sh sets them; commands are expanded in the machines

migration() {
	step "migration: Pacemaker with dlm_controld, under another cluster name"
	old_cluster
	migration_prepares
	migration_cuts_over
	migration_rolls_back
}

# old_cluster lets Pacemaker mount a GFS2 of the cluster "old".
old_cluster() {
	hand_over
	resources | sed 's/provider="gulm"/provider="pacemaker"/' >"$dir/share/resources"
	# Pacemaker's shutdown can hang if it begins during the first election.
	each on 'until crmadmin --status "$(uname -n)" 2>&1 | grep -E "S_(IDLE|NOT_DC)"; do sleep 2; done' >>"$dir/migration.log"
	each on 'systemctl stop pacemaker'
	each on 'systemctl stop corosync && sed -i "s/name: farm/name: old/" /etc/corosync/corosync.conf'
	on fs1 'tunegfs2 -o locktable=old:data /dev/ubdc'
	each on 'systemctl -q enable --now corosync pacemaker' >>"$dir/migration.log"
	on fs1 'until crm_attribute --name stop-all-resources --update true; do sleep 1; done
		. /share/resources; crm_attribute --name stop-all-resources --delete' >>"$dir/migration.log"
	each uses_plain
	on fs1 'echo before >/plain/history'
}

migration_prepares() {
	step "migration: both daemons of a prepared machine fail"
	# The machines have joined already: this is what init --corosync and the first join would do.
	gulm config pull ./ >>"$dir/migration.log"
	sed -i 's/lock_gulm {/&\n    fence_servers = "no"/' "$dir/conf/cluster.ccs"
	gulm config apply --yes ./ >>"$dir/migration.log"
	migration_block Prepare 2
	each on 'systemctl -q enable --now gulm_noded'
	migration_block Prepare 3
	on fs3 "mv /etc/gulm/ca.pem /root/ && systemctl kill --signal=KILL lock_gulmd gulm_noded && sleep $((EXPIRY + 10)) &&
		mv /root/ca.pem /etc/gulm/ && systemctl start lock_gulmd gulm_noded"
	each uses_plain
	no_failures
	fenced
}

migration_cuts_over() {
	step "migration: the cutover"
	on fs1 'crm cluster stop --all && crm cluster disable --all && tunegfs2 -o locktable=farm:data /dev/ubdc' >>"$dir/migration.log"
	reboots_by 'Replace the whole stack' 1
	each on 'systemctl start gulm_noded'
	migration_block 'Replace the whole stack' 2
	each on 'echo "/dev/ubdc /plain gfs2 _netdev 0 0" >>/etc/fstab && mount /plain' >>"$dir/migration.log"
	each uses_plain
	on fs2 'echo between >>/plain/history'
	check "reports of a pause" 0 "$(gulm status | grep -ci paused)"
	fenced
}

migration_rolls_back() {
	step "migration: the rollback"
	each on 'umount /plain && sed -i /gfs2/d /etc/fstab'
	migration_block 'Roll back' 1
	on fs1 'tunegfs2 -o locktable=old:data /dev/ubdc'
	reboots_by 'Roll back' 2
	on fs1 'crm cluster enable --all && crm cluster start --all' >>"$dir/migration.log"
	each uses_plain
	check "the file" "before between" "$(on fs3 'xargs </plain/history')"
	each on 'pidof -q dlm_controld && ! pidof lock_gulmd gulm_noded'
	no_failures
	fenced
}

# migration_block HEADING N runs a code block of the page in the operator's directory, and answers its questions.
migration_block() (
	code=$(blocks deploy/docs/moving-from-pacemaker.md "$@" | sed -E 's/(config apply|fence resume)/& --yes/; s/^(until )?gulm_tool/\1gulm/; s/ssh root@/on /
		s|gulm_tool join - <\$m.bundle|"gulm_tool join /share/$m.bundle"|')
	cd "$dir/conf" || exit
	cp ./*.bundle "$dir/share/"
	eval "$code" >>"$dir/migration.log" 2>&1
)

# reboots_by HEADING N runs a block that reboots the nodes, and waits for them.
reboots_by() {
	local m
	for m in "${machines[@]}"; do : >"$dir/$m.log"; done
	migration_block "$@"
	for m in "${machines[@]}"; do soon 600 grep -q 'Linux version' "$dir/$m.log"; done
	each on true
}
