// Package dlm controls the DLM of the Linux kernel, so that GFS2, OCFS2, Cluster MD and Cluster LVM
// run on unmodified kernels. The members of each lockspace of the kernel are those of a lockspace of the
// lock servers, in the same views: a node that has failed leaves it when its fence has succeeded.
//
// The kernel asks by uevents to join and leave a lockspace. It is told its members in configfs, below
// /sys/kernel/config/dlm, and in sysfs, below /sys/kernel/dlm, to stop and to start. What it has been told is
// noted in the run folder, so that the next process goes on. A file system does not notice a restart: uevents that no
// process has received are in the kernel's log, and so are answers that were not noted any more.
//
// What the kernel expects, and does not check:
//
//   - event_done is written once for each uevent. The kernel keeps a surplus one for the next event.
//   - All members have stopped before any starts, and each starts once in a view.
//   - comms/N stands for one incarnation of node N. If it is missing or newer than the member, the member has
//     failed and GFS2 replays its journal; if it is still the same, the member has left cleanly.
//   - A recovery asks every member for an answer, forgets their slots, and gets them again when all members are that far.
//     In between a failure cannot be reported. A member that was still joining is removed like one that has left. If one
//     that has a journal fails then, this node would get its locks before the replay. So it is fenced, too, and a node that
//     still knows the slots, or else the first new mount, replays the journals. OCFS2 and applications need no slots, so
//     their failures can always be reported (slotless.go).
//   - That lasts milliseconds only if all members start and reach each other. So a member confirms the list of a view
//     only while it reaches all others (paths.go), and tells the servers whose slots it has forgotten (slots.go).
package dlm
