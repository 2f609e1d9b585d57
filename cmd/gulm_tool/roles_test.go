//go:build e2e

package main

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/credentials"

	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func TestOnlyAnAdminIsAskedToConfirm(t *testing.T) {
	ca := testbed.NewCA(t)
	c := tooltest.Start(t, 1, func(name string) credentials.TransportCredentials {
		return serverCredentials(ca, "gulm://farm7/server/"+name)
	})
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Status.Breaker = &gulmv1.Breaker{Paused: true, Reason: "maintenance", MissingNodes: []string{"fs02"}}
		s.Upgrade = &gulmv1.UpgradeReply{Level: 1, NextLevel: 2, NextVersion: "v1.3.0"}
	})
	runAs := func(who string, args []string) tooltest.Result {
		files := testbed.TempFiles(t)
		testbed.WriteCertificate(t, files, ca.Issue("gulm://farm7/"+who), ca)
		return typing(c, "no\n", slices.Concat(args, []string{"--tls-cert", files.Cert, "--tls-key", files.Key, "--tls-ca", files.CA})...)
	}

	for operation, args := range map[string][]string{
		"ForceExpire":   {"expire", "fs01", "--reason", "hangs"},
		"ResumeFencing": {"fence", "resume"},
		"FinishUpgrade": {"upgrade", "finish"},
	} {
		r := runAs("node/fs02", args)
		if r.Code != gulmerr.ExitRefused || r.Stdout != "" || !strings.Contains(flat(r.Stderr), "node/fs02 does not allow the operation "+operation) {
			t.Errorf("%s by a node: %+v", operation, r)
		}
		if r := runAs("admin/ann", args); !strings.Contains(r.Stdout, "Type ") {
			t.Errorf("%s by an admin: %+v", operation, r)
		}
	}
}
