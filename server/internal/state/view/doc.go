// Package view numbers the members of a lockspace, so that all of them see the same changes in the same
// order, and none goes on with another list than the others. It has no clock, no goroutine and no I/O;
// stamps are kept for display and decide nothing.
//
// Each change of the members begins a new view, and takes it through these phases:
//
//	stopping --all present members have stopped, the failed ones are fenced--> listing
//	listing --all members have taken note of the new list--> starting
//	starting --all members have recovered what the gone ones left--> ready
//	listing, starting, ready --another change--> stopping, as the next view
//
// A change while members stop belongs to the same view. A confirmation counts for one phase of one view.
//
// From level 3, joins and clean leaves do not interrupt a view that is starting: they share the next view, which begins as soon as
// this one is ready. Failures, withdrawals and renewals do, and so does a member that leaves without finishing its own start.
//
// Members that have left cleanly are forgotten with the new list. One that failed or withdrew stays among
// the gone ones until a view becomes ready, so a recovery that a further change has interrupted is not lost.
package view
