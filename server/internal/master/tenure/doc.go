// Package tenure has what the parts of one term share: its number, settings and clock, the signs of life, and the
// questions about the quorum that several parts ask.
//
// Its rule: a part reaches the cluster only through [Source], [Leader] and what its own constructor takes. So no part
// depends on the master, and each can be tested without one.
package tenure
