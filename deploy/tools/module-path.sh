#!/usr/bin/env bash
# Gives the module another path, such as that of your repository:
#
#   deploy/tools/module-path.sh example.com/team/lock_gulmd
#
# Programs then import example.com/team/lock_gulmd/client.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
if (($# != 1)); then
	sed -n '2,/^set/s/^# \?//p' "${BASH_SOURCE[0]}" >&2
	exit 2
fi
old=$(go list -m) new=$1
if [[ ! $new =~ ^[a-z0-9-]+(\.[a-z0-9-]+)+(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)+$ ]]; then
	echo "$new is not a module path: write HOST/PATH without a scheme or port, such as example.com/team/lock_gulmd" >&2
	exit 2
fi

replace() { # EXPRESSION GREP-OPTION...
	grep -rIlZ --exclude-dir=.git "${@:2}" -e "$old" . | xargs -0 sed -i -E "$1"
}
replace "s#^(module |replace |\s+)$old( |/|\$)#\1$new\2#" --include=go.mod
replace "s#^(\s*(\w+ )?\")$old/#\1$new/#" --include=*.pb.go
replace "s#(^|[^/])\b$old/(\(?(ccs|client|cmd|deploy|fence|proto|server)\b)#\1$new/\2#g; s#(modulePath = \")$old\"#\1$new\"#" --exclude=*.pb.go --exclude=go.mod
replace "s#(-replace )$old=#\1$new=#" --include=README.md
go run ./deploy/tools/protogen
