package runcmd

// Synopsis and Help describe the command line.
const Synopsis, Help = "[--lock NAME] -- COMMAND", `Acquires a lock and then executes the command: exit status, signals and terminal are the
command's own. With a lease or --max-time, this tool stays as the command's parent and passes
signals on, like timeout --foreground. Of all commands that are run under one lock, one runs at a
time in the whole cluster. Needs gulm_noded on this machine, and neither settings nor a
certificate: the global flags have no effect. The small program gulm_run does the same as
"gulm_tool run", and starts faster.

The lock is released when the command and all its descendants have exited, also those that detach
themselves, such as gpg-agent. With --command-only no descendant keeps it, and none is ended with
it. A command that is stopped keeps it; "gulm_tool end-job LOCK" ends the job from any machine. If
the node loses its session, gulm_noded kills all processes that keep the lock. It logs each run.

Without --lock the name is that of the command, without its directory: give one for commands
such as sh. The command finds the fencing token, a number that grows with each grant, in
$GULM_TOKEN.

A lock is identified by its name and its lockspace. Stop a job on all hosts before you change
either, or it runs twice: under the old lock and under the new one.

Before it waits for the lock, it names the holder on standard error if that is a terminal.

For a cron job on several hosts give --wait 0 and a --min-hold that is longer than their clocks
differ and shorter than the job's period. The cluster keeps the lock for that time after the
command's start; the command's exit is not delayed. "gulm_tool end-hold LOCK" ends the hold.

With --lease the lock is in a lockspace whose nodes are not fenced. If this machine is partitioned,
or gulm_noded fails, the job ends before others get the lock: SIGTERM, and SIGKILL after up to 10 s.
In a leases-only cluster every job has the cluster's lease, unless --lease gives a shorter one.
A run that waits for the lock holds nothing, and continues to wait during an outage.

After --max-time gulm_noded sends SIGTERM to all processes that keep the lock, and SIGKILL 10 s
later. Whenever a job is killed, the reason is written to its standard error, and "gulm_tool events"
lists it.

With --slots N up to N commands run under the lock at a time, and waiting ones start in order. Each
finds its slot, 1 to N, in $GULM_SLOT. A run without the flag uses slot 1.

With --announce VALUE, "gulm_tool leader LOCK" prints that value on any node while the job has the
lock. Such a run raises no alert by waiting.

With --unit NAME there is no command: this tool starts that systemd service, stops it at SIGTERM,
and exits when it is inactive, with 1 if it has failed. The lock, which has the service's name by
default, is held until the service has no process and no queued job, even if this tool is killed.
It needs root, and a lock without a lease. "systemctl enable --now gulm-lock@NAME" uses it.

With --coprocess there is no command: the lock belongs to the calling process, which gulm_noded
treats as the job. Once it has the lock, this tool prints "locked TOKEN SLOT". It answers each input
line "check" with "valid" or "invalid REASON". It releases the lock at the line "release", or at
the end of its input, and exits with 0 if the lock was still valid, and otherwise with 125.
"release STATUS" also records the job's result, where 0 is a success. If the caller exits first, the
lock stays until its children have exited, as for any job. With --listen one coprocess serves any
number of locks on a socket, each with its own flags. Examples are in /usr/share/doc/gulm-tools/examples.

Equivalents of the options of flock(1):
  flock -n          --wait 0
  flock -w 10       --wait 10
  flock -E 0        -E 0
  flock -s          --mode PR
  flock -o          --command-only
  flock -c COMMAND  --lock NAME -- sh -c COMMAND

Exit status:
  124  another job still has the lock after --wait; the command was not started (-E changes it)
  125  the command was not started for another reason, as without gulm_noded or lock servers,
       or while a failed node has the lock
  126  the command cannot be executed
  127  there is no such command
  143  the job has a lease or --max-time and was killed, and the command exited with 0 or by SIGTERM
  other: that of the command`
