# shellcheck shell=bash
# The packages contain one C library, deploy/package/cmap.

# compiler_for ARCH prints the name of the C compiler for an architecture of Go.
compiler_for() {
	case $1 in
	"$(go env GOHOSTARCH)") echo cc ;;
	amd64) echo x86_64-linux-gnu-gcc ;;
	arm64) echo aarch64-linux-gnu-gcc ;;
	ppc64le) echo powerpc64le-linux-gnu-gcc ;;
	*) echo "$1-linux-gnu-gcc" ;;
	esac
}
