package ccs

import (
	"regexp"
	"slices"
	"strings"

	"lock_gulmd/proto/host"
)

// credentialKeys are the parameters of agents that name a file with credentials, beside KEY_file for a secret KEY.
var credentialKeys = []string{"identity_file", "key_file", "cookie_file", "kubeconfig", "openrc", "serviceaccount", "tlskey"}

// sshIdentity finds a private key in the parameter ssh_options.
var sshIdentity = regexp.MustCompile(`(?i:(?:^|\s)-i\s*|IdentityFile[=\s]+)(/[^\s"']+)`)

// HasSecrets reports whether a text sets a secret that is not sealed, as KEY = VALUE. The text need not be valid, and
// comments count, so this also works for backup copies, cluster.conf and environment files.
func HasSecrets(text []byte) bool {
	return slices.ContainsFunc(commentSetting.FindAllSubmatch(host.DecodeText(text), -1), func(setting [][]byte) bool {
		value := strings.Trim(string(setting[2]), `"'`)
		return value != "" && !isSealed(value) && (isSecretKey(string(setting[1])) || hasPassword(value))
	})
}

// SecretSources returns what the text of nodes.ccs or fence.ccs names as sources of secrets: the paths of files as they are
// written, and the command lines of password scripts. The text need not be valid.
func SecretSources(text []byte) (files, commands []string) {
	var visit func(s *section)
	visit = func(s *section) {
		for _, it := range s.items {
			key, value := foldKey(it.key), it.val.text
			base, isScript := strings.CutSuffix(key, "_script")
			switch {
			case it.sec != nil:
				visit(it.sec)
			case value == "":
			case isScript && isSecretKey(base):
				commands = append(commands, value)
			case secretFileKey(key) != "" || slices.Contains(credentialKeys, key):
				files = append(files, value)
			case key == "ssh_options":
				for _, option := range sshIdentity.FindAllStringSubmatch(value, -1) {
					files = append(files, option[1])
				}
			}
		}
	}
	root, _ := parseFile(FenceFile, host.DecodeText(text))
	visit(root)
	return files, commands
}
