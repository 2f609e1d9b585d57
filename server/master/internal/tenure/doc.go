// Package tenure has what the parts of one term share: its number, settings and clock, the signs of life, and the
// questions about the quorum that several parts ask.
//
// Its rule: a part reads the cluster through [Source] and changes it through [Leader]. So every decision is an entry
// of the log before it is an act, and a part can be tested without a master.
package tenure
