package names

// What programs find in the directory of the node daemon's socket. protocol.md has the formats.
const (
	// DefaultSocket is where the node daemon listens, unless the environment has SocketVariable.
	DefaultSocket  = "/run/gulm/node.sock"
	SocketVariable = "GULM_SOCKET"

	// FamilyDir has a file for each session, named by its login ID. The program keeps that locked through the lock descriptor, and so
	// does each process that inherits the open file. The session lasts until no process has it open.
	FamilyDir = "families"
	// FunctionByte of that file is locked until the function of a leased run has returned.
	FunctionByte = 1
	// LogoutNote is what a program writes into that file if its logout gets no answer. NoHoldNote also cancels the minimum hold.
	LogoutNote = "logged out\n"
	NoHoldNote = "logged out without hold\n"

	// MarkDir has a kill mark for each session whose job has a lease or a maximum run time, named by its login ID. The size of a mark
	// is the KillReason for which the job is being ended, and 0 before. So setting it needs no free space.
	MarkDir = "marks"
)
