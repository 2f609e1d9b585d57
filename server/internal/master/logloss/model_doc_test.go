//go:build e2e

// The files model_*.go have a model of the rule for log loss, and a breadth-first search of all its states within
// bounds. Of the product it uses only state.Doubt.SeenUpTo. Change the model before you change the rule.
//
// The servers are one log. The model in server/internal/replica shows that a doubt is opened whenever committed entries may be lost,
// in a term above all earlier ones. Here a loss puts back any earlier state of the log, which includes losing the entries
// of a doubt, and the return of entries that were lost before.
//
// There is one exclusive lock, and one machine with two processes at a time. Machines are judged independently, and of two
// holders the log lacks at least one, so the modelled machine stands for that one. The other nodes only add entries, delay
// the end of a doubt, and take the lock when the log has it as free. The numbers of terms and losses are bounded; those of
// entries, processes, reboots and fences are not.
//
// A request reaches the master at once or never, but a reply can stay unread for any time. A fence or an acknowledgement
// ends all processes of the machine. Time, leases, hardware identities, the removal of a node, and a deposed master that
// still answers are left out.

package logloss_test
