package main

// These are the objects of --json with only a few keys; see json.go.

// expiredJSON is the object of "gulm_tool expire --json".
type expiredJSON struct {
	Node    string `json:"node"`
	Reason  string `json:"reason"`
	Expired bool   `json:"expired"`
	// Warning says why no method can fence the node, "" if one can.
	Warning string `json:"warning,omitempty"`
}

// ledgersJSON is the object of "gulm_tool fence list --json".
type ledgersJSON struct {
	Nodes []ledgerJSON `json:"nodes"`
}

// rehearsalJSON is the object of "gulm_tool fence rehearse --json".
type rehearsalJSON struct {
	Outlets []rehearsedJSON `json:"outlets"`
}

// foundedJSON is the object of "gulm_tool bootstrap --json".
type foundedJSON struct {
	Founded bool     `json:"founded"`
	Without []string `json:"without"`
}

// nodelistJSON is the object of "gulm_tool nodelist --json".
type nodelistJSON struct {
	View    string     `json:"view"`
	Quorate bool       `json:"quorate"`
	Nodes   []nodeJSON `json:"nodes"`
}

// recoveredJSON is the object of "gulm_tool recover --json".
type recoveredJSON struct {
	Server string   `json:"server"`
	Fenced []string `json:"fenced"`
}

// reportJSON is the object of "gulm_tool report --json".
type reportJSON struct {
	File   string   `json:"file"`
	Failed []string `json:"failed"`
}

// replacedJSON is the object of "gulm_tool server replace --json".
type replacedJSON struct {
	Server     string `json:"server"`
	Generation string `json:"generation"`
	Admitted   bool   `json:"admitted"`
	// Unchanged: the disk was admitted before.
	Unchanged bool `json:"unchanged,omitempty"`
}

// shutdownJSON is the object of "gulm_tool shutdown --json".
type shutdownJSON struct {
	Server   string `json:"server"`
	Shutdown bool   `json:"shutdown"`
}

// savedJSON is the object of "gulm_tool state save --json".
type savedJSON struct {
	Server  string `json:"server"`
	Cluster string `json:"cluster_id"`
	Index   uint64 `json:"index"`
}

// heldJSON is the object of "gulm_tool upgrade hold --json".
type heldJSON struct {
	Held bool `json:"held"`
}

// finishedJSON is the object of "gulm_tool upgrade finish --json".
type finishedJSON struct {
	Level   uint32 `json:"level"`
	Version string `json:"version"`
}

// programVersionJSON is the object of "gulm_tool version --json".
type programVersionJSON struct {
	Version string `json:"version"`
	Go      string `json:"go"`
}
