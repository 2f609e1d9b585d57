package noded

import (
	"fmt"
	"io"

	"lock_gulmd/cmd/internal/service"
)

// loginsFlag makes the binary the command of gulm-logins.service.
const loginsFlag = "permit-logins"

// permitLogins returns the exit status. It reads no settings: the operator may have to log in to correct them.
func permitLogins(stderr io.Writer) int {
	if err := service.SystemManager().PermitLogins(stderr); err != nil {
		fmt.Fprintln(stderr, "gulm_noded:", err)
		return ExitFailed
	}
	return ExitOK
}
