# A rolling upgrade from the last recorded release to this tree. It needs the git history.
# shellcheck shell=bash disable=SC2034,SC2154,SC2016 # kernel.sh and its other parts set and read them; the nodes expand commands

upgrade_setup() {
	mkdir "$dir"/{old,new}
	deploy/tools/migrate/unpack-release.sh "$PWD" "$(<deploy/ci/released/commit)" "$dir/release"
	build "$dir/release" "$dir/old"
	binaries "$dir/new"
	GULM_BIN=$dir/old disk_size=2G node_settings=options=noatime
}

upgrade() { # story: a rolling upgrade from the last release with GFS2 in use; one node daemon stays old after the level has risen
	local users=(gfs2) version=1 index newest s
	build_tree
	index=$(commit_index)
	check "level of the release" "$(<deploy/ci/released/level)" "$(level)"
	mingle 1 2 3
	exchange "the release"

	upgrade_node 1
	exchange "one new node daemon"
	mv "$dir"/new/{lock_gulmd,gulm_tool} "$dir/bin/"
	for s in "${servers[@]}"; do
		restart_server "$s"
		mingles 1 2 3
	done
	newest=$(gulm upgrade status --json | jq '[.servers[].level] | min')
	# A tree that has added nothing to the log yet has the level of the release.
	if ((newest > $(<deploy/ci/released/level))); then gulm upgrade finish --yes >"$dir/upgrade.log"; fi
	check "level after the upgrade" "$newest" "$(level)"

	# Of the new daemons, one has seen the level rise and one starts after it.
	upgrade_node 2
	exchange "level $newest and one old node daemon"
	restart_daemon 3 old
	exchange "the old node daemon restarted"
	upgrade_node 3
	exchange "all upgraded"

	finish_mingling
	check "failed nodes" "" "$(failures "$index")"
}

level() { gulm upgrade status --json | jq .level; }

restart_server() { # NAME
	local pid
	pid=$(<"$dir/$1.pid")
	kill "$pid"
	soon 60 test ! -e "/proc/$pid/exe"
	server "$1"
	soon 120 votes "$1" "$(commit_index)"
}

upgrade_node() { # N
	on "$1" 'mount --bind /share/new/gulm_noded /share/bin/gulm_noded'
	restart_daemon "$1" new
}

# restart_daemon N old|new ends a node daemon, and verifies which version follows it. Without systemd that takes a second SIGTERM.
restart_daemon() {
	local before
	before=$(starts "$1")
	on "$1" 'pid=$(</run/gulm/pid); while kill "$pid" 2>/dev/null; do pause 0.5; done'
	soon 120 started "$1" $((before + 1))
	check "daemon of node $1" "$("$dir/$2/gulm_noded" --version)" "$(on "$1" '/proc/$(</run/gulm/pid)/exe --version')"
}

# on_sets "N ..." ACTION VERSION DIRECTORY runs tree.c on a set of small files and one of large files.
on_sets() { limit=300 each "$1" "$tree ${2/large/write} /gfs2/$4.small $3 0 20; $tree $2 /gfs2/$4.large $3 0 4"; }

# exchange STAGE: each node writes files that the others then read, and overwrites files that they cache. Each stage also leaves
# private and read-shared files, whose locks have to survive the next step of the upgrade.
exchange() {
	local n
	for n in 1 2 3; do
		if ((version > 1)); then
			on_sets "$((n % 3 + 1))" read $((version - 1)) "private$n.$((version - 1))"
			on_sets "$(((n + version) % 3 + 1))" write "$version" "shared$n.$((version - 1))"
			on_sets "1 2 3" read "$version" "shared$n.$((version - 1))"
		fi
		on_sets "$n" large "$version" "shared$n.$version"
		on_sets "1 2 3" read "$version" "shared$n.$version"
		on_sets "$n" large $((10 * version + n)) common
		on_sets "1 2 3" read $((10 * version + n)) common
	done
	on_sets "1 2 3" large "$version" "private\$NODE.$version"
	mingles 1 2 3
	((version += 1))
	step "$1: all nodes read what the others write"
}
