package state_test

// eventOrders has events in the orders that matter and, by policy of the lockspace, what each brings
// about: who gets which lock or journal, or why it is refused. A dash stands for nothing. Rows
// without answers prepare a scenario. a2 is a second process of node a.
const eventOrders = `
node fails         | fence                | manual               | lease
	a, b join
	a locks x
	a locks range
	a locks u
	b locks x      | waits                | waits                | waits
	b locks range  | waits                | waits                | waits
	a fails        | -                    | -                    | -
	b passes u     | TRY_FAILED           | TRY_FAILED           | TRY_FAILED
	a fenced       | b has range, b has x | -                    | b has range, b has x
	b tries u      | granted              | TRY_FAILED           | granted
	a acknowledged | NOT_PENDING          | b has range, b has x | NOT_PENDING
	a acknowledged | NOT_PENDING          | NOT_PENDING          | NOT_PENDING

operator acknowledges before the fence | fence       | manual      | lease
	a, b join
	a locks x
	b locks x
	a fails                            | -           | -           | -
	a acknowledged                     | b has x     | b has x     | b has x
	a fenced                           | NOT_PENDING | NOT_PENDING | NOT_PENDING

lease ends before the fence | fence       | manual      | lease
	a, b join
	a locks x
	b locks x
	a fails                 | -           | -           | -
	a lease-ended           | NOT_PENDING | NOT_PENDING | b has x
	a fenced                | b has x     | -           | NOT_PENDING

locks that a process left to its node | fence       | manual     | lease
	a, a2, b join
	a locks x persistently
	a locks y
	b locks x
	b locks y
	a ends                            | b has y     | b has y    | b has y
	b drops all                       | 0           | 0          | 0
	b passes x                        | TRY_FAILED  | TRY_FAILED | TRY_FAILED
	a fails                           | -           | -          | -
	a fenced                          | b has x     | -          | b has x
	a acknowledged                    | NOT_PENDING | b has x    | NOT_PENDING

node returns before the acknowledgement | manual
	a, b join
	a locks x
	a fails
	a fenced                            | -
	b locks x                           | waits
	a locks x                           | waits
	a locks y                           | granted
	a fails                             | -
	a acknowledged 1                    | NOT_PENDING
	b locks y                           | waits
	a acknowledged 2                    | b has x, b has y

session withdraws without a journal | fence        | manual       | lease
	a, b join
	a locks xx
	a locks y
	b locks xx
	b locks y
	a withdraws                     | NOT_MOUNTED  | NOT_MOUNTED  | NOT_MOUNTED
	a withdraws x                   | 1            | 1            | 1
	a tries z                       | granted      | granted      | granted
	b drops c                       | UNKNOWN_NODE | UNKNOWN_NODE | UNKNOWN_NODE
	b drops a                       | 1, b has xx  | 1, b has xx  | 1, b has xx

drop comes too early | fence       | manual      | lease
	a, b join
	a locks xx
	a locks y
	b locks xx
	b locks y
	a withdraws x    | 1           | 1           | 1
	a fails          | -           | -           | -
	b drops a        | NOT_FENCED  | NOT_FENCED  | NOT_FENCED
	b drops all      | 0           | 0           | 0
	a fenced         | b has y     | -           | b has y
	b drops all      | 1, b has xx | 0           | 1, b has xx
	a acknowledged   | NOT_PENDING | b has y     | NOT_PENDING
	b drops all      | 0           | 1, b has xx | 0

withdraws before the first mount | fence           | manual
	a, b join
	a locks xx
	b locks xx
	a withdraws x                | 1               | 1
	b mounts                     | journal 0 first | journal 0 first
	b drops all                  | NOT_RECOVERING  | NOT_RECOVERING
	b replayed all               | b has xx        | b has xx

withdraws, fails, all replayed, fenced | fence           | manual
	a, b join
	a locks xx
	b locks xx
	a withdraws x                      | 1               | 1
	b mounts                           | journal 0 first | journal 0 first
	a fails                            | -               | -
	b replayed all                     | -               | -
	a fenced                           | b has xx        | -
	a acknowledged                     | NOT_PENDING     | b has xx

node with a journal fails | fence                | manual
	m mounts
	m replayed all
	a, b mount
	a locks x
	a locks y
	a locks range
	b locks x
	b locks range
	a fails               | -                    | -
	b passes y            | NOT_RECOVERING       | NOT_RECOVERING
	a fenced              | m replays 1          | -
	b passes y            | NOT_RECOVERING       | NOT_RECOVERING
	m tries y             | TRY_FAILED           | TRY_FAILED
	m passes y            | granted              | NOT_RECOVERING
	a acknowledged        | NOT_PENDING          | m replays 1
	b passes y            | NOT_RECOVERING       | NOT_RECOVERING
	m tries y             | TRY_FAILED           | TRY_FAILED
	m passes y            | granted              | granted
	b replayed 1          | NOT_RECOVERING       | NOT_RECOVERING
	m replayed 1          | b has range, b has x | b has range, b has x

session withdraws from its mount | fence               | manual
	m mounts
	m replayed all
	a, b mount
	a locks x
	b locks x
	a withdraws x                | IN_USE              | IN_USE
	a withdraws                  | m replays 1         | m replays 1
	b drops a                    | NOT_RECOVERING      | NOT_RECOVERING
	a mounts                     | waits               | waits
	m replayed 1                 | b has x, a mounts 1 | b has x, a mounts 1

process ends without an unmount | fence            | manual
	m mounts
	m replayed all
	a, b mount
	a locks x
	a locks y persistently
	b locks x
	b locks y
	a ends                      | m replays 1      | m replays 1
	m replayed 1                | b has x, b has y | b has x, b has y

withdraws, fails, replayed, fenced | fence       | manual
	m mounts
	m replayed all
	a2, b join
	a, b mount
	a locks x
	b locks x
	a withdraws                    | m replays 1 | m replays 1
	a fails                        | -           | -
	m passes x                     | TRY_FAILED  | TRY_FAILED
	m replayed 1                   | -           | -
	c mounts                       | journal 1   | journal 1
	a fenced                       | b has x     | -
	a acknowledged                 | NOT_PENDING | b has x

withdraws, fails, fenced, replayed | fence            | manual
	a mounts
	a replayed all
	a2 joins
	a locks x
	a withdraws                    | -                | -
	a fails                        | -                | -
	b locks x                      | waits            | waits
	b mounts                       | waits            | waits
	a fenced                       | b mounts first 1 | -
	a acknowledged                 | NOT_PENDING      | b mounts first 1
	b replayed all                 | b has x          | b has x

node fails while it replays | fence                    | manual
	m mounts
	m replayed all
	a, b mount
	a locks x
	b locks x
	a ends                  | m replays 1              | m replays 1
	m fails                 | -                        | -
	m fenced                | b replays 0, b replays 1 | -
	m acknowledged          | NOT_PENDING              | b replays 0, b replays 1
	b replayed 0            | -                        | -
	b replayed 1            | b has x                  | b has x

node leaves two journals | fence       | manual
	m mounts
	a mounts
	m replayed all
	a locks x
	b locks x
	a fails              | -           | -
	a acknowledged       | m replays 1 | m replays 1
	a mounts             | journal 2   | journal 2
	a locks y
	b locks y
	a fails              | -           | -
	a fenced             | m replays 2 | -
	a acknowledged       | NOT_PENDING | m replays 2
	m replayed 1         | b has x     | b has x
	m replayed 2         | b has y     | b has y

first mounter fails | fence            | manual
	m mounts        | journal 0 first  | journal 0 first
	a mounts        | waits            | waits
	b joins
	b locks x
	m fails         | -                | -
	m fenced        | a mounts first 1 | -
	m acknowledged  | NOT_PENDING      | a mounts first 1
	a replayed all  | -                | -

others of a node that withdrew | fence            | manual
	m mounts
	m replayed all
	a, a2, a22 join
	a mounts
	a2 locks x
	a22 locks y persistently
	b locks x
	b locks y
	a22 ends                   | -                | -
	a withdraws                | m replays 1      | m replays 1
	a fails                    | -                | -
	a acknowledged             | -                | -
	m replayed 1               | b has y, b has x | b has y, b has x

later incarnation has leases only | fence       | manual
	a, b join
	a locks x
	b locks x
	a fails
	a fenced                      | b has x     | -
	a locks app/z
	b locks app/z
	a fails                       | -           | -
	a lease-ended                 | b has app/z | b has app/z
	a fenced                      | NOT_PENDING | -
	a acknowledged                | NOT_PENDING | b has x

journal left, then leases only | fence            | manual
	a mounts
	a replayed all
	a locks x
	a withdraws                | -                | -
	a locks app/z
	b locks app/z
	b locks x
	a fails                    | -                | -
	a lease-ended              | b has app/z      | b has app/z
	b mounts                   | waits            | waits
	a fenced                   | b mounts first 1 | -
	a acknowledged             | NOT_PENDING      | b mounts first 1
	b replayed all             | b has x          | b has x

lockspaces of all policies | lease
	m, a, b join
	m mounts fs/
	m replayed fs/all
	a mounts fs/
	m mounts vm/
	m replayed vm/all
	a mounts vm/
	a locks x
	a locks fs/x
	a locks vm/x
	b locks x
	b locks fs/x
	b locks vm/x
	a fails                | -
	a lease-ended          | b has x
	m replayed fs/1        | NOT_RECOVERING
	a fenced               | m replays 1
	m replayed fs/1        | b has fs/x
	m replayed vm/1        | NOT_RECOVERING
	a acknowledged         | m replays 1
	m replayed vm/1        | b has vm/x

recovery ends while a request waits | fence
	m mounts
	m replayed all
	a, b, d mount
	d locks x
	a ends                          | m replays 1
	m recovers x                    | waits
	m replayed 1                    | m is denied x
	d fails                         | -
	d fenced                        | m replays 3

first mount ends the recoveries of others | fence
	a, b, d join
	b locks x
	a recovers x                          | waits
	d mounts                              | journal 0 first, a is denied x
	d replayed all                        | -
	b mounts                              | journal 1
	b fails                               | -
	b fenced                              | d replays 1
	d replayed 1                          | -

recoveries end together | fence
	m mounts
	m replayed all
	d mounts
	h locks x CR
	d locks x PW
	d fails
	d fenced            | m replays 1
	m recovers x EX     | waits
	m recovers x CW     | waits
	m cannot-replay 1   | m is denied x, m is denied x
`
