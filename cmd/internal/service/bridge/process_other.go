//go:build !linux

package bridge

import "errors"

func openProcess(int) (int, error) { return 0, errors.ErrUnsupported }
