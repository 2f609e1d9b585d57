package ccs

import "time"

// FenceTimeout returns how long one run of a device's agent may take. ok is false if fence.ccs has no such device.
//
// Deprecated: Use the Timeout of [Config.Device].
func (c *Config) FenceTimeout(device string) (limit time.Duration, ok bool) {
	d, ok := c.Device(device)
	if !ok {
		return 0, false
	}
	return d.Timeout, true
}
