# Dovecot on all nodes, with one mailbox for each file system. Its mdbox format relies on fcntl locks, renames and fsync.
# shellcheck shell=bash disable=SC2154 # kernel.sh and its other parts set them

mail_setup() { debs+=(dovecot-{core,imapd} lib{exttextcat-2.0-0,icu72,lua5.4-0,nsl2,sodium23,stemmer0d,tirpc3,unwind8,wrap0}); }

mail() { # story: Dovecot on three nodes uses one mailbox, while a daemon is killed, a node freezes and the master fails
	local u found before lost index
	file_systems_only || return 0
	index=$(commit_index)
	configure_dovecot 1 2 3
	for u in "${users[@]}"; do on 1 "${u}_make" >>"$dir/make.log"; done
	each "1 2 3" "open ${users[*]}"
	for u in "${users[@]}"; do
		on 1 "install -d -o nobody /$u/mail; perl /share/imap.pl create $u"
		each "1 2 3" "(touch /run/writing.$u; perl /share/imap.pl write $u || touch /run/failed; rm /run/writing.$u) &"
	done
	mail_flows 1 2 3
	if [[ $KERNEL == 6.1 && ${users[0]} == gfs2 ]]; then
		check "nodes whose GFS2 status takes for one that crashes" "node1 node2 node3" "$(with_old_gfs2)"
	fi

	step "the daemon of node2 is killed"
	before=$(starts 2)
	on 2 kill_daemon
	soon 60 started 2 $((before + 1))
	mail_flows 1 2 3

	lost=$(master)
	step "node3 freezes, and the master $lost is killed"
	signal STOP 3
	sleep 2
	unplug "$lost"
	soon $((2 * EXPIRY + 60)) is 3 fenced
	mail_flows 1 2
	server "$lost"
	boot 3
	configure_dovecot 3
	on 3 "open ${users[*]}"

	each "1 2" stop || die "Dovecot has failed: $(tail -qn 1 "$dir"/dovecot.*.log)"
	for u in "${users[@]}"; do
		found=$(on 3 "perl /share/imap.pl verify $u") || die "the mailbox on $u is damaged: $found"
		step "$u: $found"
	done
	check "failed nodes" "node_expired node3, node_fenced node3" "$(failures "$index")"
	each "1 2 3" "close ${users[*]}"
	touch "$dir/miscounted" # Linux can lose a crashed node's share of the counts for df
	for u in "${users[@]}"; do on 1 "${u}_check" >"$dir/check.log" || die "$u: the check finds faults, see check.log"; done
}

configure_dovecot() { # N...
	cp deploy/ci/kernel/imap.pl "$dir/"
	cat >"$dir/dovecot.conf" <<-'CONF'
		ssl = no
		default_login_user = nobody
		default_internal_user = nobody
		default_internal_group = nogroup
		stats_writer_socket_path =
		mail_location = mdbox:~/box
		mail_fsync = always
		mmap_disable = yes
		lock_method = fcntl
	CONF
	each "$*" 'install -D -m 644 /share/dovecot.conf /etc/dovecot/dovecot.conf'
}

# mail_flows N...: each of the nodes changes each mailbox eight more times.
mail_flows() {
	local u n
	for u in "${users[@]}"; do
		for n in "$@"; do soon $((60 + EXPIRY)) has_delivered "$u" "$n" $(($(delivered "$u" "$n") + 8)); done
	done
}

delivered() { if [[ -e $dir/written/mail.$1.$2 ]]; then wc -l <"$dir/written/mail.$1.$2"; else echo 0; fi; } # FS N
has_delivered() { (($(delivered "$1" "$2") >= $3)); }
