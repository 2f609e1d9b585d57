//go:build !e2e

package proctest

// EndToEnd is true in the end-to-end tier, which the build tag e2e selects.
const EndToEnd = false
