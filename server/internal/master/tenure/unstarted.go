package tenure

// NoQuorum is the reason if the other lock servers would have no quorum. It is stored in the fence history, and gulm_tool reads
// it from servers of other versions, so it must not change.
const NoQuorum = "without this machine the lock servers have no quorum; start another server, or run gulm_tool ack NODE"
