package ccs

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"lock_gulmd/proto/names"
)

// Setting is one value on which all servers must agree.
type Setting struct {
	// Key is a path such as "cluster/lock_gulm/heartbeat_rate".
	Key string
	// Value is as in the files; a secret is shown as "secret:" and a short hash. See IsSecret.
	Value string
}

// secretMark begins the Value of a secret.
const secretMark = "secret:"

// secretValue returns the Value of a secret with a hash.
func secretValue(hash string) string { return secretMark + hash[:4] }

// IsSecret reports whether Value has the form of a secret's hash.
func (s Setting) IsSecret() bool { return strings.HasPrefix(s.Value, secretMark) }

// Digest is the SHA-256, in hexadecimal, of everything that must be the same
// on all servers: what [Config.Settings] lists, with defaults filled in.
// Comments, white space, the order of nodes, devices and parameters, and the way a
// secret is given do not count. All secrets go into it as one salted slow hash.
func (c *Config) Digest() string {
	c.agreed.digestOnce.Do(func() {
		var text, secrets strings.Builder
		for _, v := range c.values() {
			if v.secret {
				fmt.Fprintf(&secrets, "%s\n", names.Quote(v.text))
				v.text = "secret"
			}
			fmt.Fprintf(&text, "%s=%t %s\n", names.Quote(v.key), v.secret, names.Quote(v.text))
		}
		if secrets.Len() > 0 {
			text.WriteString(c.slowHash(secrets.String()))
		}
		sum := sha256.Sum256([]byte(text.String()))
		c.agreed.digest = hex.EncodeToString(sum[:])
	})
	return c.agreed.digest
}

// Settings lists everything that must be the same on all servers. Secrets appear
// as "secret:" and 16 bits of a salted slow hash: enough to see that two differ,
// not enough to guess one. The first call takes about a millisecond for each secret.
func (c *Config) Settings() []Setting {
	c.agreed.settingsOnce.Do(func() {
		hashes := map[string]string{}
		for _, v := range c.values() {
			if v.secret {
				hash, ok := hashes[v.text]
				if !ok {
					hash = secretValue(c.slowHash(v.text))
					hashes[v.text] = hash
				}
				v.text = hash
			}
			c.agreed.settings = append(c.agreed.settings, Setting{Key: v.key, Value: v.text})
		}
	})
	return slices.Clone(c.agreed.settings)
}

// Difference is a key that two servers have with different values.
type Difference struct{ Key, A, B string }

// String returns the key and both values.
func (d Difference) String() string { return fmt.Sprintf("%s: %s against %s", d.Key, d.A, d.B) }

// Diff compares the settings of two servers, and returns the differences sorted by their keys.
func Diff(a, b []Setting) []Difference {
	const missing = "not set"
	values := map[string][2]string{}
	for _, s := range a {
		values[s.Key] = [2]string{s.Value, missing}
	}
	for _, s := range b {
		pair, ok := values[s.Key]
		if !ok {
			pair[0] = missing
		}
		pair[1] = s.Value
		values[s.Key] = pair
	}

	var all []Difference
	for key, pair := range values {
		if pair[0] != pair[1] {
			all = append(all, Difference{key, pair[0], pair[1]})
		}
	}
	slices.SortFunc(all, func(x, y Difference) int { return strings.Compare(x.Key, y.Key) })
	return all
}

// agreement has what servers compare. It is computed when it is asked for, since hashing
// thousands of secrets slowly takes seconds.
type agreement struct {
	digestOnce, settingsOnce sync.Once
	digest                   string
	settings                 []Setting
}

// setValue is the value of a setting, as in the files. A secret is in clear.
type setValue struct {
	key, text string
	secret    bool
}

// valueList collects the values of a configuration.
type valueList []setValue

