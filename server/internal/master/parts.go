package master

import (
	"context"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// parts gives the parts of a term what they need of the Config: it implements tenure.Source, logloss.Logs and voters.List.
type parts struct{ cfg *Config }

func (p parts) View(read func(*state.State)) { p.cfg.Machine.View(read) }
func (p parts) Cluster() *ccs.Config         { return p.cfg.Cluster() }
func (p parts) Servers() replica.Status      { return p.cfg.Replica.Status() }

func (p parts) ShownLog(server string) (replica.LogEnd, bool) { return p.cfg.Replica.ShownLog(server) }

func (p parts) HasMajority(former []string) bool { return p.cfg.Replica.HasMajority(former) }

func (p parts) ShowDisk(server string) (replica.ShownDisk, error) {
	return p.cfg.Replica.ShowDisk(server)
}

func (p parts) Feed(ctx context.Context, server string) error { return p.cfg.Replica.Feed(ctx, server) }

func (p parts) Add(ctx context.Context, server string) error { return p.cfg.Replica.Add(ctx, server) }

func (p parts) Remove(ctx context.Context, server string) error {
	return p.cfg.Replica.Remove(ctx, server)
}
func (p parts) Dismiss(server string) error { return p.cfg.Replica.Dismiss(server) }
