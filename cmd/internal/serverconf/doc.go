// Package serverconf has the settings of lock_gulmd, for the daemon and for programs that fence as it does. It does not
// link the server, so the defaults and checks that depend on that are in package lockserver.
//
// # Secrets
//
// This part finds the passwords and keys on a machine that users other than root and the lock server's can access,
// and restricts them. The group gulm grants the use of locks, so it must grant nothing else.
//
// The daemons' --check, "gulm_tool join" and the packages all use it, and so agree on what is secret.
package serverconf
