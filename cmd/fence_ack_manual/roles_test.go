package main

import (
	"crypto/tls"
	"strings"
	"testing"

	"google.golang.org/grpc/credentials"

	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

func TestOnlyAnAdminIsAsked(t *testing.T) {
	ca := testbed.NewCA(t)
	c := tooltest.Start(t, 1, func(name string) credentials.TransportCredentials {
		return credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{ca.Issue("gulm://farm7/server/" + name)}, MinVersion: tls.VersionTLS13})
	})
	c.Expire("fs01")
	runAs := func(who string) tooltest.Result {
		files := testbed.TempFiles(t)
		testbed.WriteCertificate(t, files, ca.Issue("gulm://farm7/"+who), ca)
		return run(c, "fs01\n", "fs01", "--tls-cert", files.Cert, "--tls-key", files.Key, "--tls-ca", files.CA)
	}

	for _, who := range []string{"node/fs02", "server/lk1", "observer/eve"} {
		r := runAs(who)
		want := "the certificate " + who + " does not allow the operation AcknowledgeFence what to do: use a certificate"
		if r.Code != gulmerr.ExitRefused || strings.Contains(r.Stdout, "confirm") || !strings.Contains(strings.Join(strings.Fields(r.Stderr), " "), want) {
			t.Errorf("%s: %+v", who, r)
		}
	}
	if r := runAs("admin/ann"); r.Code != 0 || !strings.Contains(r.Stdout, "Type the node's name") {
		t.Errorf("admin: %+v", r)
	}
}