// values returns everything that must be the same on all servers, in a fixed order.
func (c *Config) values() []setValue {
	a := &valueList{}
	a.add("cluster/name", quote(c.Name))
	c.addLockSettings(a)

	if len(c.Unfenced) > 0 {
		a.add("nodes/unfenced", namesValue(c.Unfenced).String())
	}
	nodes := slices.Clone(c.Nodes)
	slices.SortFunc(nodes, func(x, y Node) int { return strings.Compare(x.Name, y.Name) })
	for i := range nodes {
		c.addNode(a, &nodes[i])
	}

	devices := slices.Clone(c.Devices)
	slices.SortFunc(devices, func(x, y Device) int { return strings.Compare(x.Name, y.Name) })
	for _, d := range devices {
		path := "fence_devices/" + d.Name
		a.add(path+"/agent", quote(d.Agent))
		a.add(path+"/timeout", secondsValue(d.Timeout).text)
		a.add(path+"/proves", quote(d.proves))
		a.addParams(path, d.Params)
	}

	return *a
}

func (c *Config) addLockSettings(a *valueList) {
	const path = "cluster/lock_gulm/"
	a.add(path+"servers", namesValue(c.Lock.Servers).String())
	a.add(path+"durability", quote(c.Lock.Durability))
	if c.Lock.FenceCommand != "" {
		a.add(path+commandKey, quote(c.Lock.FenceCommand))
	}

	// Older servers have the same files and do not know newer settings, so these count only if
	// they are set.
	defaults := defaultLockGulm()
	for _, s := range lockSettings {
		if text := s.value(&c.Lock).text; s.since <= 1 || text != s.value(&defaults).text {
			a.add(path+s.key, text)
		}
	}
	for _, s := range switchSettings {
		if on := *s.to(&c.Lock); s.since <= 1 || on != s.def {
			a.add(path+s.key, quote(s.word(on)))
		}
	}
}

func (c *Config) addNode(a *valueList, n *Node) {
	path := "nodes/" + n.Name
	a.add(path+"/address", quote(n.Address()))
	for _, face := range n.Interfaces {
		a.add(path+"/ip_interfaces/"+face.Name, quote(face.Addr.String()))
	}

	if n.ID != 0 {
		a.add(path+"/nodeid", strconv.Itoa(n.ID))
	}
	if c.IsServer(n.Name) {
		core, raft := c.ports(n)
		a.add(path+"/core_port", strconv.Itoa(core))
		a.add(path+"/raft_port", strconv.Itoa(raft))
	}

	for i, m := range n.Methods {
		for j, use := range m.Uses {
			step := fmt.Sprintf("%s/fence/%d:%s/%d", path, i+1, m.Name, j+1)
			a.add(step, use.Device)
			if use.Timeout != 0 {
				a.add(step+"/timeout", secondsValue(use.Timeout).text)
			}
			a.addParams(step, use.Params)
		}
	}
}

// add adds a setting that is no secret.
func (a *valueList) add(key, text string) { *a = append(*a, setValue{key: key, text: text}) }

// addParams adds the parameters of one device or use. Their order does not count.
func (a *valueList) addParams(path string, params []Param) {
	params = slices.Clone(params)
	slices.SortFunc(params, func(x, y Param) int { return strings.Compare(x.Key, y.Key) })
	for _, p := range params {
		key := path + "/" + p.Key
		if !p.Hidden {
			a.add(key, quote(p.Value))
			continue
		}
		*a = append(*a, setValue{key: key, text: p.Secret.Reveal(), secret: true})
	}
}

// slowHash derives a salted hash of secrets, slowly enough to make guessing through a word
// list expensive.
func (c *Config) slowHash(secret string) string {
	const rounds = 4096
	salt := []byte("lock_gulmd cluster configuration: " + c.Name)
	key, err := pbkdf2.Key(sha256.New, secret, salt, rounds, sha256.Size)
	if err != nil {
		panic("ccs: hashing a secret: " + err.Error())
	}
	return hex.EncodeToString(key)
}
