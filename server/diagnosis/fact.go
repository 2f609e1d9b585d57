package diagnosis

import (
	"cmp"
	"fmt"
	"math/bits"
	"regexp"
	"strconv"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// Fact is what a lock server has found. It has no words: those are the detail of its kind's rule, and its Cause.
// A kind sets only the fields that these name.
type Fact struct {
	Kind  Kind
	Cause Cause
	// Node, Lockspace, Server, Age, Step and StepServer are as in gulmv1.Wait.
	Node, Lockspace, Server string
	Age                     time.Duration
	Step, StepServer        string
	// Names are the other machines that are involved.
	Names []string
	// Time is what is left of a wait, or a timeout.
	Time time.Duration
	// Count is what was counted, and Limit what it is compared with.
	Count, Limit        uint64
	Latency, MaxLatency time.Duration
	// Address is the one in use, and Configured the one that should be.
	Address, Configured string
	BootID, Operator    string
	// Unfenced: the node's leases take the place of its fence.
	Unfenced bool
	// Device is an outlet, a fence agent or an array, and Legs has a bit for each leg of that array.
	Device string
	Legs   uint64
	// Process has Lock, which Keepers keep. Token is set if that is a job which an operator can end.
	Process, Lock string
	Keepers       *gulmv1.Keepers
	Token         uint64
	// Report is what another program or part has said. It follows the sentence after a colon.
	Report string
}

var placeholder = regexp.MustCompile(`\{[^{}]+\}`)

// String returns the sentence of a fact.
func (f Fact) String() string {
	values := map[string]any{
		"{node}": f.Node, "{node_in_shell}": text.Operands(f.Node), "{server}": f.Server, "{step_server}": f.StepServer,
		"{lockspace}": text.EscapeLine(f.Lockspace), "{quoted_lockspace}": strconv.Quote(f.Lockspace), "{names}": strings.Join(f.Names, ", "),
		"{time}": f.Time.Round(time.Second), "{exact_time}": f.Time, "{latency}": LatencyText(f.Latency), "{max_latency}": LatencyText(f.MaxLatency),
		"{count}": f.Count, "{limit}": f.Limit, "{count_in_mib}": f.Count >> 20, "{limit_in_mib}": f.Limit >> 20,
		"{address}": cmp.Or(f.Address, "an unknown address"), "{configured}": f.Configured, "{boot_id}": f.BootID,
		"{operator}": cmp.Or(f.Operator, "the master itself"), "{fail}": HowToFail(f.Unfenced), "{device}": f.Device, "{legs}": nameLegs(f.Legs),
		"{process}": f.Process, "{lock}": strconv.Quote(f.Lock), "{keepers}": NameKeepers(f.Keepers),
	}
	said := placeholder.ReplaceAllStringFunc(rules[f.Kind].detail+string(f.Cause), func(name string) string { return fmt.Sprint(values[name]) })
	if said != "" && f.Report != "" {
		said += ": "
	}
	return said + f.Report
}

// Wait returns the record of a fact. It has the sentence, so a tool of another version shows kinds and causes that it does not know.
func (f Fact) Wait() *gulmv1.Wait {
	w := f.Kind.Wait(f.String(), f.Age)
	w.Node, w.Lockspace, w.Server, w.Step, w.StepServer = f.Node, text.Valid(f.Lockspace), f.Server, f.Step, f.StepServer
	if f.Token != 0 {
		w.Job, w.Token = f.Lock, f.Token
	}
	return w
}

// HowToFail says what an incarnation that does not log out must do before the next one can log in.
func HowToFail(unfenced bool) string {
	if unfenced {
		return "expire with its leases"
	}
	return "expire and be fenced"
}

// nameLegs returns "leg 1 and leg 3".
func nameLegs(legs uint64) string {
	var all []string
	for ; legs != 0; legs &= legs - 1 {
		all = append(all, fmt.Sprint("leg ", bits.TrailingZeros64(legs)))
	}
	return strings.Join(all, " and ")
}
