// Command soak is the soak test; deploy/ci/soak.sh builds and runs it. It is in this module so that it is not
// built or installed with the product's commands.
package main

import (
	"os"

	"lock_gulmd/cmd/internal/testbed/soak"
)

func main() { os.Exit(soak.Main(os.Args)) }
