package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/tool"
)

// Crowd is what many idle sessions cost.
type Crowd struct {
	Sessions int `json:"sessions"`
	// LoginSeconds is how long it took to log them all in.
	LoginSeconds float64 `json:"login_seconds"`
	// Without and With are the parts of a core that the master used before and with them, in percent;
	// absent for servers that this program did not start.
	Without *float64 `json:"master_percent_without,omitempty"`
	With    *float64 `json:"master_percent_with,omitempty"`
	// Pair is the median time of a pair in another session meanwhile, in milliseconds.
	Pair float64 `json:"pair_p50_ms"`
}

// measureCrowd logs idle sessions in and measures for some time. servers is nil if others have started them.
func measureCrowd(ctx context.Context, service *gulm, servers *localServers, count int, length time.Duration) (c *Crowd, err error) {
	c = &Crowd{Sessions: count}
	if servers != nil {
		if c.Without, err = masterPercent(ctx, servers, length); err != nil {
			return nil, err
		}
	}
	began := time.Now()
	crowd, err := open(ctx, service, count)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, crowd.close(ctx)) }()
	c.LoginSeconds = time.Since(began).Seconds()
	if servers != nil {
		if c.With, err = masterPercent(ctx, servers, length); err != nil {
			return nil, err
		}
	}
	m, err := crowd.run(ctx, Load{Callers: 1}, length)
	if err != nil {
		return nil, err
	}
	c.Pair = milliseconds(m.times.quantile(0.5))
	return c, nil
}

// masterPercent returns which part of a core the master uses for some time.
func masterPercent(ctx context.Context, servers *localServers, length time.Duration) (*float64, error) {
	master, err := servers.Master(ctx)
	if err != nil {
		return nil, err
	}
	percents, err := measureIdle(ctx, []cpuClock{servers.Process(master).CPU}, 1, length)
	if err != nil {
		return nil, err
	}
	return &percents[0][0], nil
}

// Held is what many held locks cost.
type Held struct {
	Locks int `json:"locks"`
	// PerSecond is how fast they were taken.
	PerSecond float64 `json:"locks_per_second"`
	// Megabytes is the memory of each server, RestartSeconds the time until a lock was granted after all servers had
	// been killed and started; both are absent for servers that this program did not start.
	Megabytes      []float64 `json:"server_megabytes,omitempty"`
	RestartSeconds *float64  `json:"restart_seconds,omitempty"`
}

// heldCallers take the locks, in heldSessions.
const heldCallers, heldSessions = 1500, 3

// measureHeld takes so many exclusive locks, and restarts all servers unless others have started them.
func measureHeld(ctx context.Context, service *gulm, servers *localServers, count int) (h *Held, err error) {
	all, err := open(ctx, service, heldSessions)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, all.close(ctx)) }()

	began := time.Now()
	err = parallel(count, min(heldCallers, count), func(i int) error {
		_, err := all.all[i%len(all.all)].(*gulmSession).space.Lock(ctx, fmt.Sprintf("held/%d", i), client.EX)
		return err
	})
	if err != nil {
		return nil, err
	}
	h = &Held{Locks: count, PerSecond: float64(count) / time.Since(began).Seconds()}
	if servers == nil {
		return h, nil
	}

	for _, name := range servers.Servers {
		memory, err := servers.Memory(name)
		if err != nil {
			return nil, err
		}
		h.Megabytes = append(h.Megabytes, float64(memory)/1e6)
	}
	for _, name := range servers.Servers {
		if err := servers.Fail(ctx, name, Kill); err != nil {
			return nil, err
		}
	}
	began = time.Now()
	for _, name := range servers.Servers {
		if err := servers.Restart(name); err != nil {
			return nil, err
		}
	}
	if err := all.all[0].Pair(ctx, "after the restart", false); err != nil {
		return nil, err
	}
	seconds := time.Since(began).Seconds()
	h.RestartSeconds = &seconds
	return h, nil
}

// print prints one line for each figure.
func (c *Crowd) print(w io.Writer) error {
	rows := [][]string{
		{"idle sessions", thousands(float64(c.Sessions))},
		{"time to log them in", inUnits(c.LoginSeconds * 1000)},
		{"lock/unlock latency", inUnits(c.Pair)},
	}
	if c.With != nil {
		rows = append(rows, []string{"master without them", digits(*c.Without) + " % of a core"}, []string{"master with them", digits(*c.With) + " % of a core"})
	}
	return tool.Table(w, "", rows)
}

// print prints one line for each figure.
func (h *Held) print(w io.Writer) error {
	rows := [][]string{{"held locks", thousands(float64(h.Locks))}, {"taken", thousands(h.PerSecond) + " a second"}}
	for i, m := range h.Megabytes {
		rows = append(rows, []string{fmt.Sprintf("memory of server %d", i+1), digits(m) + " MB"})
	}
	if h.RestartSeconds != nil {
		rows = append(rows, []string{"restart of all servers", inUnits(*h.RestartSeconds * 1000)})
	}
	return tool.Table(w, "", rows)
}
