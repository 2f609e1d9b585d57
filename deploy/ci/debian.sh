# Packages of Debian releases other than this machine's, from this machine's mirror.
# shellcheck shell=bash disable=SC2154 # the scripts set dir

# host_mirror prints the URL from which this machine gets Debian 12.
host_mirror() {
	local url
	# shellcheck disable=SC2016 # a field of apt
	url=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Codename: bookworm' 'Component: main' | sed -n 1p)
	url=${url%/}
	# Debian's cloud images name a file with a list of mirrors, which debootstrap cannot read.
	[[ $url != mirror+file:* ]] || url=$(awk '/^[a-z]/ { print $1; exit }' "${url#mirror+file:}")
	[[ -n $url ]] || die "apt has no source for Debian 12 (bookworm main): add one to /etc/apt/sources.list, and run apt-get update"
	echo "$url"
}

# in_suite SUITE PROGRAM ARGUMENT... runs apt-get or apt-cache with only that suite as its source. The lists stay in the run's directory.
in_suite() {
	local state=$dir/apt-$1 mirror
	local options=(-o "Dir::Etc::SourceList=$state/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$state/lists"
		-o Dir::State::status=/dev/null -o "Dir::Cache=$state" -o APT::Sandbox::User=root -o Acquire::Languages=none -o Acquire::Retries=3)
	if [[ ! -d $state ]]; then
		mirror=$(host_mirror) || return
		mkdir -p "$state/lists/partial"
		echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] $mirror $1 main" >"$state/sources.list"
		apt-get "${options[@]}" -qq --error-on=any update >&2 || die "cannot get the package list of $1 from $mirror"
	fi
	"$2" "${options[@]}" "${@:3}"
}
