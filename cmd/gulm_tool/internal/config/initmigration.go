package config

import (
	"slices"
	"strconv"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/timing"
)

// migrationAdvice precedes the join commands for machines that corosync still controls.
const migrationAdvice = `While the old cluster runs, follow "Prepare" in moving-from-pacemaker.md:
  before join, set kernel_dlm = false and watchdog = "" in gulm_noded.toml
  after join, run: gulm_tool fence pause --reason migration
  at the cutover, undo all three; without a witness, also delete fence_servers
`

// forMigration adds the settings for a cluster that is prepared beside corosync, unless the list has them.
func (o *initOptions) forMigration(list []setting) []setting {
	if o.corosync == "" {
		return list
	}
	index := func(key string) int { return slices.IndexFunc(list, func(s setting) bool { return s.key == key }) }
	if index("fence_servers") < 0 {
		list = append(list, setting{"fence_servers", "no", "While corosync runs, a machine without locks must not be fenced. Delete fence_servers at the cutover."})
	}
	rate, err := time.ParseDuration(list[index("heartbeat_rate")].value + "s")
	if err != nil || rate <= 0 || index("allowed_misses") >= 0 {
		return list // ccs reports a wrong rate
	}
	// The default and the limits of cluster.ccs.
	const defaultMisses, maxMisses, maxExpiry = 2, 1000, 10 * time.Minute
	misses, most := defaultMisses, int(min(maxExpiry/rate-1, maxMisses))
	for misses < most && timing.ToleranceOf(rate, timing.Expiry(rate, misses)).Outage < o.eviction {
		misses++
	}
	if misses > defaultMisses {
		list = append(list, setting{"allowed_misses", strconv.Itoa(misses), "For stalls of up to " + o.eviction.String() + ", corosync's token plus consensus."})
	}
	return list
}

// warnOfShorterTolerance warns if a setting or a limit has kept the expiry time too short.
func (o *initOptions) warnOfShorterTolerance(c *ccs.Config) {
	if survived := timing.ToleranceOf(c.Lock.HeartbeatRate, c.Expiry()).Outage; survived < o.eviction {
		o.warn("nodes are only sure to survive a network outage of %v, but corosync waits %v (token plus consensus): check allowed_misses", survived, o.eviction)
	}
}
