package fence

import (
	"cmp"
	"net/url"
	"os"
	"strings"
)

// ProxyEnv returns the proxy variables of this process, for Runner.Env. Agents for the API of a
// cloud have no other setting for a proxy.
func ProxyEnv() []string {
	var env []string
	for _, lower := range []string{"http_proxy", "https_proxy", "all_proxy", "no_proxy"} {
		for _, name := range []string{lower, strings.ToUpper(lower)} {
			if value := os.Getenv(name); value != "" {
				env = append(env, name+"="+value)
			}
		}
	}
	return env
}

// EnvNames returns the names of the variables in Runner.Env, which unlike their values may be logged.
func (r *Runner) EnvNames() []string {
	var names []string
	for _, variable := range r.Env {
		name, _, _ := strings.Cut(variable, "=")
		names = append(names, name)
	}
	return names
}

// envSecrets returns the passwords in the URLs of Runner.Env, as written and decoded. A user without a
// password is a token.
func (r *Runner) envSecrets() []Param {
	var secrets []Param
	for _, variable := range r.Env {
		name, value, _ := strings.Cut(variable, "=")
		if _, rest, ok := strings.Cut(value, "://"); ok {
			value = rest
		}
		user, password, _ := strings.Cut(value[:max(0, strings.LastIndexByte(value, '@'))], ":")
		if password = cmp.Or(password, user); password == "" {
			continue
		}
		secrets = append(secrets, Param{Key: name, Value: password, Secret: true})
		if decoded, err := url.PathUnescape(password); err == nil && decoded != password {
			secrets = append(secrets, Param{Key: name, Value: decoded, Secret: true})
		}
	}
	return secrets
}
