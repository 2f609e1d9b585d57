package localcluster

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
)

const (
	// A cluster has all addresses 127.N.x.y for one N from firstRange to 254.
	firstRange = 128
	ranges     = 255 - firstRange
	// Its ports are below those that Linux gives to outgoing connections, so a restarted server finds them free.
	firstPort = 20000
	ports     = 12000
	// hostsPerBlock is how many machines share the third number of their addresses.
	hostsPerBlock = 250
)

// network is the addresses of one cluster. All its servers use the same ports.
type network struct {
	prefix           string // the first two numbers of every address
	core, raft, http int
	// claim is an abstract Unix socket that is named after prefix. It keeps other clusters out of the range, and
	// vanishes with this process.
	claim net.Listener
}

// reserveNetwork finds a range of loopback addresses that no other cluster uses, and free ports in it.
func reserveNetwork() (*network, error) {
	var err error
	for _, i := range rand.Perm(ranges) {
		n := &network{prefix: fmt.Sprint("127.", firstRange+i)}
		if n.claim, err = net.Listen("unix", "@lock_gulmd/localcluster/"+n.prefix); err != nil {
			continue
		}
		n.core = firstPort + rand.IntN(ports)
		n.raft, n.http = n.core+1, n.core+2
		if err = n.checkPorts(); err == nil {
			return n, nil
		}
		n.release()
	}
	return nil, fmt.Errorf("no free range of loopback addresses: %w", err)
}

// checkPorts tries one address: in a reserved range only a listener on all addresses can be in the way.
func (n *network) checkPorts() error {
	for _, port := range []int{n.core, n.raft, n.http} {
		l, err := net.Listen("tcp", hostPort(n.ip(0), port))
		if err != nil {
			return err
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// ip returns the address of the machine with index i.
func (n *network) ip(i int) string {
	return fmt.Sprintf("%s.%d.%d", n.prefix, i/hostsPerBlock, i%hostsPerBlock+1)
}

func (n *network) release() { _ = n.claim.Close() } // fails only if it is closed already

func hostPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }
