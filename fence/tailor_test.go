//go:build e2e

package fence

import (
	"io"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// withParams returns the start of an agent whose metadata has the given parameters and actions.
func withParams(params string, actions ...string) string {
	return `in=$(cat); action=$(echo "$in" | sed -n 's/^action=//p')
[ "$action" = metadata ] && exec echo '<resource-agent><parameters>` + params + `</parameters><actions><action name="` +
		strings.Join(actions, `"/><action name="`) + `"/></actions></resource-agent>'
`
}

func TestInput_FollowsMetadata(t *testing.T) {
	t.Parallel()
	const alike = `<parameter name="action"/><parameter name="port"/><parameter name="plug"/>`
	const today = `<parameter name="action"/><parameter name="port" deprecated="1"/><parameter name="plug"/>` +
		`<parameter name="ssl_insecure"><content type="boolean"/></parameter>` +
		`<parameter name="lanplus"><content type="boolean" default="1"/></parameter>` +
		`<parameter name="cipher"><content type="string"/></parameter>`
	for name, tt := range map[string]struct {
		params string
		set    []string
		want   string
	}{
		"older name":         {today, []string{"port", "2"}, "action=off plug=2"},
		"both names":         {today, []string{"port", "2", "plug", "2"}, "action=off plug=2"},
		"older agent":        {`<parameter name="option"/><parameter name="ipaddr"/>`, []string{"ip", "pdu"}, "option=off ipaddr=pdu"},
		"alike, older set":   {alike, []string{"port", "2"}, "action=off port=2"},
		"alike, newer set":   {alike, []string{"plug", "2"}, "action=off plug=2"},
		"not listed":         {today, []string{"ip", "pdu"}, "action=off ip=pdu ipaddr=pdu"},
		"false":              {today, []string{"ssl-insecure", " False"}, "action=off"},
		"true":               {today, []string{"ssl_insecure", "yes"}, "action=off ssl_insecure=yes"},
		"false, default on":  {today, []string{"lanplus", "no"}, "action=off lanplus=0"},
		"zero of a string":   {today, []string{"cipher", "0"}, "action=off cipher=0"},
		"unsafe, not listed": {today, []string{"missing_as_off", "false", "debug_file", "0", "method", `"cycle"`}, "action=off"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.agent("fence_x", withParams(tt.params, "off")+`echo $in >$dir/in`)
			if err := b.fence(t.Context(), method("power", step("x", "fence_x", tt.set...))); err != nil {
				t.Fatal(err)
			}
			if got, want := b.read("in"), tt.want+" nodename=n1\n"; got != want {
				t.Errorf("agent received %q, want %q", got, want)
			}
		})
	}
}

// TestInput_RealAgent: fence_ipmilan runs a script in place of ipmitool, which shows how it has read its input.
func TestInput_RealAgent(t *testing.T) {
	t.Parallel()
	for agent, lanplus := range map[string]string{"fence_ipmilan": "true", "fence_ilo4": "false"} {
		b := newBench(t)
		b.agent("ipmitool", `echo "$*" >$dir/args; echo Chassis Power is on`)
		s := step("bmc", proctest.Need(t, "/usr/sbin/"+agent), "ipaddr", "127.0.0.1", "lanplus", lanplus,
			"ipmitool_path", b.dir+"/ipmitool", "use_sudo", "false", "sudo_path", "/bin/false")
		if x := b.rehearse(Plan{}, s); x.Power != PowerOn {
			t.Fatalf("%s: %+v", agent, x)
		}
		if args := b.read("args"); strings.Contains(args, "-I lanplus") != (lanplus == "true") {
			t.Errorf("%s with lanplus = %s ran ipmitool %s", agent, lanplus, args)
		}
		if strings.Contains(b.log.String(), "option=status") {
			t.Errorf("%s complains of its input:\n%s", agent, b.log)
		}
	}
}

func TestMetadata_StaysOn(t *testing.T) {
	ssl := MetadataParam{Name: "ssl", Option: "ssl", Type: "boolean", Default: "1"}
	m := Metadata{Params: []MetadataParam{ssl, {Name: "lanplus", Option: "lanplus", Default: "1"}, {Name: "ssh", Option: "ssh"}}}
	if !m.StaysOn("ssl", "no") || m.StaysOn("ssl", "yes") || m.StaysOn("lanplus", "no") || m.StaysOn("ssh", "no") {
		t.Error("only a false ssl is ignored")
	}
	if m.Params = append(m.Params, MetadataParam{Name: "disable_ssl"}); m.StaysOn("ssl", "no") {
		t.Error("fence_zvmip reads the value")
	}
}

func TestLimit_CoversTheAgentsOwnTimeouts(t *testing.T) {
	t.Parallel()
	slow := Metadata{Params: []MetadataParam{{Name: "power_timeout", Default: "150"}, {Name: "login_timeout", Default: "5"}, {Name: "disable_timeout", Default: "1"}}}
	for name, tt := range map[string]struct {
		step Step
		m    Metadata
		want time.Duration
	}{
		"no metadata":    {Step{Timeout: time.Minute}, Metadata{}, time.Minute},
		"default":        {Step{Timeout: time.Minute}, slow, 165 * time.Second},
		"shortened":      {Step{Timeout: time.Minute, Params: []Param{{Key: "power-timeout", Value: "20"}}}, slow, time.Minute},
		"written":        {Step{Timeout: time.Minute, Params: []Param{{Key: "shell_timeout", Value: "90"}}}, Metadata{}, 100 * time.Second},
		"huge":           {Step{Timeout: time.Minute, Params: []Param{{Key: "power_timeout", Value: "1e30"}}}, slow, time.Hour},
		"fixed":          {Step{Timeout: time.Minute, FixedTimeout: true}, slow, time.Minute},
		"set to be less": {Step{Timeout: time.Second}, slow, time.Second},
	} {
		if got := tt.step.Limit(tt.m); got != tt.want {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}

	b := newBench(t)
	b.agent("fence_x", withParams(`<parameter name="power_timeout"><content default="150"/></parameter>`, "off")+"exit 0")
	s := step("x", "fence_x")
	s.Timeout = time.Minute
	if err := b.fence(t.Context(), method("power", s)); err != nil || !strings.Contains(b.log.String(), "action=off limit=2m40s") {
		t.Errorf("%v\n%s", err, b.log)
	}
	// A new master waits that long for an agent of the former one.
	if got := b.runner.Refine(Plan{Methods: []Method{method("power", s)}}).Methods[0].Steps[0].Timeout; got != 160*time.Second {
		t.Errorf("the refined plan has the timeout %v", got)
	}
}

func TestProxyEnv_ReachesAgentsWithoutShowingThePassword(t *testing.T) {
	t.Setenv("https_proxy", "http://me:s3cr%40t-word@127.0.0.1:3128")
	t.Setenv("NO_PROXY", "bmc")
	t.Setenv("FENCE_TEST_LEAK", "1")
	b := newBench(t)
	b.runner.Env = ProxyEnv()
	b.agent("fence_x", noStatus+`echo "$https_proxy $NO_PROXY$FENCE_TEST_LEAK" | tee $dir/env; echo 'as s3cr@t-word'`)
	if err := b.fence(t.Context(), method("power", step("x", "fence_x"))); err != nil {
		t.Fatal(err)
	}
	if got := b.read("env"); got != "http://me:s3cr%40t-word@127.0.0.1:3128 bmc\n" || strings.Contains(b.log.String(), "s3cr") {
		t.Errorf("environment %q, log:\n%s", got, b.log)
	}
}

func TestProxyEnv_TokenIsASecret(t *testing.T) {
	r := &Runner{Env: []string{"http_proxy=http://t0ken-one@proxy", "https_proxy=t0ken-two:@proxy", "no_proxy=bmc"}}
	got := r.redactor(job{}).redact(strings.Join(r.Env, " "))
	if strings.Contains(got, "t0ken") || !strings.Contains(got, "@proxy no_proxy=bmc") {
		t.Errorf("redacted: %q", got)
	}
	if names := strings.Join(r.EnvNames(), " "); names != "http_proxy https_proxy no_proxy" {
		t.Errorf("names: %q", names)
	}
}

func TestCapped_BoundsACopy(t *testing.T) {
	c := &capped{limit: 4}
	if _, err := io.Copy(c, io.LimitReader(strings.NewReader("12345678"), 8)); err != nil || string(c.Bytes()) != "1234" {
		t.Errorf("kept %q, %v", c.Bytes(), err)
	}
}
