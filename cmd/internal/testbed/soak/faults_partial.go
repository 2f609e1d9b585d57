package soak

import (
	"errors"
	"os"
	"time"
)

// This file has the faults that leave a part slow or half broken. None of them excuses the fence of a running node, or the
// cancellation of an application.

const (
	// partialTime is long enough for the servers to notice a fault and act on it, and for a fence that follows from that.
	partialTime = 25 * time.Second
	// longestRoundTrip is a sixth of the default expiry time.
	longestRoundTrip = time.Second
	longestSync      = 1500 * time.Millisecond
	// opening matches the first packet of a TCP connection.
	opening = "tcp flags & (syn | ack) == syn"
)

// partialKinds are selected by --faults partial.
var partialKinds = []kind{
	{"delay-standby", false, onServers, onStandby((*fault).delayLink), "a standby's link has a round trip of up to 1 s"},
	{"delay-master", false, onServers, onMaster((*fault).delayLink), "the same for the master's link"},
	{"delay-all", false, onServers, (*fault).delayAll, "the same for all links"},
	{"mtu-black-hole", false, onServers, onAnyServer(filter("meta length > 1400", "drop")), "the link of a machine drops packets above 1,400 bytes"},
	{"refuse-connections", false, onServers, onAnyServer(filter(opening, "reject with tcp reset")), "new connections from and to a machine are refused; open ones work"},
	{"drop-connections", false, onServers, onAnyServer(filter(opening, "drop")), "the same, but they get no answer"},
	{"slow-syncs", false, onServers, onAnyServer((*fault).slowSyncs), "each sync of a lock server takes up to 1.5 s"},
	{"slow-syncs-all", false, onServers, (*fault).slowSyncsOfAll, "the same on all lock servers"},
	{"no-fence-route", false, onServers, onMaster((*fault).noFenceRoute), "a node dies while the master cannot reach the PDU"},
	{"shutdown-dead-server", false, onServers, (*fault).shutdownBesideDeadServer, "a node shuts down cleanly after its lock server has died"},
	{"stop-each-server", false, onServers, (*fault).stopEachServer, "each lock server in turn stops as soon as the status says that one may fail"},
}

// upTo returns limit for one fault of a pair. The other gets less, which may be too little for an alarm.
func (f *fault) upTo(limit time.Duration) time.Duration {
	if f.coin() {
		return limit
	}
	return (limit/10 + below(f.rand, limit/2)).Round(time.Millisecond)
}

// endurePartial lets a fault last, requires that the writers get locks, and then tests what the status says.
func (f *fault) endurePartial(writers []string) error {
	f.harmless = true
	if err := sleep(f.ctx, partialTime); err != nil {
		return err
	}
	f.violated(f.awaitProgress(writers...))
	f.violated(f.checkJobs(f.ctx))
	_, err := f.stopSpares(2 * brief)
	return err
}

// endureSlowness requires only grants of free locks. The queue of a contended one may take minutes.
func (f *fault) endureSlowness() error { return f.endurePartial(f.loads) }

func (f *fault) delayLink(m *machine) error {
	roundTrip := f.upTo(longestRoundTrip)
	f.say("%s has a round trip of %v", m.Name, roundTrip)
	return withDelay(roundTrip, []*machine{m}, f.endureSlowness)
}

func (f *fault) delayAll() error {
	roundTrip := f.upTo(longestRoundTrip)
	f.say("a round trip of %v", roundTrip)
	return withDelay(roundTrip, f.members(), f.endureSlowness)
}

// filter applies a verdict of nftables to the matching packets from and to a machine.
func filter(match, verdict string) func(*fault, *machine) error {
	return func(f *fault, m *machine) error {
		f.say("%s", m.Name)
		return withRules(traffic(m, match), verdict, func() error { return f.endurePartial(f.writers) })
	}
}

func (f *fault) slowSyncs(m *machine) error {
	delay := f.upTo(longestSync)
	f.say("%s needs %v", m.Name, delay)
	return withSlowDisks(delay, []*machine{m}, f.endureSlowness)
}

func (f *fault) slowSyncsOfAll() error {
	delay := f.upTo(longestSync)
	f.say("each needs %v", delay)
	return withSlowDisks(delay, f.named(f.Servers), f.endureSlowness)
}

// noFenceRoute requires a whole recovery, with the power-on, before the route returns.
func (f *fault) noFenceRoute(master *machine) error {
	m, symptom := f.anyNode(master), routeRefused
	if f.coin() {
		symptom = routeSilent
	}
	f.say("%s dies, and the agent on the master %s gets %q", m.Name, master.Name, symptom)
	f.harmless, f.extraTime = true, lostAgentTime
	if err := master.writeFile(routeFile, symptom); err != nil {
		return err
	}
	f.violated(inOrder(
		func() error { return f.untilFenced(m, func() error { return m.crash(false) }) },
		func() error { return f.awaitRecovery(f.ctx) },
	))
	if err := master.withFile(routeFile, os.RemoveAll); err != nil {
		return err
	}
	// As the manual says after such a repair. The warning would otherwise stay until the next rehearsal, in ten minutes.
	_, err := f.tool(f.ctx, "fence", "rehearse")
	f.violated(err)
	return nil
}

// stopEachServer tests the status of a cluster that has no other fault, so it must allow all stops.
func (f *fault) stopEachServer() error {
	if err := f.await(f.ctx, recoveryLimit, "a spare server", f.checkSpare); err != nil {
		return err
	}
	stopped, err := f.stopSpares(recoveryLimit)
	if err == nil && stopped < len(f.Servers) {
		return errors.New("the status of a healthy cluster does not say that a lock server may fail")
	}
	return err
}
