package fence

import "slices"

// KeyNeverPaused is the parameter by which an operator declares that a virtual machine is never paused. It is read by the runner and not sent.
const KeyNeverPaused = "never_paused"

// needsPhysical reports whether the step's proof is that time has passed, and nobody has declared that it passes for the machine too.
func (s Step) needsPhysical() bool {
	return s.cuts() && s.rule().timed && !s.declares(KeyNeverPaused)
}

// IsDeclaration reports whether a key is an operator's word about a machine, and no parameter of its agent.
func IsDeclaration(key string) bool {
	key = newerKey(key)
	return key == KeyNeverPaused || key == KeyNeverMigrated
}

func (s Step) declares(key string) bool {
	return slices.ContainsFunc(s.Params, func(p Param) bool { return newerKey(p.Key) == key && isTrue(p.Value) })
}

// OnGuest returns the plan for a machine that is not known to be physical. Its host can pause it together with its watchdog,
// so the steps that rely on one are void.
func (p Plan) OnGuest() Plan {
	p.Methods = slices.Clone(p.Methods)
	for i := range p.Methods {
		m := &p.Methods[i]
		m.Steps = slices.Clone(m.Steps)
		for j := range m.Steps {
			m.Steps[j].onGuest = true
		}
	}
	return p
}

// NeedsPhysical reports whether a virtual machine would be left without proof: the plan has a method for a physical machine, and
// no other one that succeeds by itself.
func (p Plan) NeedsPhysical() bool {
	proves := func(m Method) bool {
		waits := slices.ContainsFunc(m.Steps, func(s Step) bool { return s.Kind() == KindOperator || s.Kind() == KindWait })
		return !m.IsVoid() && !waits
	}
	return slices.ContainsFunc(p.Methods, proves) && !slices.ContainsFunc(p.OnGuest().Methods, proves)
}

// NoProofWarning is for a virtual machine for whose plan NeedsPhysical holds.
func NoProofWarning(node string) string {
	return "node " + node + " cannot be fenced, since " + MayBePaused + ": " + NoProofRemedy
}

// MayBePaused says why the watchdog of a virtual machine proves nothing.
const MayBePaused = "it is not known to be a physical machine, and a paused machine's watchdog stands still"

// NoProofRemedy says what to do about that.
const NoProofRemedy = `fence it through its hypervisor, or set ` + KeyNeverPaused + ` = "yes" on its fence device if it is never paused`
