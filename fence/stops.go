package fence

import "slices"

// Stops reports whether no process of the node runs any more after its fence, whichever method succeeds.
func (p Plan) Stops() bool {
	runsOn := func(m Method) bool { return !slices.ContainsFunc(m.Steps, Step.endsProcesses) }
	return len(p.Methods) > 0 && !slices.ContainsFunc(p.Methods, runsOn)
}

// endsProcesses reports whether the success of the step means that the node's processes have ended.
func (s Step) endsProcesses() bool {
	// A crashed kernel and an operator's word prove no loss of power, but that nothing runs.
	if kind := s.Kind(); kind == KindWait || kind == KindOperator {
		return true
	}
	return s.Stops() && (!s.Unstated || !s.unclassified()) // it is only taken for a power switch
}
