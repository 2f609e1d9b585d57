package gulmtest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

var (
	// times finds the settings by which nodes and servers judge each other.
	times = regexp.MustCompile(`heartbeat_rate = [0-9.]+ allowed_misses = [0-9]+`)
	// device finds the fence device, with its password if it has one.
	device = regexp.MustCompile(`agent = "fence_sim"( passwd = "[^"]*")?`)
)

// errNoMaster is returned for calls while there is no master.
var errNoMaster = errors.New("there is no master")

// callMaster lets an operator call the master.
func (x *Chaos) callMaster(call func(context.Context, gulmv1.AdminServiceClient) error) error {
	master := x.Cluster.Master()
	if master == "" {
		return errNoMaster
	}
	conn, err := grpc.NewClient("passthrough:///"+master+":"+corePort, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(x.Cluster.Net.Host("operator").Dialer()), grpc.WithDisableServiceConfig())
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return call(ctx, gulmv1.NewAdminServiceClient(conn))
}

// configure makes an edited version of the cluster's configuration the present one. It reports false
// if that was refused, or if its outcome is unknown.
func (x *Chaos) configure(edit func(ccs.Source) (ccs.Source, error)) bool {
	err := x.callMaster(func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		now, err := x.readConfiguration(ctx, admin)
		if err != nil {
			return err
		}
		files := now.GetFiles()
		next, err := edit(ccs.Source{Cluster: []byte(files.GetCluster()), Nodes: []byte(files.GetNodes()), Fence: []byte(files.GetFence())})
		if err != nil {
			return err
		}

		files = &gulmv1.ConfigurationFiles{Cluster: string(next.Cluster), Nodes: string(next.Nodes), Fence: string(next.Fence)}
		_, err = admin.Configure(ctx, &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Files: files, Operator: "chaos"})
		if err == nil {
			_, err = x.readConfiguration(ctx, admin)
		}
		return err
	})
	if err != nil {
		x.Cluster.opt.Log.Info("configuration not changed", "err", err)
	}
	return err == nil
}

// readConfiguration reads the cluster's configuration. Servers and nodes are started with it from now
// on, but with another password in their files.
func (x *Chaos) readConfiguration(ctx context.Context, admin gulmv1.AdminServiceClient) (*gulmv1.ConfigurationReply, error) {
	now, err := admin.Configuration(ctx, &gulmv1.ConfigurationRequest{})
	if err != nil {
		return nil, err
	}
	if version := now.GetVersion().GetVersion(); version > x.operator.version {
		x.operator.version = version
		f := now.GetFiles()
		fence := device.ReplaceAllString(f.GetFence(), `agent = "fence_sim"`)
		x.Cluster.UseFiles(ccs.Source{Cluster: []byte(f.GetCluster()), Nodes: []byte(f.GetNodes()), Fence: []byte(fence)})
	}
	return now, nil
}

// changeTimes gives the cluster another heartbeat rate while nodes are logged in.
func (x *Chaos) changeTimes() bool {
	wanted := fmt.Sprintf("heartbeat_rate = %d.0 allowed_misses = %d", 1+x.roll("rate", 3), 1+x.roll("misses", 3))
	return x.configure(func(s ccs.Source) (ccs.Source, error) {
		if string(times.Find(s.Cluster)) == wanted { // that would be no change
			wanted = "heartbeat_rate = 1.5 allowed_misses = 2"
		}
		s.Cluster = times.ReplaceAll(s.Cluster, []byte(wanted))
		return s, nil
	})
}

// changePassword gives the fence device another password.
func (x *Chaos) changePassword() bool {
	wanted := fmt.Sprintf(`agent = "fence_sim" passwd = "%d"`, x.roll("password", 1e9))
	return x.configure(func(s ccs.Source) (ccs.Source, error) {
		s.Fence = device.ReplaceAll(s.Fence, []byte(wanted))
		return s, nil
	})
}

// removeNode switches a node off that is to leave the configuration for a while. The servers refuse
// that until it is fenced and has left nothing.
func (x *Chaos) removeNode() bool {
	if x.operator.node != "" {
		x.followNode(true)
		return false
	}
	x.operator.node = x.anyNode()
	x.operator.keepOff(x.operator.node)
	x.Cluster.Node(x.operator.node).Kill()
	return true
}

// followNode removes the node that is to be removed, and adds it again later. soon: nothing is removed any
// more.
func (x *Chaos) followNode(soon bool) {
	name := x.operator.node
	_, configured := x.Cluster.Config.Node(name)
	switch {
	case name == "":
	case configured && (soon || x.operator.mayBoot(name)): // an attempt to add it has succeeded
		x.operator.node = ""
		x.operator.keepOff("")
	case configured:
		if x.configure(func(s ccs.Source) (ccs.Source, error) { return ccs.RemoveNode(s, name) }) {
			x.hit("node removed from the configuration")
		}

	case soon || x.roll("node returns", 3) == 0:
		node, _ := x.initial.Node(name)
		if x.configure(func(s ccs.Source) (ccs.Source, error) { return ccs.AddNode(s, *node) }) {
			x.hit("node added again")
		}
	}
	if _, configured := x.Cluster.Config.Node(name); !configured {
		x.operator.keepOff("") // its logins are refused
	}
}

func (x *Chaos) hit(what string) {
	x.Seed.Campaign.Sometimes.Hit(what)
	x.Cluster.opt.Log.Info("operator", "what", what)
}
