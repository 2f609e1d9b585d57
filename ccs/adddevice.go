package ccs

import (
	"fmt"
	"strings"
)

// AddDevice adds a fence device with its agent and parameters at the end of fence.ccs, as [AddNode] adds a node.
// Passwords are written from [Param.Value].
func AddDevice(src Source, d Device) (Source, error) {
	e, err := newEditor(src)
	if err != nil {
		return src, err
	}
	if d.Name == "" || len(d.Name) > maxFenceName || strings.ContainsFunc(d.Name, badNameRune) {
		return src, fmt.Errorf(`%q cannot be the name of a fence device: use 1 to %d letters, digits, "_", "-" and "."`, d.Name, maxFenceName)
	}
	if _, exists := e.cfg.Device(d.Name); exists {
		return src, fmt.Errorf("there is a fence device %s already", d.Name)
	}
	root := &section{}
	s := root.add(d.Name)
	s.set("agent", stringValue(d.Agent))
	fillParams(s, d.Timeout, d.Params)
	e.appendItems(FenceFile, root)
	return e.result(), nil
}

// IsSecret reports whether a parameter of a fence agent is treated as a password, by its key or its value.
func IsSecret(key, value string) bool { return isSecretKey(key) || hasPassword(value) }

// SecretOfFile returns the parameter whose value is in the file that key names: "passwd" for "passwd_file". It
// returns "" for other keys, and for one that the agent reads itself. agent is empty if it is not known.
func SecretOfFile(agent, key string) string {
	if foldKey(key) == ownFile[agentName(agent)] {
		return ""
	}
	return secretFileKey(key)
}

// SameHost reports whether two host names mean the same host, as in [Config.NodeOf].
func SameHost(a, b string) bool { return sameHost(a, b) }
