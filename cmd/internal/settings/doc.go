// Package settings reads the settings of a daemon from flags, environment variables and a TOML file, in this order of
// precedence, and collects what is wrong with them. Viper chooses among those and the default. go-toml reads the file for it, since
// viper accepts unknown keys and knows no line numbers.
//
// A value that cannot be decoded is [Fatal], and nothing is used in its place. Package service has the rule for a restart.
//
// duration.go parses the durations that users write in flags and settings.
//
// # Known servers
//
// This part keeps the lock servers' addresses in the node daemon's state directory, for the next boot.
//
// Only child processes touch that directory. A thread that waits for a frozen file system cannot be killed, so it would keep
// the daemon from being restarted, and the machine would be fenced.
package settings
