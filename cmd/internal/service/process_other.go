//go:build !linux

package service

import "errors"

func openProcess(int) (int, error) { return 0, errors.ErrUnsupported }
