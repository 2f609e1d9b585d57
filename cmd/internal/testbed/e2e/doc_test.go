// Package e2e has only tests: long scenarios that run the compiled binaries as real processes.
// They are part of the end-to-end tier:
//
//	go test -tags e2e -timeout 30m ./cmd/internal/testbed/e2e
package e2e
