package main

import (
	"slices"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/diagnosis"
)

const certificateColumn = "CERT EXPIRY"

// withCertificates adds a column with the ends of certificates to a table, before its last one, if there are any. ends
// has one for each row after the heading.
func withCertificates(rows [][]string, ends []int64) [][]string {
	if !slices.ContainsFunc(ends, func(ms int64) bool { return ms != 0 }) {
		return rows
	}
	for i := range rows {
		cell := certificateColumn
		if i > 0 {
			cell = tool.Date(ends[i-1])
		}
		rows[i] = slices.Insert(rows[i], len(rows[i])-1, cell)
	}
	return rows
}

// ownCertificates returns the ends that no lock server reports: that of the newest CA, and that of an operator's certificate.
func ownCertificates(own *identity.Credentials) []diagnosis.CertificateEnd {
	if own == nil {
		return nil
	}
	ca := diagnosis.CertificateEnd{ID: diagnosis.CAName}
	for _, cert := range own.CAs {
		ca.EndsMs = max(ca.EndsMs, cert.NotAfter.UnixMilli())
	}
	if own.ID.Role == identity.Server || own.ID.Role == identity.Node {
		return []diagnosis.CertificateEnd{ca}
	}
	return []diagnosis.CertificateEnd{ca, {ID: own.ID.String(), EndsMs: own.Pair.Leaf.NotAfter.UnixMilli()}}
}
