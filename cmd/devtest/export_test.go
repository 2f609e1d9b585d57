//go:build e2e

package devtest

// Master returns the name of the master, which an application behind the node daemon does not learn.
func (c *Cluster) Master() string {
	c.t.Helper()
	name, err := c.cluster.Master(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return name
}
