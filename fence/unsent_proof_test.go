package fence

import (
	"testing"
)

func TestUnsent_WhatLetsAnAgentReportAFalseSuccess(t *testing.T) {
	for key, value := range map[string]string{
		"earlyexit": "1", "method": "cycle", "warntimeout": "1", "missing_as_off": "1", "network_fencing": "1", "record_only": "1",
	} {
		if UnsentTo("fence_ipmilan", key, value) == "" {
			t.Errorf("%s is sent", key)
		}
		if sent := UnsentTo(SBDAgent, key, value) == ""; sent != (key == "method") {
			t.Errorf("%s is sent to %s: %v", key, SBDAgent, sent)
		}
	}
}
