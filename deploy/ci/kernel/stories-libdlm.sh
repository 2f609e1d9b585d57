# The example of deploy/docs/kernel.md, taken from the page.
# shellcheck shell=bash disable=SC2016,SC2154 # kernel.sh and its other parts set them; the nodes expand commands

libdlm() { # story: the manual's libdlm example runs on two nodes, and the second gets the lock when the first releases it
	local n libraries=$dir/libdlm/usr/lib/x86_64-linux-gnu
	download libdlm-dev
	unpack "$dir/libdlm" libdlm-dev libdlm3
	sed -n '/^```c$/,/^```$/{/^```/!p}' deploy/docs/kernel.md >"$dir/app.c"
	cc -Wall -Werror -I "$dir/libdlm/usr/include" -L "$libraries" -o "$dir/bin/app" "$dir/app.c" -ldlm_lt

	start_example 1
	soon 60 grep -q '^locked' "$dir/app1.log"
	start_example 2
	on 2 'until [[ -e /dev/misc/dlm_app ]]; do pause 0.1; done; pause 5'
	check "output of node2 while node1 has the lock" '' "$(<"$dir/app2.log")"
	gulm lockspaces | grep dlm:app || die "gulm_tool lockspaces does not show dlm:app"
	for n in 1 2; do
		soon 60 grep -q '^locked' "$dir/app$n.log"
		on $n 'echo >/run/keyboard'
		soon 60 grep -qx 'exit status 0' "$dir/app$n.log"
		on $n 'test ! -e /sys/kernel/dlm/app' || die "node$n has kept the lockspace"
	done
	not_fenced
}

start_example() { # N
	on "$1" 'rm -f /run/keyboard; mkfifo /run/keyboard
		(set +e; stdbuf -oL /share/bin/app <>/run/keyboard; echo "exit status $?") >/share/app$NODE.log 2>&1 &'
}
