// Package identity reads the certificates that lock servers, nodes and operators identify themselves
// with: their names, the files that hold them, and the authorities (CAs) and revocation lists that decide
// whether they are believed. Each process reads three PEM files: its certificate, its key, and the CA
// file, which has the CAs of the cluster and their revocation lists.
//
// authority.go issues and revokes the certificates of one cluster. An Authority is the content of two
// PEM files: that of the CAs and revocation lists, which every machine reads, and that of their keys.
package identity
