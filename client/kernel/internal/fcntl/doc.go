// Package fcntl answers fcntl locks of cluster file systems. The kernel's DLM asks a user-space process through
// the device dlm_plock. This package takes byte ranges for it, in the lockspace of the file system.
//
// # Order of answers
//
// The kernel has three kinds of requests:
//
//   - Those that wait (F_SETLKW). Each is answered when it ends; the kernel finds it by its content.
//   - The end of a file (CLOSE), which gets no answer.
//   - All others. The kernel takes an answer for the oldest request of the file system that it has handed out and
//     that does not wait. It does not look at what the answer is about.
//
// So a missing or a surplus answer would go to the wrong process. A process that is killed cannot know whether its last
// answer has reached the kernel. Therefore requests are read in batches: those of one batch are worked on in
// parallel, those that are read meanwhile join it, and one system call answers them all. If that call is repeated by the next
// process, either no request was answered, or none is left that could take an answer.
//
// A request that follows an unlock or a close waits for it: see "Order of fcntl locks" in client/kernel/DESIGN.md.
//
// # Cost of a request
//
// In a file that is delegated to this node, the goroutine that reads a request also grants and answers it. It wakes no other
// thread, and its only system calls are those for the device. BenchmarkPairs measures that.
//
// # What outlives the process
//
// The device writes requests straight into a mapped file, with the answers beside them. A second file has what each lock
// owner holds, as the kernel knows it. The next process reads both, makes the lock servers agree with the second,
// and finishes the requests of the first.
//
// The second file belongs to one mount of each file system, which a third one names. It ends with that mount, and is no grant: a new
// process relies on a range only when the lock servers have confirmed it, and drops one that another node holds.
//
// In a lockspace with a client.Cache the client library may serve a file by itself, and the lock servers know none of its
// ranges. So a new process doubts all that is held: it tells the lock servers, and then lets others have the files.
//
// # Without lock servers
//
// When the lock servers have not answered for Config.Timeout, requests that do not wait end. An unlock
// succeeds, and so does a downgrade of a confirmed range. All others fail with ENOLCK. In both cases the lock servers may have
// something else than the kernel: the owner is in doubt. As soon as they answer they are told what is held, before they get another
// request for that file system. While they refuse that, since they have no room to split a range, requests end in the same way.
package fcntl
