// Package waiters ends waits: it denies requests that have timed out or are in a deadlock, and continues long releases.
//
// Its rule: it only proposes. The state rejects a denial if that wait has ended or the cycle is gone. A new master
// starts each timeout again, so a wait may last longer than its timeout, never shorter.
package waiters
