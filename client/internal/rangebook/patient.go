package rangebook

import "context"

type patientKey struct{}

// Patient returns a context for a caller whose next step depends on what the servers hold. When it ends, a call for a range still
// waits for the servers' answer, or until the locks are lost.
func Patient(ctx context.Context) context.Context { return context.WithValue(ctx, patientKey{}, true) }

// IsPatient reports whether ctx was made from a result of Patient.
func IsPatient(ctx context.Context) bool { return ctx.Value(patientKey{}) != nil }
