# What each suite of the release check uses. A file is an input of a suite unless a rule here says otherwise.
# Patterns are extended regular expressions for the start of a path.
# shellcheck shell=bash

# unused_by SUITE prints the files that are no inputs, unless used_by names them.
unused_by() {
	# The pages. No program embeds one, and the gate checks the copies in the packages.
	echo '[^/]*\.md$' 'deploy/docs/' 'proto/protocol\.md$' '.*/DESIGN\.md$'
	# What only the gate or one kind of suite uses.
	echo 'deploy/ci/(boot|kernel|mutants|procedures|san)(/|\.sh$)' 'deploy/ci/[^/]*_test\.go$' 'deploy/ci/(check|lint)\.sh$' '\.github/'
	# definition_of has the part of suites.sh that concerns a suite.
	echo 'deploy/ci/(release-check|suites|inputs)\.sh$'
	case $1 in
	boot/* | kernel/* | procedures/* | soak) echo '.*_test\.go$' '.*/testdata/' 'deploy/ci/(search|seeded)(/|\.sh$)' ;;
	esac
}

# used_by SUITE prints the exceptions to unused_by.
used_by() {
	local story page
	case $1 in
	kernel/*) echo deploy/ci/kernel ;;
	boot/*) echo deploy/ci/boot deploy/ci/kernel/uml- ;;
	procedures/*) echo deploy/ci/procedures ;;
	readme | install) echo README.md ;;
	manual) echo deploy/docs/ ;;
	e2e/nodes) echo deploy/docs/configuration.md ;;
	e2e/rest | fresh) echo . ;; # they include the tests that check the whole tree
	esac
	for story in $(stories_of "$1"); do
		for page in $(pages_of "${1%%/*}/$story"); do echo "deploy/docs/$page.md"; done
		case ${1%%/*}/$story in
		kernel/agree) echo client/kernel/internal/central/ ;; # it runs its tests
		esac
	done
}

# pages_of KIND/STORY prints the pages that a story executes. TestInputs_HaveWhatTheStoriesRead compares them with the scripts.
pages_of() {
	case $1 in
	boot/guide) echo filesystems certificates ;;
	procedures/power | procedures/survivor | procedures/alone | procedures/oldbackup | procedures/drill | procedures/spare | procedures/reinitialize)
		echo disaster-recovery
		;;
	procedures/leases | procedures/fencing | procedures/hung | procedures/service) echo jobs ;;
	procedures/fencedscripts | procedures/leasedscripts) echo jobs ;;
	procedures/node | procedures/switch | procedures/poweroff) echo maintenance ;;
	procedures/year) echo servers certificates disaster-recovery ;;
	procedures/nat) echo networking ;;
	procedures/replace | procedures/maintain | procedures/move | procedures/typo | procedures/bootstrap) echo servers ;;
	procedures/upgrade) echo maintenance disaster-recovery ;;
	esac
}

# inputs_of SUITE copies the lines whose path is an input. The path follows the last tab, as in the output of git ls-tree.
inputs_of() {
	unused=$(unused_by "$1" | tr '\n' ' ') used=$(used_by "$1" | tr '\n' ' ') awk -F '\t' '
		function any(list, words, n, i, all) {
			n = split(list, words, " ")
			all = "$"
			for (i = 1; i <= n; i++) all = all "|" words[i]
			return "^(" all ")"
		}
		BEGIN { unused = any(ENVIRON["unused"]); used = any(ENVIRON["used"]) }
		$NF !~ unused || $NF ~ used'
}

# definition_of SUITE prints its name, its stories, its step, and the functions that any step can call.
definition_of() {
	local helpers
	mapfile -t helpers < <(sed -n '/^step_\|^[a-z]*_rows(/d; s/^\([a-z_]*\)() .*/\1/p' deploy/ci/suites.sh)
	echo "$1: $(stories_of "$1")"
	declare -f "step_${1%%/*}" "${helpers[@]}"
}

# hash_of SUITE prints the hash of all that it uses in a commit, which is $commit or HEAD.
hash_of() {
	{
		go version || true # the suite itself reports a broken go
		definition_of "$1"
		tree_git ls-tree -r "${commit:-HEAD}" | inputs_of "$1"
	} | sha256sum | cut -c 1-32
}

# seed_of SUITE prints a number that changes with its inputs.
seed_of() { echo $((16#$(hash_of "$1" | cut -c 1-7))); }
